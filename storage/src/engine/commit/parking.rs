//! A put that lacks space is parked while a step may still free some, and other commands pass it.
//!
//! A command never passes a parked one that concerns the same key or lease. It is parked too, so a caller who queues a
//! put and then a deletion of its key finds the key deleted. The maintenance thread pokes the committer after each look
//! at the free space.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::api::error::Error;
use crate::apply::command::Command;
use crate::engine::commit::footprint::Footprint;
use crate::engine::commit::kept_values::kept_bytes;
use crate::engine::commit::{Committer, answer};
use crate::engine::queue::Queued;
use crate::engine::sequencer::LATE;
use crate::engine::space::{self, Admission, CompactorPasses};
use crate::log::frame::RECORD_HEAD_LEN;
use crate::read::Sources;
use crate::recent::cost;

/// Smaller puts pass a parked put for this long. Then they wait behind it, so that they cannot use up its room for ever.
const PASSING_MAX: Duration = Duration::from_secs(5);

/// The commands that wait for space.
#[derive(Debug, Default)]
pub(crate) struct Parking {
    /// Oldest first: as many at most as the queue holds.
    commands: Vec<ParkedCommand>,
    compactor_passes: CompactorPasses,
}

#[derive(Debug)]
struct ParkedCommand {
    queued: Queued,
    /// When the committer took it from the queue, on the monotonic clock.
    since: Duration,
    /// The measurement of the volume that must precede its refusal: other programs may just have freed space.
    measurement: u64,
}

impl Drop for Parking {
    fn drop(&mut self) {
        self.commands.drain(..).for_each(|parked| answer(parked.queued, Err(Error::Stopped)));
    }
}

/// One pass over the parked commands and the new ones, in their order.
#[derive(Default)]
struct AdmissionRound {
    /// False at the end of the keyspace.
    may_wait: bool,
    admitted: Vec<Queued>,
    admitted_footprint: Footprint,
    /// The page bytes that the admitted commands will take.
    admitted_bytes: u64,
    parked_footprint: Footprint,
    /// The encoded size of the parked commands.
    parked_len: usize,
    /// The page bytes of the smallest put that waits for space. Space for their sum might never come.
    wanted_bytes: Option<u64>,
    /// A put has been parked for `PASSING_MAX`.
    is_overdue: bool,
}

/// The estimated page bytes that a command adds; 0 if a full store takes it too.
fn needed_bytes(sources: &Sources, queued: &Queued) -> u64 {
    let command = queued.command.action();
    let bytes = match command {
        Command::Put(put) => cost::request_bytes(put),
        Command::Txn(txn, _) => cost::ops_bytes(&txn.success).max(cost::ops_bytes(&txn.failure)),
        _ if command.needs_room() => cost::small_row_bytes(0),
        _ => 0,
    };
    // The frame meets the same error, and reports it.
    bytes + kept_bytes(sources, command).map_or(0, |kept| cost::split_bytes(kept as u64))
}

/// True if the command deletes a range. Revocations and single keys always pass, because locks are released by them.
fn deletes_range(queued: &Queued) -> bool {
    queued.command.deletes_many() && !matches!(queued.command.action(), Command::LeaseRevoke(_))
}

impl Committer {
    /// Parks or refuses the commands that lack room, and releases parked ones. Returns the commands of the next frame.
    /// Commits earlier frames itself if more commands are released than one frame takes.
    pub(super) fn admit(&mut self, commands: Vec<Queued>) -> Result<Vec<Queued>, Error> {
        let sources = self.shared.published().sources.clone();
        if self.all_fit(&sources, &commands) && self.parking.commands.is_empty() {
            return Ok(commands);
        }
        // A log that is larger than it need be would lower the limit.
        while self.trim()? {}

        let since = self.shared.clock.monotonic();
        let measurement = self.shared.published().disk.measurements_asked + 1;
        let mut waiting = std::mem::take(&mut self.parking.commands);
        waiting.extend(commands.into_iter().map(|queued| ParkedCommand { queued, since, measurement }));

        let mut round = AdmissionRound { may_wait: !self.shared.queue.is_ending(), ..AdmissionRound::default() };
        for command in waiting {
            self.sort_in(command, &mut round, &sources, since)?;
        }
        drop(sources);

        self.ask_for_room(round.wanted_bytes.unwrap_or(0));
        self.commit_all_but_last_frame(round.admitted)
    }

    /// Answers all parked commands before an orderly end. No put waits for space any longer.
    pub(super) fn settle_parked(&mut self) -> Result<(), Error> {
        if self.parking.commands.is_empty() {
            return Ok(());
        }
        let commands = self.admit(Vec::new())?;
        self.commit_all(commands)
    }

    fn all_fit(&self, sources: &Sources, commands: &[Queued]) -> bool {
        let needed = commands.iter().map(|queued| needed_bytes(sources, queued)).sum();
        let mut head = self.shared.published();
        if commands.iter().any(|queued| queued.called.is_some()) {
            head.retention.confirm_settings();
        }
        (needed == 0 || head.admit(needed, 0) == Admission::Fits)
            && (!commands.iter().any(deletes_range) || head.admit_deletion() == Admission::Fits)
    }

