//! The planner groups commands into frames, and chooses each action of the committer.
//!
//! In the common case it takes all queued commands, puts them into one frame in their order, and returns
//! `Action::Commit`. It owns each command from the queue to its reply. It writes to no file and never sleeps. It reads
//! the database file, but only through `Store`.
//!
//! A *round* begins whenever the committer takes commands from the queue, even if there are none. The round admits the
//! new and the parked commands, and ends when all admitted commands are in frames. Parked commands and frames in flight
//! outlast it.
//!
//! ```text
//! stage            the commands are in      the actions that the stage may need
//!
//!                  the queue
//! 1 take               │
//!                  round.arrived
//! 2 admit              ├<──> parking        Trim, once, before a command is parked
//!                    ready <────────┐
//! 3 plan_frames        │            │       Wait for space for deletions, for a slot, then for memory
//!                  a frame draft ───┤       Commit; stage 3 repeats until `ready` is empty
//!                      │            │
//!                  in flight ───────┘       Propose, on a member
//! 4 end_round          │                    Wait for the next round, or Stop
//!                  their replies
//! ```
//!
//! Commands return to `ready` if their draft's deletions lack space, or if their frame is *void*: it can no longer take
//! effect. Stage 3 also adds the store's own work: lease expiries that are due, one stage of a large expiry, and a
//! frame that only records the time.
//!
//! Four things have priority over the round: an abrupt stop, a flush, a committed frame of a shared log, and a
//! proposal. `Planner::choose` has that order. `invariants.rs` has the rules that debug builds check after each choice.
//!
//! # When space is short
//!
//! A put that does not fit is *parked* (`parking.rs`), as long as a remedy of `compaction::space` may still free space.
//! Other commands pass it, unless they concern the same key or lease.
//!
//! A deletion is small in the WAL, but takes memory for each key. So the planner counts the keys of ranges and leases,
//! and postpones or refuses what exceeds the limits of `commit/deletions.rs`.
//!
//! # On a member
//!
//! Each frame *in flight* (`in_flight.rs`) takes a *slot*: there are up to eight on a slow disk. A write must not take
//! effect long after its caller has given up. So the planner drops such a command. If the command is in flight already,
//! the planner proposes a *fence*, behind which `apply` skips every copy of its frame.

mod conditions;
mod deletion_wait;
mod footprint;
mod frame_draft;
mod in_flight;
mod invariants;
mod parking;
mod staged_expiry;
mod store;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::commit::planner::deletion_wait::DeletionWait;
use crate::engine::commit::planner::frame_draft::FrameDraft;
use crate::engine::commit::planner::in_flight::InFlight;
use crate::engine::commit::planner::parking::Parking;
use crate::engine::commit::planner::staged_expiry::StagedExpiries;
use crate::engine::lease_clock::{Due, EXPIRIES_PER_FRAME};
use crate::engine::queue::{QueueEnd, QueueLimits, Queued};
use crate::engine::sequencer::LATE;
use crate::model::error::Error;
use crate::model::types::{Position, WalId};
use crate::mvcc::apply::command::Command;
use crate::wal::frame::FrameHeader;

pub(crate) use in_flight::{Proposal, Writer};
pub(crate) use store::{
    DeletionBudget, FrameOrigin, Memory, PeerState, SpaceRequest, Stage, Store, StoreState, WayToLeader,
};

/// The delay before a retry: of expiries that could not be logged, of a requested flush, or of a frame that lacked
/// space.
const RETRY: Duration = Duration::from_millis(100);
/// How often the planner checks whether the callers of the frames in flight have given up.
const CALLER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a wait for a flush is counted.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// How long an orderly stop waits for a frame in flight.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest interval between two frames that only record the time.
const TIME_TICK_MIN: Duration = Duration::from_secs(1);

/// What the committer does next.
#[derive(Debug)]
pub(crate) enum Action {
    /// Encode this frame, and put it in flight, unless it is empty.
    Commit(OwnFrame),
    Propose(Proposal),
    /// Apply the next committed frame of a shared log.
    Follow,
    /// Freeze the active memtable.
    Flush,
    /// Let the WAL release its spare files.
    Rest,
    /// Trim the WAL as far as possible.
    Trim,
    Wait(Wait),
    Stop(QueueEnd),
}

/// A sleep of the committer. Any event of the queue ends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) awaited: Awaited,
    pub(crate) timeout: Option<Duration>,
}

