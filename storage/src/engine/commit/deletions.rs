//! Keeps the deleted keys in memory within a limit, before their frame is logged.
//!
//! Each deleted key is a change in `recent` until it is flushed, and a logged frame cannot be refused. So the committer
//! counts first. Deletions that do not fit together get frames of their own, with a flush in between. A request that
//! does not fit alone is refused, and so is one that the disk could not flush. An expiry that does not fit alone is
//! left to `staged_expiry.rs`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::api::error::Error;
use crate::apply::command::Command;
use crate::apply::deletion_cost::{DeletionCost, DeletionCounter};
use crate::base::COMMIT_BYTES;
use crate::engine::commit::staged_expiry::StagedExpiries;
use crate::engine::commit::{Committer, answer, decode};
use crate::engine::lease_clock::Due;
use crate::engine::queue::Queued;
use crate::engine::space::{self, DiskUse};
use crate::log::StoredFrame;
use crate::recent::Part;

/// The limit unless the caller sets one: about 3.4 million short keys.
pub(crate) const DELETION_BYTES_DEFAULT: usize = 1 << 30;

/// Flushing and sweeping a deleted key may rewrite three pages, which is so many times its memory.
const DISK_PER_MEMORY: u64 = 48;
/// Deletions of this size are taken however full the disk is, and wait for no flush.
const DISK_BYTES_MIN: usize = 256 << 10;

/// The pause between two checks of a flush, and of the memory that it frees.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The most pauses for the readers of a flushed part. A reply that nobody awaits holds its part for ever.
const READER_POLLS_MAX: usize = 200;

/// The limit for deletions, and the expiries that exceed it.
#[derive(Debug)]
pub(crate) struct DeletionLimit {
    /// The memory that deleted keys may take beyond the bounds of `recent`, in bytes.
    pub(super) bytes_max: usize,
    pub(super) staged: StagedExpiries,
}

impl DeletionLimit {
    pub(crate) fn new(bytes_max: usize) -> DeletionLimit {
        DeletionLimit { bytes_max, staged: StagedExpiries::default() }
    }
}

/// The limit that the disk sets. A revision is flushed and swept whole, and there is space for that unless other programs
/// have taken the reserves.
pub(super) fn disk_limit(disk: &DiskUse) -> usize {
    let space = disk.copy_space();
    // A rewrite gives its copy up for a flush.
    let free = space.free.saturating_add(disk.beside_bytes);
    let has_reserves = free.saturating_add(space.file) >= 2 * (space.copy + disk.deletions);
    // A copy that only just fits may fail: each of its commits asks for its worst case.
    let for_rewrite = space.copy + space.copy.min(space.flush) / 2;
    if has_reserves && free >= space.file.min(for_rewrite) {
        return usize::MAX;
    }

    // No commit rewrites more than the whole file, and a deletion's own rows take at most twice its memory.
    let beside_file = free.saturating_sub(space.file + COMMIT_BYTES) / 2;
    usize::try_from(beside_file.max(free / DISK_PER_MEMORY)).unwrap_or(usize::MAX).max(DISK_BYTES_MIN)
}

/// The commands and expiries of the next frame.
struct FramePlan {
    commands: Vec<Queued>,
    due: Vec<Due>,
    /// The commands for later frames.
    later: Vec<Queued>,
    /// The cost of the frame's deletions, if they were counted.
    bytes: usize,
    /// The limit for that cost.
    bytes_max: usize,
}

/// The writer of the frame that waits for a flush.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FrameOrigin {
    Own,
    Peer,
}

