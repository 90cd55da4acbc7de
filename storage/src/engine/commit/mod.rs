//! The committer thread. It writes all commands queued during the last sync as one frame and syncs once. Then it
//! applies the frame, publishes it and wakes the callers.
//!
//! One thread is enough: with 1000 clients a put takes 5.7 µs here and 25 µs in the whole server. A second thread for
//! apply would cost a lone client one more wake-up per put.

mod backpressure;
mod conditions;
pub(crate) mod deletions;
mod footprint;
mod kept_values;
mod local_log;
mod log_erasure;
pub(crate) mod parking;
pub(crate) mod preread;
mod shared_log;
mod staged_expiry;
pub(crate) mod value_spans;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::api::error::Error;
use crate::api::types::{MemberId, Position, Revision, WriterId};
use crate::apply::command::Command;
use crate::apply::unread::{Settled, Unread};
use crate::apply::{Effects, Incoming, Outcome, State};
use crate::engine::commit::conditions::Verdict;
use crate::engine::commit::deletions::DeletionLimit;
use crate::engine::commit::parking::Parking;
use crate::engine::commit::preread::Preread;
use crate::engine::commit::value_spans::ValueLimits;
use crate::engine::lease_clock::{Due, EXPIRIES_PER_FRAME};
use crate::engine::queue::{QueueEnd, Queued, Wake};
use crate::engine::sequencer::Sequencer;
use crate::engine::shared::Shared;
use crate::engine::slow_writes::FrameTimes;
use crate::engine::{corruption, space};
use crate::log::frame::{Frame, FrameBuffer, FrameHeader, RECORD_HEAD_LEN};
use crate::log::{Log, StoredFrame};
use crate::read::tally::Turnover;
use crate::recent::Bounds;

/// Identifies this process in frame headers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writer {
    pub(crate) member: MemberId,
    pub(crate) generation: u64,
    pub(crate) id: WriterId,
    /// The number of the last frame of this generation.
    pub(crate) number: u64,
}

/// The one thread that appends, applies and publishes.
pub(crate) struct Committer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) log: Box<dyn Log>,
    pub(crate) state: State,
    pub(crate) bounds: Bounds,
    pub(crate) writer: Writer,
    pub(crate) value_limits: ValueLimits,
    pub(crate) parking: Parking,
    pub(crate) deletions: DeletionLimit,
    pub(crate) preread: Preread,
    /// The log is trimmed up to this position. All earlier frames are in base.
    pub(crate) trimmed: Position,
    /// Expiries could not be logged for lack of room: they are tried again after a while.
    pub(crate) held_back: bool,
    /// When the last frame was applied, or the keyspace opened, on the monotonic clock.
    pub(crate) time_kept: Duration,
    /// The store is idle, so the log may release the disk space that it keeps for speed.
    pub(crate) at_rest: bool,
    /// Blocks until watches that are up to date have all events up to a revision.
    pub(crate) await_delivery: Box<dyn Fn(Revision) + Send>,
    /// Moves the hub on to a published revision if nobody watches. False if the hub has work.
    pub(crate) pass_unwatched: Box<dyn Fn(Revision) -> bool + Send>,
    /// The first frame from this time on wakes the maintenance thread.
    pub(crate) next_look: Duration,
    /// The pauses of the process that the log's leases have been spared.
    pub(crate) pauses_logged: Duration,
}

/// The delay before retrying expiries that could not be logged.
const HELD_BACK: Duration = Duration::from_millis(100);
/// While frames arrive, the maintenance thread measures free space this often. Doing so after each frame would cost a
/// lone put 4 % of its CPU time.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Shorter pauses of the process are not worth a new row for each lease.
const LOGGED_PAUSE_MIN: Duration = Duration::from_secs(1);

/// A command of more bytes than this shares its frame with no expiry.
const LARGE: usize = 1 << 20;

impl Committer {
    /// Runs until the end; an error that ends the keyspace is published.
    pub(crate) fn run(mut self) {
        if let Err(error) = self.serve() {
            corruption::end_after(&self.shared, error);
        }
    }

