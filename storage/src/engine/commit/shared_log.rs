//! The committer on a shared log: proposes its own frames, and applies those of all members in the log's order.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::commit::Committer;
use crate::engine::commit::planner::Proposal;
use crate::engine::queue::Queued;
use crate::engine::sequencer::Agreement;
use crate::locks::lock;
use crate::model::error::Error;
use crate::wal::READ_BYTES;

/// The generations that one process may use up by fences. The next process begins above them.
const GENERATIONS_PER_START: u64 = 1 << 20;

impl Committer {
    /// Prepares the committer of a member, before its thread starts.
    pub(crate) fn join(&mut self, agreement: &Agreement) {
        // A frame of the previous process may still be committed, so the state alone does not tell its generation.
        self.planner.in_flight.begin_generation(agreement.colleagues.starts().saturating_mul(GENERATIONS_PER_START));
        self.shared.lease_clock.share();
        lock(&agreement.fingerprints).record(&self.state, &[]);
        let shared = Arc::downgrade(&self.shared);
        agreement
            .colleagues
            .on_change(Box::new(move || shared.upgrade().iter().for_each(|shared| shared.queue.poke())));
    }

    pub(super) fn propose(&self, proposal: Proposal) {
        let colleagues = &self.shared.sequencer.agreement().expect("only a member proposes").colleagues;
        if proposal.replaces_earlier {
            colleagues.withdraw_proposals();
        }
        proposal.frames.into_iter().for_each(|frame| colleagues.propose(frame));
    }

    /// Applies the next committed frame.
    pub(super) fn follow(&mut self) -> Result<(), Error> {
        let stored = self.committed.pop_front().expect("the planner has seen a committed frame");
        self.apply_stored(&stored)?;
        self.report_space();
        Ok(())
    }

    /// True if the log has committed frames, and all that were read before are applied.
    pub(super) fn has_unread_frames(&self) -> bool {
        self.shared.sequencer.is_shared()
            && self.committed.is_empty()
            && self.wal.end() > self.state.applied.position.next()
    }

    /// Reads a bounded number of committed frames, so that a member that lags still attends to its own commands.
    pub(super) fn read_committed(&mut self) -> Result<(), Error> {
        if self.has_unread_frames() {
            self.committed = self.wal.read(self.state.applied.position.next(), small!(READ_BYTES, 1))?.into();
        }
        Ok(())
    }

    /// Tells the server whether committed frames wait for space. It answers no renewal meanwhile, so no lease may age.
    pub(super) fn report_space(&self) {
        let Some(agreement) = self.shared.sequencer.agreement() else { return };
        let lacked_space = agreement.lacks_space.swap(self.planner.lacks_space(), Ordering::Relaxed);

        if lacked_space && self.planner.in_flight.frames().all(|frame| frame.expiries.is_empty()) {
            self.shared.lease_clock.renew_all(self.shared.clock.monotonic());
        }
    }

    /// Drops the queued commands whose callers are gone, if they have waited long.
    pub(super) fn drop_late(&self) {
        if self.shared.sequencer.is_shared() && self.planner.is_late(self.shared.clock.monotonic()) {
            self.shared.queue.drop_commands(Queued::is_abandoned);
        }
    }
}
