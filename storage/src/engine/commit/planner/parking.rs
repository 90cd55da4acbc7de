//! A put that lacks space is parked while a remedy may still free some, and other commands pass it.
//!
//! A command never passes a parked one that concerns the same key or lease. It is parked too, so a caller who queues a
//! put and then a deletion of its key finds the key deleted. The maintenance thread pokes the committer after each
//! check of the free space.

use std::time::Duration;

use crate::engine::commit::planner::footprint::Footprint;
use crate::engine::commit::planner::{SpaceRequest, Store, StoreState};
use crate::engine::queue::{QueueLimits, Queued};
use crate::engine::sequencer::LATE;
use crate::engine::space::{self, Admission, CompactorPasses};
use crate::memtable::cost;
use crate::model::error::Error;
use crate::mvcc::apply::command::Command;

/// Smaller puts pass a parked put for this long. Then they wait behind it, so that they cannot use up its space for
/// ever.
const PASSING_MAX: Duration = Duration::from_secs(5);

/// The commands that wait for space.
#[derive(Debug)]
pub(super) struct Parking {
    /// Oldest first.
    commands: Vec<ParkedCommand>,
    /// No more commands are parked than the queue holds.
    limits: QueueLimits,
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

/// One pass over the parked commands and the new ones, in their order.
#[derive(Default)]
struct AdmissionRound {
    admitted: Vec<Queued>,
    admitted_footprint: Footprint,
    /// The page bytes that the admitted commands will take, with those of earlier rounds that are not applied yet.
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
pub(super) fn needed_bytes(store: &impl Store, queued: &Queued) -> u64 {
    let command = queued.command.action();
    let bytes = match command {
        Command::Put(put) => cost::request_bytes(put),
        Command::Txn(txn, _) => cost::ops_bytes(&txn.success).max(cost::ops_bytes(&txn.failure)),
        Command::Replicate(record) if record.needs_space() => {
            let puts = record.changes().iter().filter_map(|change| Some((&change.key, &change.put.as_ref()?.value)));
            puts.map(|(key, value)| cost::put_bytes(key.len() as u64, value.len() as u64)).sum()
        }
        _ if command.needs_space() => cost::small_row_bytes(0),
        _ => 0,
    };
    // The frame meets the same error, and reports it.
    bytes + store.kept_bytes(command).map_or(0, |kept| cost::split_bytes(kept as u64))
}

/// True if the command deletes a range. Revocations and single keys always pass, because locks are released by them.
fn deletes_range(queued: &Queued) -> bool {
    queued.command.deletes_many() && !matches!(queued.command.action(), Command::LeaseRevoke(_))
}

impl Parking {
    pub(super) fn new(limits: QueueLimits) -> Parking {
        Parking { commands: Vec::new(), limits, compactor_passes: CompactorPasses::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = Queued> {
        self.commands.drain(..).map(|parked| parked.queued)
    }

    /// True if nothing is parked, and all commands fit behind `ahead` page bytes.
    pub(super) fn lets_all_pass(&self, store: &impl Store, commands: &[Queued], ahead: u64) -> bool {
        let needed = commands.iter().map(|queued| needed_bytes(store, queued)).sum();
        self.is_empty()
            && (needed == 0 || store.admit_put(needed, ahead) == Admission::Fits)
            && (!commands.iter().any(deletes_range) || store.admit_deletion() == Admission::Fits)
    }

    /// Parks or refuses the commands that lack space, and releases parked ones. Returns the admitted commands.
    /// `unapplied` were admitted before, and take `ahead` page bytes.
    pub(super) fn admit<'a>(
        &mut self,
        store: &impl Store,
        state: &StoreState,
        commands: Vec<Queued>,
        unapplied: impl Iterator<Item = &'a Queued>,
        ahead: u64,
    ) -> Result<Vec<Queued>, Error> {
        let since = state.now;
        let measurement = state.measurements_asked + 1;
        let mut waiting = std::mem::take(&mut self.commands);
        waiting.extend(commands.into_iter().map(|queued| ParkedCommand { queued, since, measurement }));

        let mut round = AdmissionRound { admitted_bytes: ahead, ..AdmissionRound::default() };
        unapplied.for_each(|queued| round.admitted_footprint.absorb(Footprint::of(&queued.command)));
        for command in waiting {
            self.sort_in(store, state, command, &mut round)?;
        }

        store.ask_for_space(SpaceRequest {
            bytes: round.wanted_bytes.unwrap_or(0),
            measurement: self.commands.last().map_or(0, |parked| parked.measurement),
            has_deletion: self.commands.iter().any(|parked| deletes_range(&parked.queued)),
        });
        Ok(round.admitted)
    }

    /// Admits, parks or refuses one command.
    fn sort_in(
        &mut self,
        store: &impl Store,
        state: &StoreState,
        command: ParkedCommand,
        round: &mut AdmissionRound,
    ) -> Result<(), Error> {
        if command.queued.is_withdrawn(state.now) {
            store.refuse(command.queued, Error::OutcomeUnknown);
            return Ok(());
        }
        let waited = state.now.saturating_sub(command.since);
        if state.peers.is_some() && waited >= LATE && command.queued.is_abandoned() {
            store.refuse(command.queued, Error::NoSpace);
            return Ok(());
        }

        let needed = needed_bytes(store, &command.queued);
        let footprint = self.footprint(store, &command.queued.command, round)?;
        let follows = round.parked_footprint.meets(&footprint) || (needed > 0 && round.is_overdue);
        if follows || self.compacts_parked_changes(store, &command.queued.command) {
            self.park(store, command, footprint, round);
            return Ok(());
        }

        let mut admission = self.admission(store, &command.queued, needed, round.admitted_bytes);
        if admission != Admission::Fits && state.measurements_done < command.measurement {
            admission = Admission::Waits;
        }
        match admission {
            Admission::Fits => {
                round.admitted_bytes += needed;
                round.admitted_footprint.absorb(footprint);
                round.admitted.push(command.queued);
            }
            Admission::Waits if state.end.is_some() => store.refuse(command.queued, Error::NoSpace),
            Admission::Waits => {
                if self.park(store, command, footprint, round) {
                    round.wanted_bytes = Some(round.wanted_bytes.map_or(needed, |wanted| wanted.min(needed)).max(1));
                    round.is_overdue |= waited >= PASSING_MAX;
                }
            }
            Admission::Full(shortage) => {
                store.record_full(needed, shortage)?;
                store.refuse(command.queued, Error::NoSpace);
            }
        }
        Ok(())
    }

    fn admission(&mut self, store: &impl Store, queued: &Queued, needed: u64, ahead: u64) -> Admission {
        let admission = match needed {
            0 if deletes_range(queued) => store.admit_deletion(),
            0 => Admission::Fits,
            _ => store.admit_put(needed, ahead),
        };

        let needs_pass = admission != Admission::Fits && space::is_compactor_put(&queued.command);
        if needs_pass && self.compactor_passes.take(store.applied().applied.compacted) {
            return Admission::Fits;
        }
        admission
    }

    /// The command's footprint. That of a revocation has the keys of the lease, also those that are about to join it.
    fn footprint(&self, store: &impl Store, command: &Command, round: &AdmissionRound) -> Result<Footprint, Error> {
        let mut footprint = Footprint::of(command);
        if let Command::LeaseRevoke(lease) = command.action()
            && !self.is_empty()
        {
            store.visit_lease_keys(*lease, &mut |key| footprint.add_leased_key(key))?;
            footprint.add_keys(round.admitted_footprint.keys_that_may_join(*lease));
            footprint.add_keys(round.parked_footprint.keys_that_may_join(*lease));
        }
        Ok(footprint)
    }

    /// True if the command compacts to a revision that the store may reach only with the parked commands.
    fn compacts_parked_changes(&self, store: &impl Store, command: &Command) -> bool {
        let (Command::Compact(upto) | Command::Forget(_, upto)) = command.action() else { return false };
        *upto > store.applied().applied.revision.0 && !self.is_empty()
    }

    /// Parks a command. If too many are parked, refuses it and returns false.
    fn park(
        &mut self,
        store: &impl Store,
        command: ParkedCommand,
        footprint: Footprint,
        round: &mut AdmissionRound,
    ) -> bool {
        let queued = self.commands.len();
        if !self.limits.allow(queued + 1, round.parked_len + command.queued.bytes) {
            store.refuse(command.queued, Error::TooManyRequests { queued });
            return false;
        }
        round.parked_len += command.queued.bytes;
        round.parked_footprint.absorb(footprint);
        self.commands.push(command);
        true
    }
}