    fn serve(&mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        loop {
            match &shared.sequencer {
                Sequencer::Local => self.log_time_if_due()?,
                Sequencer::Shared(agreement) => self.follow_between_frames(agreement)?,
            }
            self.erase_log();
            // Trim before taking commands, so that a failure leaves them unstarted.
            let patience = if self.trim()? { Some(Duration::ZERO) } else { self.patience() };
            match self.shared.queue.take(self.bounds.batch_bytes, patience) {
                Wake::End(QueueEnd::Abrupt) => return Ok(()),
                Wake::End(QueueEnd::Orderly) => {
                    self.settle_parked()?;
                    if !shared.sequencer.is_shared() {
                        self.log_last_time()?;
                    }
                    return self.finish();
                }
                Wake::Work { commands, flush } => {
                    if let Some(agreement) = shared.sequencer.agreement() {
                        agreement.note_taken(shared.clock.monotonic());
                    }
                    let commands = self.admit(commands)?;
                    self.commit_all(commands)?;
                    self.freeze_if(flush);
                    self.commit_waiting_renewals()?;
                }
            }
        }
    }

    /// With checkpoints every renewal is logged. Behind a long queue its lease could end first, so renewals and the
    /// other commands take turns.
    fn commit_waiting_renewals(&mut self) -> Result<(), Error> {
        if !self.shared.lease_clock.wants_checkpoint() {
            return Ok(());
        }

        let renewals = self.shared.queue.take_renewals_behind(self.bounds.batch_bytes);
        if renewals.is_empty() { Ok(()) } else { self.commit_all(renewals) }
    }

    /// Commits the commands. Expiries that are due go into each frame, or right behind it, so that no load delays them.
    fn commit_all(&mut self, mut commands: Vec<Queued>) -> Result<(), Error> {
        loop {
            // Next to a command that nearly fills a frame of its own there is no room for anything else.
            let is_large = commands.iter().any(|queued| queued.bytes > LARGE);
            if is_large {
                commands = self.batch_within_memory(commands, &[])?;
                self.commit_with_expiries(Vec::new())?;
            } else {
                commands = self.commit_with_expiries(commands)?;
            }

            if commands.is_empty() {
                return Ok(());
            }
        }
    }

    /// Commits one frame of commands and due expiries, if there are any. Returns the commands for the next frame.
    fn commit_with_expiries(&mut self, commands: Vec<Queued>) -> Result<Vec<Queued>, Error> {
        let limit = if self.shared.keeps_time() { small!(EXPIRIES_PER_FRAME, 1) } else { 0 };
        failpoint!(Due);
        let due = self.shared.lease_clock.due(self.shared.clock.monotonic(), limit);
        if commands.is_empty() && due.is_empty() { Ok(commands) } else { self.batch_within_memory(commands, &due) }
    }

    /// How long to wait for commands: until a lease expires or the time must be logged. A finished flush wakes the
    /// committer by a poke.
    fn patience(&self) -> Option<Duration> {
        let deadline = self.shared.lease_clock.next_deadline().filter(|_| self.shared.keeps_time())?;
        // Add a millisecond, because a wait that ends early would spin. During a mass expiry the pause also lets
        // clients in: without it, puts take 50 % longer and the leases expire only 0.1 s sooner.
        let now = self.shared.clock.monotonic();
        let next = match self.shared.sequencer {
            Sequencer::Local => deadline.min(self.time_kept_until(deadline)),
            Sequencer::Shared(_) => deadline,
        };
        let wait = next.saturating_sub(now) + Duration::from_millis(1);
        Some(if self.held_back { wait.max(HELD_BACK) } else { wait })
    }