impl Committer {
    /// Commits one frame, as far as its deletions fit. Returns the commands that must wait for the next frame.
    pub(super) fn batch_within_memory(&mut self, commands: Vec<Queued>, due: &[Due]) -> Result<Vec<Queued>, Error> {
        self.deletions.staged.retain_current(&self.state);
        if due.is_empty() && !commands.iter().any(|queued| queued.command.deletes_many()) {
            return self.batch(commands, due);
        }

        space::look_before_deleting(&self.shared);
        let bytes_max = self.deletions.bytes_max.min(disk_limit(&self.shared.published().disk));
        let mut plan = FramePlan { commands, due: Vec::new(), later: Vec::new(), bytes: 0, bytes_max };
        let staged = self.plan_frame(&mut plan, due)?;
        if !self.has_space_for(plan.bytes, FrameOrigin::Own) {
            let is_renewal = |queued: &mut Queued| matches!(queued.command, Command::LeaseRenew(_));
            let renewals =
                plan.commands.extract_if(.., is_renewal).chain(plan.later.extract_if(.., is_renewal)).collect();
            self.commit_renewals(renewals)?;
        }
        if let Err(error) = self.flush_before_deleting(plan.bytes, FrameOrigin::Own)? {
            self.hold_back(&std::mem::take(&mut plan.due));
            for queued in plan.commands.extract_if(.., |queued| queued.command.deletes_many()) {
                self.refuse_deletion(queued, error.clone());
            }
        }

        let mut rest = self.batch(plan.commands, &plan.due)?;
        rest.extend(plan.later);
        if let Some(expiry) = staged {
            self.commit_expiry_stage(expiry)?;
        }
        Ok(rest)
    }

    /// Waits until memory can hold the deletions of another member's frame. Returns false if it cannot for now.
    pub(super) fn flush_before_following(&mut self, stored: &StoredFrame) -> Result<bool, Error> {
        let sources = self.shared.published().sources.clone();
        let excess = self.bounds.excess(sources.recent_weight());
        if excess == 0 {
            return Ok(true);
        }

        let counter = DeletionCounter { sources: &sources, state: &self.state };
        let fits = counter.frame_fits(&decode(stored)?.1, self.deletions.bytes_max.saturating_sub(excess))?;
        drop(sources);
        Ok(fits || self.flush_before_deleting(usize::MAX, FrameOrigin::Peer)?.is_ok())
    }

    /// Fills the frame with the expiries and commands that fit. Returns an expiry that needs its next stage.
    fn plan_frame(&mut self, plan: &mut FramePlan, due: &[Due]) -> Result<Option<Due>, Error> {
        let sources = self.shared.published().sources.clone();
        let bytes_max = plan.bytes_max;
        let counter = DeletionCounter { sources: &sources, state: &self.state };
        let bound = counter.bound(plan.commands.iter().map(|queued| &queued.command));
        if bound <= bytes_max.saturating_sub(self.bounds.excess(sources.recent_weight())) {
            plan.due.extend(due);
            return Ok(None);
        }

        // Expiries come first, so that no load delays them.
        let mut staged = None;
        let mut is_full = false;
        for expiry in due {
            if self.deletions.staged.has_keys_left(*expiry) {
                staged.get_or_insert(*expiry);
            } else if !is_full {
                let cost = counter.of_command(&Command::LeaseExpire(expiry.id, expiry.mark), bytes_max - plan.bytes);
                if let Err(error @ Error::Corrupt { .. }) = &cost {
                    self.set_aside(*expiry, error);
                    continue;
                }
                match cost? {
                    DeletionCost::Fits(bytes) => {
                        plan.bytes += bytes;
                        plan.due.push(*expiry);
                        continue;
                    }
                    DeletionCost::Exceeds { .. } if plan.bytes > 0 => is_full = true,
                    DeletionCost::Exceeds { .. } => {
                        self.deletions.staged.begin(*expiry);
                        staged.get_or_insert(*expiry);
                    }
                }
            }
            self.shared.lease_clock.postpone(*expiry);
        }

        self.plan_commands(plan, &counter)?;
        assert!(plan.bytes <= bytes_max, "a frame's deletions take {} bytes, {bytes_max} allowed", plan.bytes);
        Ok(staged)
    }

