//! History yields to puts: a put that lacks room is parked while there is history to drop, and other commands pass it.
//!
//! A command never passes a parked one that concerns the same key or lease. It is parked too, so a caller who queues a
//! put and then a deletion of its key finds the key deleted. The maintenance thread pokes the committer after each look
//! at the free space.

use std::time::Duration;

use crate::api::error::Error;
use crate::apply::command::Command;
use crate::engine::commit::footprint::Footprint;
use crate::engine::commit::{Committer, answer};
use crate::engine::queue::Queued;
use crate::engine::sequencer::LATE;
use crate::engine::space::{self, Admission};
use crate::log::frame::RECORD_HEAD_LEN;
use crate::recent::cost::command_bytes;

/// Smaller puts pass a parked put for this long. Then they wait behind it, so that they cannot use up its room for ever.
const PASSING_MAX: Duration = Duration::from_secs(5);

/// The parked commands, oldest first: as many at most as the queue holds.
#[derive(Debug, Default)]
pub(crate) struct Parking(Vec<ParkedCommand>);

#[derive(Debug)]
struct ParkedCommand {
    queued: Queued,
    /// When the committer took it from the queue, on the monotonic clock.
    since: Duration,
}

impl Drop for Parking {
    fn drop(&mut self) {
        self.0.drain(..).for_each(|parked| answer(parked.queued, Err(Error::Stopped)));
    }
}

/// One pass over the parked commands and the new ones, in their order.
#[derive(Default)]
struct AdmissionRound {
    /// Puts may wait for history to go.
    may_wait: bool,
    admitted: Vec<Queued>,
    admitted_footprint: Footprint,
    /// The page bytes that the admitted commands will take.
    admitted_bytes: u64,
    parked_footprint: Footprint,
    /// The encoded size of the parked commands.
    parked_len: usize,
    /// The page bytes of the smallest put that history is to make room for. Room for their sum might never come.
    wanted_bytes: Option<u64>,
    /// A put has been parked for `PASSING_MAX`.
    is_overdue: bool,
}

fn needed_bytes(queued: &Queued) -> u64 {
    let needs_room = queued.command.needs_room() && !space::is_compactor_put(&queued.command);
    if needs_room { command_bytes(queued.bytes as u64) } else { 0 }
}

impl Committer {
    /// Parks or refuses the commands that lack room, and releases parked ones. Returns the commands of the next frame.
    /// Commits earlier frames itself if more commands are released than one frame takes.
    pub(super) fn admit(&mut self, commands: Vec<Queued>) -> Result<Vec<Queued>, Error> {
        if self.parking.0.is_empty() && self.all_fit(&commands) {
            return Ok(commands);
        }
        // Without a measurement, room that history gives up would never show.
        let may_wait = space::measure(&self.shared).is_ok() && !self.shared.queue.is_ending();
        let now = self.shared.clock.monotonic();
        let mut waiting = std::mem::take(&mut self.parking.0);
        waiting.extend(commands.into_iter().map(|queued| ParkedCommand { queued, since: now }));
        let mut round = AdmissionRound { may_wait, ..AdmissionRound::default() };
        for command in waiting {
            self.sort_in(command, &mut round, now)?;
        }
        self.ask_for_room(round.wanted_bytes.unwrap_or(0));
        self.commit_all_but_last_frame(round.admitted)
    }

    /// Answers all parked commands before an orderly end. No put waits for history any longer.
    pub(super) fn settle_parked(&mut self) -> Result<(), Error> {
        if self.parking.0.is_empty() {
            return Ok(());
        }
        let commands = self.admit(Vec::new())?;
        self.commit_all(commands)
    }

    /// Without kept history and compression, the check at the queue's entrance is final.
    fn all_fit(&self, commands: &[Queued]) -> bool {
        if !self.shared.published().retention.can_make_room() {
            return true;
        }
        let needed = commands.iter().map(needed_bytes).sum();
        needed == 0 || self.shared.published().admit(needed, 0) == Admission::Fits
    }