    /// Commits one frame. Returns the commands that must wait for the next frame.
    fn batch(&mut self, mut commands: Vec<Queued>, mut due: &[Due]) -> Result<Vec<Queued>, Error> {
        let taken = self.shared.clock.monotonic();
        if !self.wait_for_flushes()? {
            self.hold_back(due);
            due = &[];
            let (taken, refused) = commands.into_iter().partition(|queued| queued.command.needs_no_memory());
            commands = taken;
            let refused: Vec<Queued> = refused;
            self.shared.meters.failed.add(refused.len() as u64);
            refused.into_iter().for_each(|queued| answer(queued, Err(Error::NoSpace)));
        }
        if let Some(agreement) = self.shared.sequencer.agreement() {
            self.drop_late(agreement, &mut commands);
        }
        let admitted = self.shared.clock.monotonic();
        let withdrawn = commands.extract_if(.., |queued| queued.is_withdrawn(admitted)).count();
        self.shared.meters.failed.add(withdrawn as u64);
        let rest = self.decide(&mut commands)?;
        let due = &self.refuse_corrupt(&mut commands, due)?;
        let decided = self.shared.clock.monotonic();
        if commands.is_empty() && due.is_empty() {
            return Ok(rest);
        }
        let commands = space::lift_alarms(&self.state, commands)?;
        let expiries: Vec<Command> = due.iter().map(|due| Command::LeaseExpire(due.id, due.mark)).collect();
        self.leave_pauses_out(decided);
        let header = self.header();
        let bytes = commands.iter().map(|queued| queued.bytes + RECORD_HEAD_LEN).sum();
        self.at_rest = false;
        let mut frame = FrameBuffer::with_capacity(&header, bytes);
        let values = self.value_limits.fill(&mut frame, commands.iter().map(|queued| &queued.command).chain(&expiries));
        let mut batch = Batch { commands, expiries, outcomes: None, unread: Vec::new() };
        let committed = self.commit(&header, &mut frame, &mut batch);
        self.preread = Preread::default();
        match committed {
            Ok(()) => self.held_back = false,
            Err(Refused::Full) => {
                self.hold_back(due);
                self.shared.meters.failed.add(batch.commands.len() as u64);
                batch.refuse(&Error::NoSpace);
                return Ok(rest);
            }
            Err(Refused::Void) => {
                self.shared.lease_clock.put_back(due, &Error::OutcomeUnknown);
                return Ok(batch.undecided().chain(rest).collect());
            }
            Err(Refused::Alone(error)) => {
                self.shared.meters.failed.add(batch.commands.len() as u64);
                batch.refuse(&error);
                return Ok(rest);
            }
            Err(Refused::Final(error)) => {
                self.shared.meters.failed.add(batch.commands.len() as u64);
                batch.refuse(&Error::OutcomeUnknown);
                return Err(error);
            }
        }
        failpoint!(Answer);
        space::cover_large_frame(&self.shared);
        let applied = self.shared.clock.monotonic();
        let times = FrameTimes { taken, admitted, decided, logged: self.time_kept, applied };
        self.shared
            .slow_writes
            .note(times, batch.commands.iter().filter_map(|queued| Some(queued.called.as_ref()?.at)));

        let values = values.stored(batch.outcomes.as_deref().unwrap_or_default());
        batch.answer();
        self.note_places(self.log.last_appended(), &values);
        Ok(rest)
    }

    /// Decides the branches of transactions and replies to refused ones. Returns the commands for the next frame.
    fn decide(&self, commands: &mut Vec<Queued>) -> Result<Vec<Queued>, Error> {
        let sources = self.shared.published().sources.clone();
        let later = self.limit_kept_values(&sources, commands)?;
        let verdicts = conditions::decide(&sources, self.state.applied.revision, commands)?;
        if verdicts.is_empty() {
            return Ok(later);
        }
        let mut rest = commands.split_off(verdicts.len());
        rest.extend(later);
        for (mut queued, verdict) in std::mem::take(commands).into_iter().zip(verdicts) {
            match (verdict, queued.command.action_mut()) {
                (Verdict::Refused(error), _) => {
                    self.shared.meters.failed.add(1);
                    answer(queued, Err(error));
                    continue;
                }
                (Verdict::Decided(branches), Command::Txn(_, decided)) => *decided = Some(branches),
                _ => {}
            }
            commands.push(queued);
        }
        Ok(rest)
    }

    fn hold_back(&mut self, due: &[Due]) {
        self.held_back |= !due.is_empty();
        self.shared.lease_clock.put_back(due, &Error::NoSpace);
    }

