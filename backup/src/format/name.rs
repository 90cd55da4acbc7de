//! The names of objects. Numbers have a fixed width, so names sort by revision.
//!
//! - TIME is in milliseconds since 1970, and KEYS is a hash of the recipients.
//! - TAG is a hash of the last revision's changes, keyed with a secret from the data directory. It shows whether one object
//!   continues the changes of another.

use std::fmt;

use storage::Revision;

use super::FORMAT;
use super::timeline::{RevisionTag, TimelineId};
use crate::format::point::Point;

/// No store reaches this revision or this time, and sums below them cannot overflow.
const NUMBER_MAX: i64 = i64::MAX / 2;
const ENCRYPTED: &str = ".age";

/// What an object contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKind {
    /// An incremental: the changes from the revision `from` on. If only users or leases changed, `from` lies above the
    /// object's last revision.
    Incremental {
        /// The first revision.
        from: Revision,
    },
    /// A full snapshot.
    Full {
        /// The [fingerprint](crate::Recipients::fingerprint) of its recipients; 0 without encryption.
        recipients: u32,
    },
}

/// A full snapshot or an incremental. Names are ordered by timeline, revision and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    /// Its timeline.
    pub timeline: TimelineId,
    /// Its last revision, and a time at which the store had reached that revision.
    pub end: Point,
    /// What it contains.
    pub kind: ObjectKind,
    /// The tag of its last revision.
    pub(crate) tag: RevisionTag,
    /// True if it needs an identity.
    pub is_encrypted: bool,
}

/// The folder of all timelines, below the prefix.
pub(crate) fn root() -> String {
    format!("v{FORMAT}")
}

pub(crate) fn description_path(timeline: TimelineId) -> String {
    format!("{}/{timeline}/line.json", root())
}

pub(crate) fn full_snapshots_folder(timeline: TimelineId) -> String {
    format!("{}/{timeline}/full", root())
}

pub(crate) fn incrementals_folder(timeline: TimelineId) -> String {
    format!("{}/{timeline}/piece", root())
}

/// Sorts right before the first incremental that ends at a revision.
pub(crate) fn before_incrementals_to(timeline: TimelineId, revision: Revision) -> String {
    format!("{}/{:019}", incrementals_folder(timeline), revision.0)
}

impl ObjectName {
    /// The path below the prefix.
    pub fn path(&self) -> String {
        let ObjectName { timeline, end: Point { revision, time_ms }, kind, tag, is_encrypted } = *self;
        let to = revision.0;
        let tag = tag.0;
        let file = match kind {
            ObjectKind::Full { recipients } => format!("full/{to:019}-{time_ms:014}-{tag:016x}-{recipients:08x}.db.gz"),
            ObjectKind::Incremental { from } => {
                format!("piece/{to:019}-{:019}-{time_ms:014}-{tag:016x}.chg.gz", from.0)
            }
        };
        format!("{}/{timeline}/{file}{}", root(), if is_encrypted { ENCRYPTED } else { "" })
    }

    /// `None` for a path that no server writes.
    pub(crate) fn parse(path: &str) -> Option<ObjectName> {
        let number = |text: &str| text.parse::<i64>().ok().filter(|number| (1..NUMBER_MAX).contains(number));
        let [_, timeline, folder, file] = path.split('/').collect::<Vec<_>>()[..] else { return None };
        let fields: Vec<&str> = file.split_once('.')?.0.split('-').collect();
        let (to, time, tag, kind) = match (folder, fields.as_slice()) {
            ("full", [to, time, tag, keys]) => {
                (to, time, tag, ObjectKind::Full { recipients: u32::from_str_radix(keys, 16).ok()? })
            }
            ("piece", [to, from, time, tag]) => {
                (to, time, tag, ObjectKind::Incremental { from: Revision(number(from)?) })
            }
            _ => return None,
        };
        let name = ObjectName {
            timeline: timeline.parse().ok()?,
            end: Point { revision: Revision(number(to)?), time_ms: number(time)?.cast_unsigned() },
            kind,
            tag: RevisionTag(u64::from_str_radix(tag, 16).ok()?),
            is_encrypted: file.ends_with(ENCRYPTED),
        };
        (name.first_revision() <= name.end.revision.next() && name.path() == path).then_some(name)
    }

    /// The first revision whose changes the object contains.
    pub(crate) fn first_revision(&self) -> Revision {
        match self.kind {
            ObjectKind::Incremental { from } => from,
            ObjectKind::Full { .. } => Revision::FIRST,
        }
    }

    /// True for a full snapshot.
    pub fn is_full(&self) -> bool {
        matches!(self.kind, ObjectKind::Full { .. })
    }

    /// True for an incremental that has only users or leases.
    pub(crate) fn has_no_revisions(&self) -> bool {
        self.first_revision() > self.end.revision
    }

    /// True for an incremental that continues from `point` without a gap.
    pub(crate) fn continues(&self, point: Point) -> bool {
        !self.is_full() && self.first_revision() <= point.revision.next() && self.end > point
    }
}

/// The path and the revisions, for a message.
impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last = self.end.revision;
        match self.kind {
            ObjectKind::Incremental { from } if from <= last => {
                write!(f, "{} (revisions {from} to {last})", self.path())
            }
            ObjectKind::Incremental { .. } => write!(f, "{} (users and leases at revision {last})", self.path()),
            ObjectKind::Full { .. } => write!(f, "{} (all keys at revision {last})", self.path()),
        }
    }
}