    /// Admits, parks or refuses one command.
    fn sort_in(&mut self, command: ParkedCommand, round: &mut AdmissionRound, now: Duration) -> Result<(), Error> {
        let waited = now.saturating_sub(command.since);
        if self.shared.sequencer.is_shared() && waited >= LATE && command.queued.is_abandoned() {
            self.refuse(command.queued, Error::NoSpace);
            return Ok(());
        }
        let needed = needed_bytes(&command.queued);
        let footprint = self.footprint(&command.queued.command, round)?;
        let follows = round.parked_footprint.meets(&footprint) || (needed > 0 && round.is_overdue);
        if follows || self.compacts_parked_changes(&command.queued.command) {
            self.park(command, footprint, round);
            return Ok(());
        }
        let admission =
            if needed == 0 { Admission::Fits } else { self.shared.published().admit(needed, round.admitted_bytes) };
        match admission {
            Admission::Fits => {
                round.admitted_bytes += needed;
                round.admitted_footprint.absorb(footprint);
                round.admitted.push(command.queued);
            }
            Admission::AfterHistory if !round.may_wait => self.refuse(command.queued, Error::NoSpace),
            Admission::AfterHistory => {
                if self.park(command, footprint, round) {
                    round.wanted_bytes = Some(round.wanted_bytes.map_or(needed, |wanted| wanted.min(needed)));
                    round.is_overdue |= waited >= PASSING_MAX;
                }
            }
            Admission::Full(shortage) => {
                if let Some(shortage) = shortage {
                    space::stop_puts(&self.shared, shortage)?;
                }
                self.refuse(command.queued, Error::NoSpace);
            }
        }
        Ok(())
    }

    /// The command's footprint. That of a revocation has the keys of the lease, also those that are about to join it.
    fn footprint(&self, command: &Command, round: &AdmissionRound) -> Result<Footprint, Error> {
        let mut footprint = Footprint::of(command);
        if let Command::LeaseRevoke(lease) = command.action()
            && !self.parking.0.is_empty()
        {
            footprint.add_keys(self.shared.view().sources.lease_keys(*lease)?);
            footprint.add_keys(round.admitted_footprint.keys_that_may_join(*lease));
            footprint.add_keys(round.parked_footprint.keys_that_may_join(*lease));
        }
        Ok(footprint)
    }

    /// True if the command compacts to a revision that the store may reach only with the parked commands.
    fn compacts_parked_changes(&self, command: &Command) -> bool {
        let (Command::Compact(upto) | Command::Forget(_, upto)) = command.action() else { return false };
        *upto > self.state.applied.revision.0 && !self.parking.0.is_empty()
    }

    /// Parks a command. If too many are parked, refuses it and returns false.
    fn park(&mut self, command: ParkedCommand, footprint: Footprint, round: &mut AdmissionRound) -> bool {
        let queued = self.parking.0.len();
        if !self.shared.queue.could_hold(queued + 1, round.parked_len + command.queued.bytes) {
            self.refuse(command.queued, Error::TooManyRequests { queued });
            return false;
        }
        round.parked_len += command.queued.bytes;
        round.parked_footprint.absorb(footprint);
        self.parking.0.push(command);
        true
    }

    fn refuse(&self, queued: Queued, error: Error) {
        self.shared.meters.failed.add(1);
        answer(queued, Err(error));
    }

    /// Tells the maintenance thread how many bytes history is to make room for.
    fn ask_for_room(&mut self, wanted_bytes: u64) {
        let mut head = self.shared.published();
        let is_news = std::mem::replace(&mut head.disk.parked_bytes, wanted_bytes) != wanted_bytes;
        // The sweep visits only flushed changes.
        let is_worth_it = head.sources.base.applied().revision < head.compacted || head.flush_may_make_room();
        let wants_flush = head.sources.frozen.is_none() && is_worth_it;
        drop(head);
        if wanted_bytes > 0 && wants_flush {
            self.freeze_if(Some(self.state.applied.position));
        }
        if is_news {
            self.shared.wake_maintenance();
        }
    }

    /// Cuts the commands into frames, by the rule of `Queue::take`. Returns those of the last frame.
    fn commit_all_but_last_frame(&mut self, commands: Vec<Queued>) -> Result<Vec<Queued>, Error> {
        let mut frame = Vec::new();
        let mut frame_len = 0;
        for queued in commands {
            if frame_len > 0 && frame_len + queued.bytes > self.bounds.batch_bytes {
                self.commit_all(std::mem::take(&mut frame))?;
                self.freeze_if(None);
                frame_len = 0;
            }
            frame_len += queued.bytes + RECORD_HEAD_LEN;
            frame.push(queued);
        }
        Ok(frame)
    }
}
