//! Fills one frame with lease expiries and commands, until it reaches a limit.
//!
//! All callers of a frame wait for the whole frame, so its work is bounded. The limits cover its bytes, the memory for
//! its deletions, the values that its puts keep (`ignore_value`), and the effort of its conditions. A command that does
//! not fit begins the next frame.

use std::collections::VecDeque;
use std::time::Duration;

use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::commit::planner::conditions::WrittenKeys;
use crate::engine::commit::planner::staged_expiry::StagedExpiries;
use crate::engine::commit::planner::{DeletionBudget, Store};
use crate::engine::lease_clock::Due;
use crate::engine::queue::Queued;
use crate::model::error::Error;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deletion_cost::DeletionCost;
use crate::wal::frame::RECORD_HEAD_LEN;

/// A command of more bytes than this may nearly fill the largest frame, so it shares its frame with no expiry.
const LARGE_BYTES: usize = 1 << 20;
/// The `Effort` limit for the conditions of one frame, since every caller waits for the whole frame.
const EFFORT_MAX: usize = 10_000;
/// The `Effort` limit for those conditions of one frame that `apply`, and so each replay, must evaluate again.
const REPLAY_EFFORT_MAX: usize = 1000;

/// A frame that is being filled, and its costs so far. The first command is exempt from all limits but that for
/// deletions.
pub(super) struct FrameDraft {
    pub(super) frame: OwnFrame,
    /// The memory that its deletions take, if they are counted.
    pub(super) deletion_bytes: usize,
    deletion_budget: DeletionBudget,
    /// The limit for `len`, and also for `kept_bytes`.
    batch_bytes: usize,
    len: usize,
    /// The stored values that puts with `ignore_value` load. They take memory, but no space in the frame.
    kept_bytes: usize,
    effort: usize,
    replay_effort: usize,
    written: WrittenKeys,
}

impl FrameDraft {
    pub(super) fn new(batch_bytes: usize, deletion_budget: DeletionBudget) -> FrameDraft {
        FrameDraft {
            frame: OwnFrame::default(),
            deletion_bytes: 0,
            deletion_budget,
            batch_bytes,
            len: 0,
            kept_bytes: 0,
            effort: 0,
            replay_effort: 0,
            written: WrittenKeys::default(),
        }
    }

    /// Adds the expiries that fit, and postpones the others. Returns an expiry that is too large for one frame and
    /// needs its next stage, if any.
    ///
    /// Call this before adding commands, so that no load delays an expiry. Errors: `Io`.
    pub(super) fn add_expiries(
        &mut self,
        store: &impl Store,
        due: Vec<Due>,
        staged: &mut StagedExpiries,
        now: Duration,
    ) -> Result<Option<Due>, Error> {
        let mut next_stage = None;
        let mut is_full = false;
        for expiry in due {
            if self.deletion_budget != DeletionBudget::Ample && staged.has_keys_left(expiry) {
                next_stage.get_or_insert(expiry);
            } else if !is_full {
                match self.count_deletions(store, &Command::LeaseExpire(expiry.id, expiry.renewed_at)) {
                    Ok(DeletionCost::Fits(bytes)) => {
                        self.deletion_bytes += bytes;
                        self.frame.expiries.push(expiry);
                        continue;
                    }
                    Ok(DeletionCost::Exceeds { .. }) if self.deletion_bytes > 0 => is_full = true,
                    Ok(DeletionCost::Exceeds { .. }) => {
                        staged.begin(expiry);
                        next_stage.get_or_insert(expiry);
                    }
                    Err(error @ Error::Corrupt { .. }) => {
                        store.lease_clock().set_aside(expiry, &error, now);
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            }
            store.lease_clock().postpone(expiry);
        }
        Ok(next_stage)
    }

    /// Moves up to `count` commands from `ready` into the frame, and stops at the first that does not fit. Refuses a
    /// command that would fit into no frame. Errors: `Io`.
    pub(super) fn add_commands(
        &mut self,
        store: &impl Store,
        ready: &mut VecDeque<Queued>,
        count: usize,
    ) -> Result<(), Error> {
        self.frame.commands.reserve(count);
        for _ in 0..count {
            let Some(mut queued) = ready.pop_front() else { break };
            match self.charge(store, &mut queued) {
                Ok(true) => self.frame.commands.push(queued),
                Ok(false) => {
                    ready.push_front(queued);
                    break;
                }
                Err(error @ Error::Io { .. }) => {
                    ready.push_front(queued);
                    return Err(error);
                }
                Err(error) => store.refuse(queued, error),
            }
        }
        Ok(())
    }

    /// Adds the costs of a command to the draft, and records the branches of a transaction. Returns false if the
    /// command must wait for the next frame.
    fn charge(&mut self, store: &impl Store, queued: &mut Queued) -> Result<bool, Error> {
        let is_too_long = self.len > 0 && self.len + queued.bytes > self.batch_bytes;
        let lacks_own_frame = queued.bytes > LARGE_BYTES && !self.frame.expiries.is_empty();
        if is_too_long || lacks_own_frame || self.kept_bytes > self.batch_bytes {
            return Ok(false);
        }

        let deletion_bytes = match self.count_deletions(store, &queued.command)? {
            DeletionCost::Fits(bytes) => bytes,
            // The next frame counts it again. The earlier deletions may have removed some of its keys by then.
            DeletionCost::Exceeds { .. } if self.deletion_bytes > 0 => return Ok(false),
            DeletionCost::Exceeds { keys } => return Err(Error::DeletionTooLarge { fitting_keys: keys }),
        };
        let kept_bytes = store.kept_bytes(&queued.command)?;

        if let Some(decision) = self.written.decide(store, &self.frame.commands, queued) {
            // Refused commands count too, since the others wait while they are evaluated.
            let is_first = self.len == 0 && self.effort == 0;
            self.effort += decision.effort;
            self.replay_effort += decision.replay_effort;
            if (self.effort > EFFORT_MAX || self.replay_effort > REPLAY_EFFORT_MAX) && !is_first {
                return Ok(false);
            }
            if let Command::Txn(_, decided) = queued.command.action_mut() {
                *decided = decision.branches?;
            }
        }

        self.len += queued.bytes + RECORD_HEAD_LEN;
        self.deletion_bytes += deletion_bytes;
        self.kept_bytes += kept_bytes;
        Ok(true)
    }

    fn count_deletions(&self, store: &impl Store, command: &Command) -> Result<DeletionCost, Error> {
        let DeletionBudget::Bytes(bytes_max) = self.deletion_budget else { return Ok(DeletionCost::Fits(0)) };
        let left = bytes_max.checked_sub(self.deletion_bytes).expect("a frame's deletions stay within their budget");
        store.count_deletions(command, left)
    }
}