/// The reason for a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// The next round. Only this wait takes commands from the queue.
    Commands,
    /// A free slot among the frames in flight.
    InFlight,
    /// The delay of one frame while memory is nearly full.
    Slowdown,
    /// Memory is full.
    Flush {
        is_first: bool,
    },
    DeletionSpace(FrameOrigin),
}

/// The work of the current round.
#[derive(Debug, Default)]
struct Round {
    /// When its commands left the queue, on the monotonic clock.
    dequeued: Duration,
    /// The commands from the queue, until they are admitted.
    arrived: Option<Vec<Queued>>,
    is_wal_trimmed: bool,
    /// The next frame takes the expiries that are due.
    takes_expiries: bool,
    /// This expiry gets a frame for its next stage, after the others.
    pending_stage: Option<Due>,
    /// The round may still add a frame that only records the time.
    may_log_time: bool,
    /// When a slot was first free for the next frame.
    frame_begun: Option<Duration>,
    top_up: TopUp,
}

/// The state of a round's *top-up*. If the round's first frame has to wait for all frames in flight, it also takes the
/// commands that arrive meanwhile. Otherwise those would wait for one more round trip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TopUp {
    #[default]
    Possible,
    Pending,
    Taking,
    Over,
}

/// The committer's state between two actions.
#[derive(Debug)]
pub(crate) struct Planner {
    batch_bytes: usize,
    round: Round,
    parking: Parking,
    /// The admitted commands that are in no frame yet, in order.
    ready: VecDeque<Queued>,
    pub(crate) in_flight: InFlight,
    staged: StagedExpiries,
    own_deletions: Option<DeletionWait>,
    peer_deletions: Option<DeletionWait>,
    /// The last wait for memory of the next frame, if it has waited.
    memory_wait: Option<Awaited>,
    /// A requested flush: the database file must reach this position, even if the active memtable is small.
    flush_asked: Option<Position>,
    /// The last attempt to log an expiry has failed, so the next attempt waits for `RETRY`.
    expiry_failed: bool,
    lacks_space: bool,
    time_logged: Duration,
}

impl Planner {
    pub(crate) fn new(wal: WalId, writer: Writer, queue: QueueLimits, batch_bytes: usize, now: Duration) -> Planner {
        Planner {
            batch_bytes,
            round: Round { dequeued: now, may_log_time: true, ..Round::default() },
            parking: Parking::new(queue),
            ready: VecDeque::new(),
            in_flight: InFlight::new(wal, writer),
            staged: StagedExpiries::default(),
            own_deletions: None,
            peer_deletions: None,
            memory_wait: None,
            flush_asked: None,
            expiry_failed: false,
            lacks_space: false,
            time_logged: now,
        }
    }

    /// Chooses the next action. Errors: those of the store, which end the keyspace.
    pub(crate) fn next(&mut self, store: &impl Store) -> Result<Action, Error> {
        let state = store.status();
        let mut action = self.choose(store, &state)?;

        if let Action::Wait(wait) = &mut action {
            if !self.in_flight.is_empty() {
                wait.shorten(CALLER_CHECK_INTERVAL);
            }
            if self.lacks_space || self.flush_asked.is_some() {
                wait.shorten(RETRY);
            }
        }

        if cfg!(debug_assertions) {
            self.check_invariants(&action, &state);
        }
        Ok(action)
    }

    /// Returns the first action that is due. The order of the checks is their priority.
    fn choose(&mut self, store: &impl Store, state: &StoreState) -> Result<Action, Error> {
        if state.end == Some(QueueEnd::Abrupt) {
            return Ok(Action::Stop(QueueEnd::Abrupt));
        }
        if let Some(action) = self.plan_flush(store.applied().applied.position, state) {
            return Ok(action);
        }

        if let Some(peers) = state.peers
            && let Some(action) = self.plan_replication(store, state, peers)?
        {
            return Ok(action);
        }

        if let Some(action) = self.admit(store, state)? {
            return Ok(action);
        }
        if let Some(action) = self.plan_frames(store, state)? {
            return Ok(action);
        }
        Ok(self.end_round(state))
    }

    /// Begins a round, or tops one up. Call this after each wait for commands.
    pub(crate) fn take(&mut self, commands: Vec<Queued>, now: Duration) {
        if self.round.top_up == TopUp::Taking {
            self.round.top_up = TopUp::Over;
            self.round.arrived = Some(commands);
            return;
        }

        assert!(self.ready.is_empty() && self.round.arrived.is_none(), "a round ends before the next begins");
        let arrived = Some(commands);
        self.round = Round { dequeued: now, arrived, takes_expiries: true, may_log_time: true, ..Round::default() };
    }