    /// Ends the frame before the first command that does not fit, and refuses those that would not fit alone.
    fn plan_commands(&self, plan: &mut FramePlan, counter: &DeletionCounter<'_>) -> Result<(), Error> {
        let mut next = 0;
        while let Some(queued) = plan.commands.get(next) {
            match counter.of_command(&queued.command, plan.bytes_max - plan.bytes) {
                Ok(DeletionCost::Fits(bytes)) => {
                    plan.bytes += bytes;
                    next += 1;
                }
                // It is counted again after the earlier deletions, which may take some of its keys.
                Ok(DeletionCost::Exceeds { .. }) if plan.bytes > 0 => break,
                Ok(DeletionCost::Exceeds { keys }) => {
                    self.refuse_deletion(plan.commands.remove(next), Error::deletion_too_large(keys));
                }
                Err(error @ Error::Io { .. }) => return Err(error),
                Err(error) => self.refuse_deletion(plan.commands.remove(next), error),
            }
        }

        plan.later = plan.commands.split_off(next);
        Ok(())
    }

    fn refuse_deletion(&self, queued: Queued, error: Error) {
        self.shared.meters.failed.add(1);
        answer(queued, Err(error));
    }

    /// True if deletions of so many bytes fit beside the changes in memory. Another member's frame cannot be kept from the disk.
    fn has_space_for(&self, bytes: usize, origin: FrameOrigin) -> bool {
        let head = self.shared.published();
        let weight = head.sources.recent_weight();
        let excess = self.bounds.excess(weight);

        let fits_memory = excess == 0 || excess.saturating_add(bytes) <= self.deletions.bytes_max;
        let fits_disk = origin == FrameOrigin::Peer
            || weight.min(bytes) <= DISK_BYTES_MIN
            || weight.saturating_add(bytes) <= disk_limit(&head.disk);
        bytes == 0 || (fits_memory && fits_disk)
    }

    /// Flushes earlier deletions until `bytes` more fit. The inner error is for the deletions that would wait in vain.
    fn flush_before_deleting(&mut self, bytes: usize, origin: FrameOrigin) -> Result<Result<(), Error>, Error> {
        let mut flushed: Option<Weak<Part>> = None;
        loop {
            if self.has_space_for(bytes, origin) {
                break;
            }

            let head = self.shared.published();
            let frozen = head.sources.frozen.as_ref().map(Arc::downgrade);
            let is_disk_full = head.disk.out_of_room;
            drop(head);
            if frozen.is_none() {
                self.freeze_if(Some(self.state.applied.position));
                continue;
            }
            flushed = frozen;

            // The flush may need the space that trimming frees.
            if self.trim()? {
                continue;
            }
            if is_disk_full {
                return Ok(Err(Error::NoSpace));
            }
            if self.shared.queue.is_cut_off() {
                return self.shared.failure().map_or(Ok(Err(Error::Stopped)), Err);
            }
            if origin == FrameOrigin::Own {
                let renewals = self.shared.queue.take_renewals(0, self.bounds.batch_bytes);
                self.commit_renewals(renewals)?;
            }
            self.pause_for_deletion();
        }

        flushed.iter().for_each(|part| self.await_freeing(part));
        Ok(Ok(()))
    }

    /// Commits renewals out of turn: a flush may take longer than a lease lives.
    fn commit_renewals(&mut self, mut renewals: Vec<Queued>) -> Result<(), Error> {
        while !renewals.is_empty() {
            renewals = self.batch(renewals, &[])?;
        }
        Ok(())
    }

    /// The maintenance thread frees a flushed part after its last reader.
    fn await_freeing(&self, part: &Weak<Part>) {
        for _ in 0..READER_POLLS_MAX {
            if part.strong_count() == 0 || self.shared.queue.is_cut_off() {
                break;
            }
            self.shared.wake_maintenance();
            self.pause_for_deletion();
        }

        // The pauses may have used up a poke that was meant for the committer's main loop.
        self.shared.queue.poke();
    }

    fn pause_for_deletion(&self) {
        let begun = self.shared.clock.monotonic();
        self.shared.queue.await_poke(POLL_INTERVAL);

        let waited = self.shared.clock.monotonic().saturating_sub(begun);
        self.shared.meters.flush_wait_micros.add(u64::try_from(waited.as_micros()).unwrap_or(u64::MAX));
    }
}
