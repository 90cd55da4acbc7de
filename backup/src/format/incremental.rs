//! The contents of an incremental.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use storage::access::Access;
use storage::{BUMP_UNIT, Change, LeaseId, Revision};

use super::name::{ObjectKind, ObjectName};
use super::timeline::{RevisionTag, TimelineId, TimelineSecret};
use crate::format::point::Point;

/// All changes up to the next mark happen within this time after a mark.
pub(crate) const MARK_SPAN_MS: u64 = 1000;

/// The TTLs of leases, in seconds.
pub(crate) type LeaseTtls = BTreeMap<LeaseId, i64>;

/// An incremental backup: the changes of consecutive, whole revisions, with the times, leases and users that a restore
/// needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incremental {
    /// Lets a reader compute the tag of each revision.
    pub(crate) secret: TimelineSecret,
    pub(crate) from: Revision,
    pub(crate) end: Point,
    /// The tag of the revision before `from`.
    pub(crate) previous_tag: RevisionTag,
    /// When this incremental was cut, the bucket had confirmed all incrementals up to this revision. A gap above it is
    /// an unfinished upload, and not a loss.
    pub(crate) confirmed: Revision,
    /// When revisions were reached, in milliseconds since 1970.
    pub(crate) marks: Vec<(u64, Revision)>,
    /// The leases that the changes name, unless they had ended already.
    pub(crate) named_leases: LeaseTtls,
    /// `None` if the store was beyond `end` when the incremental was cut.
    pub(crate) tables: Option<TableChanges>,
    pub(crate) changes: Vec<Arc<Change>>,
}

/// Leases, users and roles at the end of an incremental, relative to the previous incremental that had them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableChanges {
    /// True if `granted` has all leases.
    pub(crate) is_whole: bool,
    pub(crate) granted: LeaseTtls,
    pub(crate) ended: Vec<LeaseId>,
    /// This field and the next reveal that an incremental with users and roles is missing. The revision alone cannot,
    /// because turning authentication on does not raise it.
    pub(crate) access_revision: u64,
    pub(crate) is_auth_enabled: bool,
    /// `None` if users and roles are unchanged.
    pub(crate) access: Option<Arc<Access>>,
}

impl TableChanges {
    /// `Greater` if users, roles or the switch of authentication have changed since `access`.
    pub(crate) fn compare_access(&self, access: &Access) -> Ordering {
        // Only `auth enable` keeps the revision.
        (self.access_revision, self.is_auth_enabled).cmp(&(access.revision(), access.is_enabled()))
    }
}

impl Incremental {
    /// The bytes of its keys and values, with their bookkeeping in memory.
    pub fn weight(&self) -> usize {
        self.changes.iter().map(|change| change.weight()).sum()
    }

    /// The tag of one of its revisions, or of the one before them.
    pub(crate) fn tag_of(&self, revision: Revision) -> RevisionTag {
        if revision < self.from { self.previous_tag } else { self.secret.tag(revision, &self.changes) }
    }

    pub(crate) fn name(&self, timeline: TimelineId, is_encrypted: bool) -> ObjectName {
        let tag = self.tag_of(self.end.revision);
        ObjectName { timeline, end: self.end, kind: ObjectKind::Incremental { from: self.from }, tag, is_encrypted }
    }

    /// The first revision that has no change although it should. Every revision of a store has one, except those that a
    /// bump has skipped.
    pub(crate) fn first_missing_revision(&self) -> Option<Revision> {
        let changed = self.changes.chunk_by(|one, other| one.at.main == other.at.main).filter_map(<[_]>::first);
        let mut next = self.from;
        for revision in changed.map(|change| change.at.main).chain([self.end.revision.next()]) {
            let follows_bump = revision > next && revision.0 % BUMP_UNIT == 1;
            if revision != next && !follows_bump {
                return Some(next);
            }
            next = revision.next();
        }
        None
    }

    /// The revisions around a time for which the store has found its clock wrong.
    pub(crate) fn undated_at(&self, time_ms: u64) -> Option<(Revision, Revision)> {
        // The incremental may end within the stretch.
        let marks = [&self.marks[..], &[(self.end.time_ms, self.end.revision)]].concat();
        marks.windows(3).find_map(|marks| match *marks {
            [first, second, end]
                if storage::upkeep::begins_undated(first, second) && (first.0..end.0).contains(&time_ms) =>
            {
                Some((Revision(first.1.0 - 1), end.1))
            }
            _ => None,
        })
    }

    /// True if the revision lies in an undated stretch.
    pub(crate) fn is_undated(&self, revision: Revision) -> bool {
        // The last mark up to it may be the one that ends the stretch.
        let mark = self.marks.iter().rfind(|(_, marked)| *marked <= revision);
        let stretch = mark.and_then(|(time_ms, _)| self.undated_at(time_ms.saturating_sub(1)));
        stretch.is_some_and(|(_, last)| revision <= last)
    }

    /// The newest revision that was certainly reached at a time before the end of the incremental. It may lack the
    /// changes of the last second, as in the kept history.
    pub(crate) fn reached_at(&self, time_ms: u64) -> Revision {
        let passed = self.marks.partition_point(|(mark_ms, _)| *mark_ms <= time_ms);
        let before_next = self.marks.get(passed).map_or(self.end.revision, |(_, next)| Revision(next.0 - 1));
        let before_first = Revision(self.from.0 - 1);
        let reached = match passed.checked_sub(1).and_then(|last| self.marks.get(last)) {
            Some((mark_ms, revision)) if time_ms - mark_ms < MARK_SPAN_MS => *revision,
            Some(_) => before_next,
            None => before_first,
        };
        reached.clamp(before_first, self.end.revision)
    }
}