    /// Accepts lease renewals while deletions wait for space. Renewals need no admission.
    pub(crate) fn take_renewals(&mut self, renewals: Vec<Queued>) {
        self.ready.extend(renewals);
    }

    /// Requests a flush up to a position. Of two pending requests, the higher one counts.
    pub(crate) fn ask_for_flush(&mut self, upto: Option<Position>) {
        self.flush_asked = self.flush_asked.max(upto);
    }

    /// Call this after `apply` has handled a frame of any writer. Returns the frame if it is one of this process and
    /// has taken effect: its callers then get their replies.
    pub(crate) fn on_applied(&mut self, header: &FrameHeader, has_effect: bool, now: Duration) -> Option<OwnFrame> {
        let frame = self.in_flight.on_applied(header, has_effect, now)?;
        self.expiry_failed = false;
        self.time_logged = now;
        Some(frame)
    }

    /// Call this after a single node's WAL has refused the frame in flight. Returns that frame.
    pub(crate) fn on_refused(&mut self) -> OwnFrame {
        self.expiry_failed = true;
        self.round.takes_expiries = false;
        self.round.may_log_time = false;
        self.in_flight.take_refused()
    }

    /// True if the commands of this round, and those behind them in the queue, may have waited too long.
    pub(crate) fn is_late(&self, now: Duration) -> bool {
        now >= self.round.dequeued + LATE || self.in_flight.is_late(now)
    }

    /// True while a committed frame waits, because memory and disk are full.
    pub(crate) fn lacks_space(&self) -> bool {
        self.lacks_space
    }

    /// When the last frame was applied, or the keyspace opened, on the monotonic clock.
    pub(crate) fn time_logged(&self) -> Duration {
        self.time_logged
    }

    /// A member first applies the frames that Raft has committed, and then proposes its own.
    fn plan_replication(
        &mut self,
        store: &impl Store,
        state: &StoreState,
        peers: PeerState,
    ) -> Result<Option<Action>, Error> {
        if let Some(action) = self.plan_following(store, state, peers)? {
            return Ok(Some(action));
        }

        self.recover_void_frames(store);
        if state.end.is_some() && self.in_flight.frames().any(|own| state.now >= own.times.decided + STOP_TIMEOUT) {
            // The overdue frame may still be committed, so no other frame can take its number.
            return Ok(Some(Action::Stop(QueueEnd::Abrupt)));
        }
        Ok(self.in_flight.next_proposal(&store.applied().applied, peers.way, state.now).map(Action::Propose))
    }

    /// Starts a flush if the active memtable is full or a flush was requested. A running flush must end first, and may
    /// fulfil the request.
    fn plan_flush(&mut self, applied: Position, state: &StoreState) -> Option<Action> {
        if state.frozen.is_some() {
            return None;
        }

        let asked = self.flush_asked.take();
        let is_due = state.memory == Memory::FlushIsDue && applied > state.flushed;
        if is_due || asked.is_some_and(|upto| upto > state.flushed) {
            return Some(Action::Flush);
        }
        if asked.is_some() && applied == state.flushed {
            return Some(Action::Rest);
        }
        None
    }

    /// Applies the next committed frame once there is memory for it. A committed frame cannot be refused, so a member
    /// without space lags behind.
    fn plan_following(
        &mut self,
        store: &impl Store,
        state: &StoreState,
        peers: PeerState,
    ) -> Result<Option<Action>, Error> {
        // While its own deletions wait for memory, the member applies no frames of others, which would fill that
        // memory.
        if !peers.has_committed_frame || (self.own_deletions.is_some() && self.in_flight.is_empty()) {
            return Ok(None);
        }

        self.lacks_space = state.memory == Memory::Stuck;
        if self.lacks_space {
            return Ok(None);
        }
        if let Some(wait) = self.await_memory(state) {
            return Ok(Some(wait));
        }

        if self.peer_deletions.is_none() && !store.committed_frame_fits()? {
            self.peer_deletions = Some(DeletionWait::new(usize::MAX, FrameOrigin::Peer));
        }
        if let Some(wait) = &mut self.peer_deletions {
            if let Some(action) = wait.next(store, state) {
                return Ok(Some(action));
            }
            self.lacks_space = !store.has_space_for_deletions(usize::MAX, FrameOrigin::Peer);
            if self.lacks_space {
                return Ok(None);
            }
        }

        self.peer_deletions = None;
        self.memory_wait = None;
        Ok(Some(Action::Follow))
    }

