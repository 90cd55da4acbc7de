//! The rows of the small tables, and the numbers that say how far the WAL was applied.

use crate::model::request::AlarmKind;
use crate::model::types::{Digest, LeaseId, MemberId, Position, Revision, WriterId};

/// A lease as the WAL knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseRow {
    /// The TTL granted, in seconds.
    pub(crate) ttl: i64,
    /// Milliseconds left at `since_ms`.
    pub(crate) remaining_ms: i64,
    /// Frame time of the grant, of the last logged renewal, or of the last start.
    pub(crate) since_ms: u64,
    /// The frame of the grant or last logged renewal. An expiry applies only if it names this position. A later lease
    /// with the same id never has the same position.
    pub(crate) renewed_at: Position,
    /// A renewal was logged since the last start.
    pub(crate) renewed: bool,
    /// Its expiry has begun, so it may have lost keys. No replicated state depends on this.
    pub(crate) is_expiring: bool,
}

/// A lease with its remaining time, for a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) id: LeaseId,
    /// Seconds.
    pub(crate) ttl: i64,
    pub(crate) left_ms: i64,
}

/// An alarm and its origin. An operator and the store can raise the same alarm independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AlarmRow {
    /// Raised by an operator. Only an operator clears it.
    Asked(AlarmKind),
    /// The store itself raised NOSPACE; it clears it as well once there is space.
    NoSpace,
}

impl AlarmRow {
    /// The alarm's kind in the public API.
    pub(crate) fn kind(self) -> AlarmKind {
        match self {
            AlarmRow::Asked(kind) => kind,
            AlarmRow::NoSpace => AlarmKind::NoSpace,
        }
    }
}

/// The row of this writer marks a recovered store (`mvcc/apply/raise.rs`): the recovered revision as its generation,
/// that revision's time as its writer's id, and the last recovered position as its number.
pub(crate) const RAISE_WRITER: MemberId = MemberId(u64::MAX - 1);
/// That row once the revision is raised.
pub(crate) const RAISED: WriterRow = WriterRow { generation: 0, writer: WriterId(0), number: 0 };

/// A member's last frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriterRow {
    /// The process, counted per member.
    pub(crate) generation: u64,
    /// The random id of that process.
    pub(crate) writer: WriterId,
    /// The number of its last frame.
    pub(crate) number: u64,
}

/// How far the WAL was applied, and the numbers of the state there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Applied {
    /// The last frame applied; 0 if none.
    pub(crate) position: Position,
    /// The digest there.
    pub(crate) digest: Digest,
    /// The current revision.
    pub(crate) revision: Revision,
    /// The compacted revision; -1 if nothing was ever compacted.
    pub(crate) compacted: Revision,
    /// The largest frame time seen, in milliseconds since 1970.
    pub(crate) time_ms: u64,
}

/// Where a value begins in the local WAL or in a value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueLocation {
    /// The first position of its segment.
    pub(crate) segment: Position,
    /// Its offset there, not counting the first eight bytes of each sector.
    pub(crate) offset: u64,
}
