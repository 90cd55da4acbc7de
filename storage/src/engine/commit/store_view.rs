//! Answers the planner's questions from the real store. All reads of the database file for a plan happen here.

use std::cell::OnceCell;
use std::sync::Arc;

use bytes::Bytes;

use crate::engine::commit::kept_values::kept_bytes;
use crate::engine::commit::planner::{
    DeletionBudget, FrameOrigin, PeerState, SpaceRequest, Stage, Store, StoreState, WayToLeader,
};
use crate::engine::commit::{backpressure, decode, deletions, frames};
use crate::engine::lease_clock::LeaseClock;
use crate::engine::queue::Queued;
use crate::engine::shared::Shared;
use crate::engine::space::{self, Admission, DiskCondition, Shortage};
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::request::Txn;
use crate::model::types::LeaseId;
use crate::mvcc::apply::State;
use crate::mvcc::apply::branches::Branches;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deletion_cost::{DeletionCost, DeletionCounter};
use crate::mvcc::apply::txn::{Effort, choose};
use crate::mvcc::read::Sources;
use crate::wal::StoredFrame;

/// The store during one decision of the planner.
pub(super) struct StoreView<'a> {
    pub(super) shared: &'a Shared,
    pub(super) state: &'a State,
    pub(super) bounds: Bounds,
    pub(super) deletion_bytes: usize,
    pub(super) committed: Option<&'a StoredFrame>,
    /// Most decisions read nothing.
    pub(super) sources: OnceCell<Sources>,
}

impl StoreView<'_> {
    fn sources(&self) -> &Sources {
        self.sources.get_or_init(|| self.shared.published().sources.clone())
    }

    fn counter(&self) -> DeletionCounter<'_> {
        DeletionCounter { sources: self.sources(), state: self.state }
    }

    fn deletion_bytes_max(&self) -> usize {
        self.deletion_bytes.min(deletions::disk_limit(&self.shared.published().disk))
    }
}

impl Store for StoreView<'_> {
    fn status(&self) -> StoreState {
        let shared = self.shared;
        let peers = shared.sequencer.agreement().map(|agreement| PeerState {
            way: WayToLeader {
                standing: agreement.colleagues.standing(),
                broken_links: agreement.colleagues.broken_links(),
            },
            has_committed_frame: self.committed.is_some(),
        });
        let next_expiry = if shared.keeps_time() { shared.lease_clock.next_deadline() } else { None };
        let is_wal_suspect = peers.is_none() && shared.db().value_files().open_files().is_suspect();
        let (end, has_queued) = shared.queue.end_and_backlog();
        let now = shared.clock.monotonic();

        let head = shared.published();
        let disk = &head.disk;
        StoreState {
            now,
            end,
            has_queued,
            peers,
            next_expiry,
            is_wal_suspect,
            flushed: head.sources.db.applied().position,
            frozen: head.sources.frozen.as_ref().map(Arc::downgrade),
            memory: backpressure::memory(shared, &head, self.bounds),
            is_disk_full: disk.is_commit_blocked(),
            measurements_asked: disk.waits().measurements_asked,
            // A stuck maintenance thread has just measured, and a member measures every 50 ms while its volume is
            // short.
            measurements_done: if disk.is_commit_blocked() || disk.has(DiskCondition::VolumeShort) {
                u64::MAX
            } else {
                disk.waits().measurements_done
            },
        }
    }

    fn applied(&self) -> &State {
        self.state
    }

    fn lease_clock(&self) -> &LeaseClock {
        &self.shared.lease_clock
    }

    fn refuse(&self, queued: Queued, error: Error) {
        frames::refuse(self.shared, queued, error);
    }

    fn admit_put(&self, bytes: u64, ahead: u64) -> Admission {
        self.shared.published().admit(bytes, ahead)
    }

    fn admit_deletion(&self) -> Admission {
        self.shared.published().admit_deletion()
    }

    fn record_full(&self, refused_bytes: u64, shortage: Option<Shortage>) -> Result<(), Error> {
        self.shared.published().disk.on_refused(refused_bytes);
        shortage.map_or(Ok(()), |shortage| space::stop_puts(self.shared, shortage))
    }

    fn ask_for_space(&self, request: SpaceRequest) {
        let is_news = self.shared.published().disk.record_parked(request);
        if is_news {
            self.shared.wake_maintenance();
        }
    }

    fn kept_bytes(&self, command: &Command) -> Result<usize, Error> {
        kept_bytes(self.sources(), command.action())
    }

    fn choose(&self, txn: &Txn, effort: &mut Effort) -> Result<Branches, Error> {
        let reader = self.state.newest_reader(self.sources());
        choose(&reader, txn, effort)
    }

    fn visit_lease_keys(&self, lease: LeaseId, visit: &mut dyn FnMut(Bytes) -> bool) -> Result<(), Error> {
        self.sources().visit_lease_keys(lease, &[], &mut |key| Ok(visit(key)))
    }

    fn deletion_budget(&self, commands: &mut dyn Iterator<Item = &Command>) -> DeletionBudget {
        space::measure_before_deleting(self.shared);
        let bytes_max = self.deletion_bytes_max();

        let free = bytes_max.saturating_sub(self.bounds.excess(self.sources().memtable_weight()));
        if self.counter().bound(commands) <= free { DeletionBudget::Ample } else { DeletionBudget::Bytes(bytes_max) }
    }

    fn count_deletions(&self, command: &Command, bytes_max: usize) -> Result<DeletionCost, Error> {
        self.counter().of_command(command, bytes_max)
    }

    fn has_space_for_deletions(&self, bytes: usize, origin: FrameOrigin) -> bool {
        deletions::has_space(&self.shared.published(), self.bounds, self.deletion_bytes, bytes, origin)
    }

    fn committed_frame_fits(&self) -> Result<bool, Error> {
        let excess = self.bounds.excess(self.shared.published().sources.memtable_weight());
        match self.committed {
            Some(stored) if excess > 0 => {
                self.counter().frame_fits(&decode(stored)?.1, self.deletion_bytes.saturating_sub(excess))
            }
            _ => Ok(true),
        }
    }

    fn stage(&self, lease: LeaseId, start: &[u8]) -> Result<Stage, Error> {
        deletions::stage(self.sources(), lease, start, self.deletion_bytes_max())
    }
}