    /// Slows a frame down near the limit of the memtables, and stops it at the limit.
    fn await_memory(&mut self, state: &StoreState) -> Option<Action> {
        let (awaited, timeout) = match (state.memory, self.memory_wait) {
            (Memory::NearlyFull(delay), None) => (Awaited::Slowdown, delay),
            (Memory::Full, Some(Awaited::Flush { .. })) => (Awaited::Flush { is_first: false }, FLUSH_INTERVAL),
            (Memory::Full, _) => (Awaited::Flush { is_first: true }, FLUSH_INTERVAL),
            _ => return None,
        };
        self.memory_wait = Some(awaited);
        Some(Action::Wait(Wait { awaited, timeout: Some(timeout) }))
    }

    /// Returns the clients' commands of void frames to `ready`, in their order. The store's own commands are dropped,
    /// because the store issues them again.
    fn recover_void_frames(&mut self, store: &impl Store) {
        for mut frame in self.in_flight.take_void(store.applied()).into_iter().rev() {
            self.round.dequeued = frame.dequeued;
            store.lease_clock().put_back(&frame.expiries, &Error::OutcomeUnknown);
            frame.commands.retain(|queued| queued.called.is_some());
            frame.give_back(&mut self.ready);
        }
    }

    /// Stage 2: moves the round's commands to `ready`, and parks or refuses those that lack space.
    fn admit(&mut self, store: &impl Store, state: &StoreState) -> Result<Option<Action>, Error> {
        let Some(arrived) = self.round.arrived.take() else { return Ok(None) };
        let unapplied = || self.in_flight.commands().chain(&self.ready);
        let ahead = unapplied().map(|queued| parking::needed_bytes(store, queued)).sum();

        if self.parking.lets_all_pass(store, &arrived, ahead) {
            self.ready.extend(arrived);
        } else if self.round.is_wal_trimmed {
            let admitted = self.parking.admit(store, state, arrived, unapplied(), ahead)?;
            self.ready.extend(admitted);
        } else {
            // Trim first: the WAL's unneeded segments count against the space for data.
            self.round.is_wal_trimmed = true;
            self.round.arrived = Some(arrived);
            return Ok(Some(Action::Trim));
        }
        Ok(None)
    }

    /// Stage 3: returns the round's next frame, or the wait that must precede it. `None` if the round has no work left.
    fn plan_frames(&mut self, store: &impl Store, state: &StoreState) -> Result<Option<Action>, Error> {
        loop {
            let mut intake = Intake::All;
            match self.own_deletions.as_mut().and_then(|wait| wait.next(store, state)) {
                None => self.own_deletions = None,
                Some(Action::Wait(_)) if self.ready.iter().any(Queued::is_renewal) => {
                    self.ready.make_contiguous().sort_by_key(|queued| !queued.is_renewal());
                    intake = Intake::Renewals;
                }
                action => return Ok(action),
            }

            let has_expiries = intake == Intake::All && self.round.takes_expiries && state.is_expiry_due();
            let has_stage = self.round.pending_stage.is_some();
            if !has_expiries && !has_stage && self.ready.is_empty() && !self.add_time_tick(state)? {
                return Ok(None);
            }

            if let Some(wait) = self.await_slot(state, has_expiries || has_stage) {
                return Ok(Some(wait));
            }
            self.round.frame_begun.get_or_insert(state.now);
            if let Some(wait) = self.await_memory(state) {
                return Ok(Some(wait));
            }

            if !has_expiries && self.ready.is_empty() {
                self.add_stage(store, state)?;
            }
            let mut due = Vec::new();
            if has_expiries {
                due = store.lease_clock().due(state.now, small!(EXPIRIES_PER_FRAME, 1));
            }
            self.drop_unfit(store, state, &mut due);
            if let Some(frame) = self.draft_frame(store, state, due, intake)? {
                return Ok(Some(Action::Commit(frame)));
            }
        }
    }