    /// Admits, parks or refuses one command.
    fn sort_in(
        &mut self,
        command: ParkedCommand,
        round: &mut AdmissionRound,
        sources: &Sources,
        now: Duration,
    ) -> Result<(), Error> {
        if command.queued.is_withdrawn(now) {
            self.shared.meters.failed.add(1);
            return Ok(());
        }
        let waited = now.saturating_sub(command.since);
        if self.shared.sequencer.is_shared() && waited >= LATE && command.queued.is_abandoned() {
            self.refuse(command.queued, Error::NoSpace);
            return Ok(());
        }
        let needed = needed_bytes(sources, &command.queued);
        let footprint = self.footprint(&command.queued.command, round)?;
        let follows = round.parked_footprint.meets(&footprint) || (needed > 0 && round.is_overdue);
        if follows || self.compacts_parked_changes(&command.queued.command) {
            self.park(command, footprint, round);
            return Ok(());
        }
        match self.admission(&command, needed, round) {
            Admission::Fits => {
                round.admitted_bytes += needed;
                round.admitted_footprint.absorb(footprint);
                round.admitted.push(command.queued);
            }
            Admission::Waits if !round.may_wait => self.refuse(command.queued, Error::NoSpace),
            Admission::Waits => {
                if self.park(command, footprint, round) {
                    round.wanted_bytes = Some(round.wanted_bytes.map_or(needed, |wanted| wanted.min(needed)).max(1));
                    round.is_overdue |= waited >= PASSING_MAX;
                }
            }
            Admission::Full(shortage) => {
                self.shared.published().disk.refused_bytes = Some(needed);
                if let Some(shortage) = shortage {
                    space::stop_puts(&self.shared, shortage)?;
                }
                self.refuse(command.queued, Error::NoSpace);
            }
        }
        Ok(())
    }

    fn admission(&mut self, command: &ParkedCommand, needed: u64, round: &AdmissionRound) -> Admission {
        let head = self.shared.published();
        let admission = match needed {
            0 if deletes_range(&command.queued) => head.admit_deletion(),
            0 => Admission::Fits,
            _ => head.admit(needed, round.admitted_bytes),
        };
        if admission == Admission::Fits
            || (space::is_compactor_put(&command.queued.command) && self.parking.compactor_passes.take(head.compacted))
        {
            return Admission::Fits;
        }

        // A stuck maintenance thread has just measured, and a member measures every 50 ms while its volume is short.
        let is_measured = head.disk.measurements_done >= command.measurement;
        if is_measured || head.disk.out_of_room || head.disk.volume_short { admission } else { Admission::Waits }
    }

    /// The command's footprint. That of a revocation has the keys of the lease, also those that are about to join it.
    fn footprint(&self, command: &Command, round: &AdmissionRound) -> Result<Footprint, Error> {
        let mut footprint = Footprint::of(command);
        if let Command::LeaseRevoke(lease) = command.action()
            && !self.parking.commands.is_empty()
        {
            self.shared.view().sources.visit_lease_keys(*lease, &[], &mut |key| Ok(footprint.add_leased_key(key)))?;
            footprint.add_keys(round.admitted_footprint.keys_that_may_join(*lease));
            footprint.add_keys(round.parked_footprint.keys_that_may_join(*lease));
        }
        Ok(footprint)
    }

    /// True if the command compacts to a revision that the store may reach only with the parked commands.
    fn compacts_parked_changes(&self, command: &Command) -> bool {
        let (Command::Compact(upto) | Command::Forget(_, upto)) = command.action() else { return false };
        *upto > self.state.applied.revision.0 && !self.parking.commands.is_empty()
    }

    /// Parks a command. If too many are parked, refuses it and returns false.
    fn park(&mut self, command: ParkedCommand, footprint: Footprint, round: &mut AdmissionRound) -> bool {
        let queued = self.parking.commands.len();
        if !self.shared.queue.could_hold(queued + 1, round.parked_len + command.queued.bytes) {
            self.refuse(command.queued, Error::TooManyRequests { queued });
            return false;
        }
        round.parked_len += command.queued.bytes;
        round.parked_footprint.absorb(footprint);
        self.parking.commands.push(command);
        true
    }

    fn refuse(&self, queued: Queued, error: Error) {
        self.shared.meters.failed.add(1);
        self.shared.refusals.fetch_add(usize::from(error == Error::NoSpace), Ordering::SeqCst);
        answer(queued, Err(error));
    }

    /// Tells the maintenance thread how many bytes to make room for, and which measurement the parked puts await.
    fn ask_for_room(&self, wanted_bytes: u64) {
        let awaited = self.parking.commands.last().map_or(0, |parked| parked.measurement);
        let has_deletion = self.parking.commands.iter().any(|parked| deletes_range(&parked.queued));
        let mut head = self.shared.published();
        let disk = &mut head.disk;
        disk.is_deletion_parked = has_deletion;
        let is_news = disk.parked_bytes != wanted_bytes || disk.measurements_asked < awaited;
        disk.parked_bytes = wanted_bytes;
        disk.measurements_asked = disk.measurements_asked.max(awaited);
        drop(head);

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