    /// A start ages the leases by the times in the frames, and those include pauses. So after a pause, a single node
    /// writes as a new process would: `apply` then counts no time between the last frame and the next.
    fn leave_pauses_out(&mut self, now: Duration) {
        let paused = self.shared.pauses.total(now);
        if paused < self.pauses_logged + LOGGED_PAUSE_MIN || self.shared.sequencer.is_shared() {
            return;
        }

        self.pauses_logged = paused;
        self.shared.lease_clock.forget_logged_renewals();
        self.begin_generation_after(self.writer.generation);
    }

    fn header(&self) -> FrameHeader {
        FrameHeader {
            member: self.writer.member,
            generation: self.writer.generation,
            writer: self.writer.id,
            number: self.writer.number + 1,
            applied: self.state.applied.position,
            applied_digest: self.state.applied.digest,
            time_ms: self.shared.clock.wall_ms(),
        }
    }

    /// Puts the frame into the log and applies it.
    fn commit(&mut self, header: &FrameHeader, frame: &mut FrameBuffer, batch: &mut Batch) -> Result<(), Refused> {
        match self.shared.sequencer.agreement().cloned() {
            None => self.append(header, frame, batch),
            Some(agreement) => self.propose(&agreement, header, frame, batch),
        }
    }

    pub(super) fn apply_stored(&mut self, stored: &StoredFrame, batch: &mut Batch) -> Result<(), Error> {
        let (frame, commands) = decode(stored)?;
        for command in &commands {
            // The writer has waited for its own watches only.
            if let Command::Compact(upto) | Command::Forget(_, upto) = command.action() {
                (self.await_delivery)(Revision(*upto).min(self.state.applied.revision));
            }
        }
        let digest = self.state.applied.digest.chain(&stored.bytes);
        let header = &frame.header;
        let position = stored.position;
        let len = self.log.frame_bytes(stored.bytes.len());
        let effects = self.apply(&Incoming { header, position, digest, commands: &commands, len })?;
        let values = self.value_limits.find(&commands, stored.bytes.len()).stored(&effects.outcomes);
        self.note_places(self.log.place_of(position), &values);
        self.keep_outcomes(header, effects, batch);
        Ok(())
    }

    /// Applies a frame and publishes it. Callers get their replies afterwards.
    fn apply(&mut self, incoming: &Incoming<'_>) -> Result<Effects, Error> {
        failpoint!(Apply, Err);
        let sources = self.preread.add_to(self.shared.published().sources.clone());
        let before = sources.active.read().changes.len();
        let begun = self.shared.clock.monotonic();
        self.time_kept = begun;
        let effects = self.state.apply(&sources, incoming)?;
        let took = self.shared.clock.monotonic().saturating_sub(begun);
        let turnover = {
            let part = sources.active.read();
            let changes = part.changes.get(before..).unwrap_or_default();
            self.shared.meters.applied(incoming.commands, &effects, changes, took);
            self.shared.sequencer.note_applied(incoming.header, &self.state, changes);
            Turnover::of(changes)
        };
        self.publish(&effects, &turnover);
        Ok(effects)
    }

    /// Gives the batch the outcomes of an applied frame, if that frame is the batch's.
    fn keep_outcomes(&mut self, header: &FrameHeader, effects: Effects, batch: &mut Batch) {
        let ours = (header.member, header.writer, header.number)
            == (self.writer.member, self.writer.id, self.writer.number + 1);
        if ours && !effects.outcomes.is_empty() {
            self.writer.number += 1;
            batch.outcomes = Some(effects.outcomes);
            batch.unread = effects.unread;
        }
    }

