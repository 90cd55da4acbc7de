//! Joins incrementals to a full snapshot, and follows leases, users and roles along them.

use std::sync::Arc;

use storage::access::Access;
use storage::{Revision, SnapshotFile};

use super::choice::Moment;
use crate::error::BackupError;
use crate::format::incremental::{Incremental, LeaseTtls, TableChanges};
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::RevisionTag;

/// All state except the keys, at the end of the incrementals that were joined so far.
#[derive(Clone, Debug)]
pub(super) struct Chain {
    pub(super) end: Point,
    /// The time of `end` is only that at which the store has learned of its revision.
    pub(super) is_undated: bool,
    tag: RevisionTag,
    pub(super) leases: LeaseTtls,
    /// The leases that a key may still name, although `leases` lacks them.
    pub(super) other_leases: LeaseTtls,
    pub(super) access: Arc<Access>,
    /// Users and roles that came after `access`, but are older. See `follow_access`.
    older_access: Option<Arc<Access>>,
}

impl Chain {
    pub(super) fn of_full_snapshot(name: &ObjectName, snapshot: &SnapshotFile) -> Chain {
        Chain {
            end: name.end,
            is_undated: false,
            tag: name.tag,
            leases: snapshot.leases().iter().map(|lease| (lease.id, lease.ttl)).collect(),
            other_leases: LeaseTtls::new(),
            access: Arc::new(snapshot.access().clone()),
            older_access: None,
        }
    }

    /// False if another store wrote the incremental.
    pub(super) fn is_continued_by(&self, incremental: &Incremental) -> bool {
        incremental.tag_of(self.end.revision) == self.tag
    }

    /// Joins an incremental that continues the chain, as far as it lies before `goal`. Removes the changes that it does
    /// not join from the incremental. Errors: `Damaged`, or `Refused` for an undated time; the chain is then unchanged.
    pub(super) fn join(
        &mut self,
        name: &ObjectName,
        incremental: &mut Incremental,
        goal: Moment,
    ) -> Result<(), BackupError> {
        let reached = self.end.revision;
        if !self.is_continued_by(incremental) {
            return Err(BackupError::forked(name, reached));
        }
        if let Moment::Time(time_ms) = goal
            && let Some((first, last)) = incremental.undated_at(time_ms)
        {
            return Err(BackupError::Refused(format!(
                "the server's clock was wrong around that time, or it is a replica and was away; the time lies \
                 between the revisions {first} and {last}; give a revision in place of the time"
            )));
        }

        let is_whole = goal.includes(incremental.end);
        let tables = incremental.tables.take();
        let last = match goal {
            Moment::Revision(revision) if !is_whole => revision,
            Moment::Time(time_ms) if !is_whole => incremental.reached_at(time_ms).max(reached),
            _ => incremental.end.revision,
        };
        let misses_access =
            tables.as_ref().is_some_and(|new| new.access.is_none() && new.compare_access(&self.access).is_gt());
        if misses_access && (is_whole || last > reached) {
            return Err(BackupError::corrupt(name, "an earlier piece with users and roles is missing"));
        }
        if last > reached {
            self.tag = incremental.tag_of(last);
            self.is_undated = goal == Moment::Revision(last) && incremental.is_undated(last);
        }
        let is_taken = |revision: Revision| reached < revision && revision <= last;
        incremental.changes.retain(|change| is_taken(change.at.main));
        incremental.marks.retain(|(_, revision)| is_taken(*revision));
        incremental.from = reached.next();
        if !is_whole {
            let marked_ms = incremental.marks.last().map_or(0, |(time_ms, _)| *time_ms);
            incremental.end = Point { revision: last, time_ms: marked_ms.max(self.end.time_ms) };
        }
        self.end = incremental.end;
        self.other_leases.append(&mut incremental.named_leases);
        if let Some(mut tables) = tables.filter(|_| is_whole) {
            if tables.is_whole {
                self.leases.clear();
            }
            // A lease that a change of this round names counts as live unless it is listed as ended, even if the
            // incremental with its grant is lost.
            self.leases.append(&mut self.other_leases);
            tables.ended.iter().for_each(|id| _ = self.leases.remove(id));
            self.leases.append(&mut tables.granted);
            self.follow_access(tables, last > reached);
        }
        Ok(())
    }

    /// Takes the users and roles of an incremental, unless they are stale.
    ///
    /// A deposed leader may upload its last incremental after its successor's, and that must not bring deleted users
    /// back. Such an incremental has no new revision. So older users are taken only once they come with a new revision,
    /// as they do from a store that was rolled back.
    fn follow_access(&mut self, tables: TableChanges, has_new_revision: bool) {
        let older = self.older_access.take().filter(|older| tables.compare_access(older).is_eq());
        let Some(named) = tables.access.clone().or(older) else { return };

        if tables.compare_access(&self.access).is_lt() && !has_new_revision {
            self.older_access = Some(named);
        } else {
            self.access = named;
        }
    }
}