    /// Waits until a slot is free for the next frame, and then tops the round up if it had to wait.
    fn await_slot(&mut self, state: &StoreState, has_expiries: bool) -> Option<Action> {
        if let Some(wait) = self.await_in_flight(state, has_expiries) {
            if self.round.top_up == TopUp::Possible {
                self.round.top_up = TopUp::Pending;
            }
            return Some(wait);
        }

        if self.round.top_up == TopUp::Pending && self.in_flight.is_empty() && state.has_queued {
            self.round.top_up = TopUp::Taking;
            return Some(Action::Wait(Wait { awaited: Awaited::Commands, timeout: Some(Duration::ZERO) }));
        }
        self.round.top_up = TopUp::Over;
        None
    }

    /// The wait for a free slot, if the next frame needs one. A frame with expiries waits until none is in flight,
    /// because expiries are planned from the effects of all earlier frames.
    fn await_in_flight(&self, state: &StoreState, has_expiries: bool) -> Option<Action> {
        if self.in_flight.is_empty() {
            return None;
        }

        let may_overlap = !has_expiries && state.peers.is_some();
        let timeout = if may_overlap { self.in_flight.delay_for(&self.ready, state.now) } else { None };
        if timeout == Some(Duration::ZERO) {
            return None;
        }
        Some(Action::Wait(Wait { awaited: Awaited::InFlight, timeout }))
    }

    /// Adds the command for the next stage of an expiry that is too large for one frame.
    fn add_stage(&mut self, store: &impl Store, state: &StoreState) -> Result<(), Error> {
        let Some(expiry) = self.round.pending_stage.take() else { return Ok(()) };
        match self.staged.next_command(store, state, expiry)? {
            Some(command) => self.ready.push_back(command),
            None => self.expiry_failed = true,
        }
        Ok(())
    }

    /// Adds a command that only records the time, and returns true if it did. A single node needs one if it has leases
    /// and has logged nothing lately, or if its WAL must be repaired.
    fn add_time_tick(&mut self, state: &StoreState) -> Result<bool, Error> {
        let is_due = state.is_wal_suspect || self.next_time_tick(state).is_some_and(|at| state.now >= at);
        if !is_due || !std::mem::take(&mut self.round.may_log_time) {
            return Ok(false);
        }

        self.time_logged = state.now;
        self.ready.push_back(Queued::unanswered(Command::TimeTick)?);
        Ok(true)
    }

    /// When a single node with leases must log the time next.
    ///
    /// A restart takes the last frame's time for the end of the previous process. With this interval, a crash extends a
    /// lease by at most 12.5 % of the time to the next expiry, or by one second.
    fn next_time_tick(&self, state: &StoreState) -> Option<Duration> {
        if state.peers.is_some() {
            return None;
        }
        Some(self.time_logged + (state.next_expiry?.saturating_sub(self.time_logged) / 8).max(TIME_TICK_MIN))
    }

    /// Removes the commands whose callers have given up. If memory is full and no flush can free it, also refuses all
    /// work that needs memory.
    fn drop_unfit(&mut self, store: &impl Store, state: &StoreState, due: &mut Vec<Due>) {
        if state.peers.is_some() && self.is_late(state.now) {
            self.ready.retain(|queued| !queued.is_abandoned());
        }
        self.refuse_ready(store, &Error::OutcomeUnknown, |queued| queued.is_withdrawn(state.now));

        if state.memory == Memory::Stuck {
            self.retry_expiries_later(store, &std::mem::take(due));
            self.refuse_ready(store, &Error::NoSpace, |queued| !queued.command.needs_no_memory());
        }
    }

    fn refuse_ready(&mut self, store: &impl Store, error: &Error, is_refused: impl Fn(&Queued) -> bool) {
        if self.ready.iter().any(&is_refused) {
            let (refused, kept): (VecDeque<_>, _) = self.ready.drain(..).partition(is_refused);
            self.ready = kept;
            refused.into_iter().for_each(|queued| store.refuse(queued, error.clone()));
        }
    }

    fn retry_expiries_later(&mut self, store: &impl Store, due: &[Due]) {
        self.expiry_failed |= !due.is_empty();
        store.lease_clock().put_back(due, &Error::NoSpace);
    }