    fn publish(&mut self, effects: &Effects, turnover: &Turnover) {
        failpoint!(Publish);
        let log_bytes = self.log.size_bytes();
        let now = self.shared.clock.monotonic();
        self.shared.publish_frame(|head| {
            let compacted = head.compacted;
            head.take_over(&self.state, self.writer.member);
            failpoint!(PublishHalf);
            if head.compacted > compacted {
                self.shared.meters.compacted_at_ms.store(self.state.applied.time_ms, Ordering::Relaxed);
            }
            head.tallies.learn(turnover);
            head.disk.log_bytes = log_bytes;
            self.shared.publish_access(&self.state);
            // In the same step: nobody sees a lease without its keys, or keys of a lease that is gone.
            self.shared.lease_clock.learn(&effects.leases, now);
        });
        if !(self.pass_unwatched)(self.state.applied.revision) {
            self.shared.wake_hub();
        }
        if now >= self.next_look {
            self.next_look = now + LOOK_INTERVAL;
            self.shared.wake_maintenance();
        }
    }
}

/// Runs when the committer exits or panics. Refuses all queued commands, so that no caller is left waiting.
pub(crate) fn leave(shared: &Shared) {
    shared.queue.end(QueueEnd::Orderly);
    shared.queue.drain().into_iter().for_each(|queued| answer(queued, Err(Error::Stopped)));
    shared.stop();
}

/// A frame from the log with its commands.
pub(crate) fn decode(stored: &StoredFrame) -> Result<(Frame, Vec<Command>), Error> {
    let frame = Frame::decode(&stored.bytes)?;
    let commands =
        frame.records.iter().map(|record| Command::decode(record.kind, &record.payload)).collect::<Result<_, _>>()?;
    Ok((frame, commands))
}

/// Why a batch was not committed.
pub(super) enum Refused {
    Full,
    /// The frame has not taken effect on a shared log, and never will. Its commands need a new one.
    Void,
    /// The batch fails and the keyspace does not: its only command is too large, or the keyspace closes meanwhile.
    Alone(Error),
    Final(Error),
}

impl From<Error> for Refused {
    fn from(error: Error) -> Refused {
        Refused::Final(error)
    }
}

/// The commands of one frame and their outcomes.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) commands: Vec<Queued>,
    pub(super) expiries: Vec<Command>,
    pub(super) outcomes: Option<Vec<Outcome>>,
    /// The deferred reads of the outcomes, each with the index of its command, in order.
    pub(super) unread: Vec<(usize, Box<Unread>)>,
}

impl Batch {
    /// Moves the commands out for apply, leaving placeholders.
    pub(super) fn take_commands(&mut self) -> Vec<Command> {
        let mut commands = Vec::with_capacity(self.commands.len() + self.expiries.len());
        for queued in &mut self.commands {
            commands.push(std::mem::replace(&mut queued.command, Command::Compact(0)));
        }
        commands.append(&mut self.expiries);
        commands
    }

    /// Checks that the logged and applied frame took effect. If not, a later process writes as the same member.
    pub(super) fn settled(&self, position: Position) -> Result<(), Refused> {
        if self.outcomes.is_some() {
            return Ok(());
        }
        let reason = "another process writes as this member".to_owned();
        Err(Refused::Final(Error::LogMismatch { position, reason }))
    }

    /// The commands, without the branches that were chosen for this frame.
    fn undecided(self) -> impl Iterator<Item = Queued> {
        self.commands.into_iter().map(|mut queued| {
            if let Command::Txn(_, decided) = queued.command.action_mut() {
                *decided = None;
            }
            queued
        })
    }

    pub(super) fn answer(self) {
        let outcomes = self.outcomes.unwrap_or_default();
        let mut unread = self.unread.into_iter().peekable();
        for (number, (queued, outcome)) in self.commands.into_iter().zip(outcomes).enumerate() {
            let unread = unread.next_if(|(of, _)| *of == number).map(|(_, unread)| unread);
            settle(queued, Settled { outcome, unread });
        }
    }

    pub(super) fn refuse(self, error: &Error) {
        self.commands.into_iter().for_each(|queued| answer(queued, Err(error.clone())));
    }
}

pub(super) fn answer(queued: Queued, outcome: Outcome) {
    settle(queued, Settled { outcome, unread: None });
}

fn settle(queued: Queued, settled: Settled) {
    if let Some(reply) = queued.reply {
        // The caller may have gone. The command takes effect regardless.
        drop(reply.send(settled));
    }
}
