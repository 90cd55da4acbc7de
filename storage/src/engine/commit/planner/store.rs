//! Everything that the planner knows of the store, and can ask of it.

use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;

use crate::engine::lease_clock::LeaseClock;
use crate::engine::queue::{QueueEnd, Queued};
use crate::engine::space::{Admission, Shortage};
use crate::memtable::Memtable;
use crate::model::error::Error;
use crate::model::request::Txn;
use crate::model::types::{LeaseId, Position};
use crate::mvcc::apply::State;
use crate::mvcc::apply::branches::Branches;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deletion_cost::DeletionCost;
use crate::mvcc::apply::txn::Effort;
use crate::wal::Standing;

/// The store as the planner sees it. No method waits for another thread, and none writes to the WAL or to the database
/// file.
pub(crate) trait Store {
    fn status(&self) -> StoreState;
    fn applied(&self) -> &State;
    fn lease_clock(&self) -> &LeaseClock;
    fn refuse(&self, queued: Queued, error: Error);

    /// Decides whether `bytes` of pages may be added, behind admitted commands of `ahead` bytes.
    fn admit_put(&self, bytes: u64, ahead: u64) -> Admission;
    fn admit_deletion(&self) -> Admission;
    /// Records that a command is refused for lack of space. With a shortage, all further puts are refused too.
    fn record_full(&self, refused_bytes: u64, shortage: Option<Shortage>) -> Result<(), Error>;
    fn ask_for_space(&self, request: SpaceRequest);

    /// The bytes of the values that a command may keep. Errors: `RequestTooLarge`, `Io`, `Corrupt`.
    fn kept_bytes(&self, command: &Command) -> Result<usize, Error>;
    fn choose(&self, txn: &Txn, effort: &mut Effort) -> Result<Branches, Error>;
    /// Visits the keys of a lease until `visit` returns false.
    fn visit_lease_keys(&self, lease: LeaseId, visit: &mut dyn FnMut(Bytes) -> bool) -> Result<(), Error>;

    /// The limit for the deletions of these commands and any expiries.
    fn deletion_budget(&self, commands: &mut dyn Iterator<Item = &Command>) -> DeletionBudget;
    fn count_deletions(&self, command: &Command, bytes_max: usize) -> Result<DeletionCost, Error>;
    /// True if deletions of so many bytes fit beside the changes that are not flushed.
    fn has_space_for_deletions(&self, bytes: usize, origin: FrameOrigin) -> bool;
    /// The same for the deletions of the next committed frame.
    fn committed_frame_fits(&self) -> Result<bool, Error>;
    /// The keys of a lease from `start` on that one frame may delete.
    fn stage(&self, lease: LeaseId, start: &[u8]) -> Result<Stage, Error>;
}

/// The facts that each decision needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreState {
    /// The monotonic clock.
    pub(crate) now: Duration,
    pub(crate) end: Option<QueueEnd>,
    pub(crate) has_queued: bool,
    /// `None` on a single node.
    pub(crate) peers: Option<PeerState>,
    /// When the next lease runs out; `None` also if another member expires the leases.
    pub(crate) next_expiry: Option<Duration>,
    /// A file of a single node's WAL may be gone. The WAL repairs itself with the next frame.
    pub(crate) is_wal_suspect: bool,
    /// The position of the database file.
    pub(crate) flushed: Position,
    /// The memtable that is being flushed.
    pub(crate) frozen: Option<Weak<Memtable>>,
    pub(crate) memory: Memory,
    /// The last commit of the database file failed for lack of space.
    pub(crate) is_disk_full: bool,
    /// The measurements of the volume, by their numbers.
    pub(crate) measurements_asked: u64,
    pub(crate) measurements_done: u64,
}

/// What a member knows of its cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerState {
    pub(crate) way: WayToLeader,
    /// A committed frame waits to be applied.
    pub(crate) has_committed_frame: bool,
}

/// A proposal may be lost whenever this changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WayToLeader {
    pub(crate) standing: Standing,
    pub(crate) broken_links: u64,
}

/// The state of the changes in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Memory {
    #[default]
    Free,
    /// No flush runs, and one should.
    FlushIsDue,
    /// A flush runs, and each frame is delayed by so long.
    NearlyFull(Duration),
    /// Frames wait for the running flush.
    Full,
    /// Memory and disk are both full, so waiting is in vain.
    Stuck,
}

/// What the parked commands ask of the maintenance thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpaceRequest {
    pub(crate) bytes: u64,
    /// The measurement of the volume that they await.
    pub(crate) measurement: u64,
    pub(crate) has_deletion: bool,
}

/// The memory that the deletions of one frame may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionBudget {
    /// Even all keys of the store would fit, so none is counted.
    Ample,
    Bytes(usize),
}

/// The writer of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameOrigin {
    Own,
    /// The frame is in the shared log already, so it cannot be refused.
    Peer,
}

/// One stage of an expiry.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) keys: Vec<Bytes>,
    /// The first key of the next stage.
    pub(crate) next: Option<Bytes>,
}

impl StoreState {
    pub(super) fn is_expiry_due(&self) -> bool {
        self.next_expiry.is_some_and(|deadline| deadline <= self.now)
    }

    /// True if the running flush finds no space.
    pub(super) fn is_flush_stuck(&self) -> bool {
        self.frozen.is_some() && self.is_disk_full
    }
}