    /// Fills a frame from `due` and `ready`. It may stay empty. `None` if its deletions must wait.
    fn draft_frame(
        &mut self,
        store: &impl Store,
        state: &StoreState,
        due: Vec<Due>,
        intake: Intake,
    ) -> Result<Option<OwnFrame>, Error> {
        let count = match intake {
            Intake::Renewals => self.ready.iter().take_while(|queued| queued.is_renewal()).count(),
            Intake::All => self.ready.len(),
        };
        let commands = || self.ready.iter().take(count).map(|queued| &queued.command);
        let deletes_many = !due.is_empty() || commands().any(Command::deletes_many);
        let budget = if deletes_many { store.deletion_budget(&mut commands()) } else { DeletionBudget::Ample };

        let mut draft = FrameDraft::new(self.batch_bytes, budget);
        self.staged.retain_current(store.applied());
        let next_stage = draft.add_expiries(store, due, &mut self.staged, state.now)?;
        self.round.pending_stage = self.round.pending_stage.or(next_stage);
        let ready_before = self.ready.len();
        let added = draft.add_commands(store, &mut self.ready, count);

        let mut frame = draft.frame;
        if let Err(error) = added {
            // No command of the draft was logged. Back in `ready`, they are answered with `Stopped`, not with an
            // unknown outcome.
            frame.give_back(&mut self.ready);
            return Err(error);
        }
        if draft.deletion_bytes > 0 && !store.has_space_for_deletions(draft.deletion_bytes, FrameOrigin::Own) {
            self.put_off_deletions(store, state, frame, draft.deletion_bytes);
            return Ok(None);
        }

        // If the expiries left no capacity for a command, the next frame takes none, so that commands cannot starve.
        if intake == Intake::All {
            let has_made_progress = self.ready.len() < ready_before;
            let needs_another_frame = !self.ready.is_empty();
            self.round.takes_expiries = has_made_progress && needs_another_frame;
        }
        self.memory_wait = None;
        frame.times.taken = self.round.frame_begun.take().unwrap_or(state.now);
        frame.times.admitted = state.now;
        frame.dequeued = self.round.dequeued;
        Ok(Some(frame))
    }

    /// Dissolves a draft whose deletions lack space. They wait for a flush, or are refused if the flush lacks space
    /// too.
    fn put_off_deletions(&mut self, store: &impl Store, state: &StoreState, mut frame: OwnFrame, bytes: usize) {
        if state.is_flush_stuck() {
            self.retry_expiries_later(store, &frame.expiries);
            self.round.takes_expiries = false;
            let refused = frame.commands.extract_if(.., |queued| queued.command.deletes_many());
            refused.for_each(|queued| store.refuse(queued, Error::NoSpace));
        } else {
            frame.expiries.iter().for_each(|expiry| store.lease_clock().postpone(*expiry));
            self.own_deletions = Some(DeletionWait::new(bytes, FrameOrigin::Own));
        }
        frame.give_back(&mut self.ready);
    }

    /// Stage 4: waits for the next round, or stops.
    fn end_round(&self, state: &StoreState) -> Action {
        let is_drained = !state.has_queued && self.parking.is_empty();
        if state.end.is_some() && is_drained && self.in_flight.is_empty() {
            return Action::Stop(QueueEnd::Orderly);
        }
        // Commands stay in the queue until a slot is free, so that the next frame takes them all.
        if let Some(wait) = self.await_in_flight(state, false) {
            return wait;
        }

        let mut wait = Wait { awaited: Awaited::Commands, timeout: None };
        if let Some(deadline) = state.next_expiry.into_iter().chain(self.next_time_tick(state)).min() {
            // Add a millisecond, because a wait that ends early would spin. During a mass expiry the pause also lets
            // clients in: without it, puts take 50 % longer and the leases expire only 0.1 s sooner.
            let timeout = deadline.saturating_sub(state.now) + Duration::from_millis(1);
            wait.shorten(if self.expiry_failed { timeout.max(RETRY) } else { timeout });
        }
        if state.end.is_some() && !is_drained {
            wait.shorten(Duration::ZERO);
        }
        Action::Wait(wait)
    }
}

/// The work that a frame may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Intake {
    All,
    /// Only lease renewals, which pass the deletions that wait for space.
    Renewals,
}

impl Wait {
    fn shorten(&mut self, timeout_max: Duration) {
        self.timeout = Some(self.timeout.map_or(timeout_max, |timeout| timeout.min(timeout_max)));
    }
}

/// Answers all commands that are in no frame with `Stopped`. The callers of a frame in flight get no reply, because its
/// outcome is unknown.
impl Drop for Planner {
    fn drop(&mut self) {
        let arrived = self.round.arrived.take().unwrap_or_default();
        for queued in self.parking.drain().chain(self.ready.drain(..)).chain(arrived) {
            queued.answer(Err(Error::Stopped));
        }
    }
}
