//! The side of a log that several members share: proposals, leadership, and the position that a read must see.

use std::fmt::Debug;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::types::{Digest, MemberId, Position, WriterId};
use crate::wal::frame::FrameHeader;

/// The writer of the frames that begin terms. No member has this id.
pub(crate) const TERM_WRITER: MemberId = MemberId(0);

/// The leadership, as one member knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Rises with each election. A term has one leader at most.
    pub term: u64,
    /// The leader of the term, if it is known.
    pub leader: Option<MemberId>,
}

/// The answer of [`Colleagues::read_index`].
pub type ReadIndex = Pin<Box<dyn Future<Output = Result<Position, Error>> + Send>>;

/// A version of the log. Each brings kinds of records or rows, which a cluster writes once all its members know them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogVersion(pub u32);

impl LogVersion {
    /// Brings the feature `version-rule` of the database file, which a snapshot transfer passes on.
    pub(crate) const VERSION_RULE: LogVersion = LogVersion(2);
    /// Brings the command `Undo`, and the feature `undo-marks`.
    pub(crate) const UNDO_MARKS: LogVersion = LogVersion(2);
    /// The newest version that this release knows.
    pub const NEWEST: LogVersion = LogVersion(2);
}

/// The other members of a shared log.
///
/// `Wal::read` of such a log gives only frames that can never change, with the same bytes on every member. The first
/// frame of each term has [`FrameHeader::of_term`]. The keyspace never calls `Wal::append`.
pub trait Colleagues: Debug + Send + Sync {
    /// Term and leader now.
    fn standing(&self) -> Standing;
    /// How often this member was started, this time included. The count is durable.
    fn starts(&self) -> u64;
    /// Sets the function to call when the log's end or the standing changes. Called once.
    fn on_change(&self, wake: Box<dyn Fn() + Send + Sync>);
    /// Hands a frame over, without waiting. It comes back through `Wal::read` once, several times, or never.
    fn propose(&self, frame: Bytes);
    /// Drops the frames that were handed over, and have not left this member yet.
    fn withdraw_proposals(&self) {}
    /// Counts the broken connections to a leader. Each may have lost a frame.
    fn broken_links(&self) -> u64 {
        0
    }
    /// The time that a new term adds to every lease, because the last leader may still be renewing it.
    fn lease_grace(&self) -> Duration {
        Duration::ZERO
    }
    /// The newest version of the log that all members know. It never falls.
    fn log_version(&self) -> LogVersion {
        LogVersion::NEWEST
    }
    /// The same for the members that have ever started. It may fall.
    fn started_version(&self) -> LogVersion {
        self.log_version()
    }
    /// The position that a read which begins now must have seen. Without a quorum there is no answer.
    fn read_index(&self) -> ReadIndex;
}

impl FrameHeader {
    /// The header of the empty frame that begins a term. Applying it renews all leases; repeating it does nothing.
    pub fn of_term(term: u64) -> FrameHeader {
        let applied = Position(0);
        let applied_digest = Digest::default();
        FrameHeader {
            member: TERM_WRITER,
            generation: term,
            writer: WriterId(0),
            number: 1,
            applied,
            applied_digest,
            time_ms: 0,
        }
    }
}
