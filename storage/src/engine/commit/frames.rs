//! The path of every write: persist, apply, publish, reply.
//!
//! A *command* is a request that changes the store, such as a put or a compaction. A *frame* is a batch of commands
//! that share one write to the write-ahead log (WAL) and one fsync: group commit. A frame's *position* is its number in
//! the WAL. One thread, the *committer*, has its *planner* fill each frame from a queue. The frame takes four steps:
//!
//! 1. **Persist**: append the frame to the WAL, and fsync it.
//! 2. **Apply**: add its new versions to the active memtable.
//! 3. **Publish**: make the new revision visible to reads and watches.
//! 4. **Reply**: send each caller its outcome.
//!
//! | a crash | leaves |
//! |---|---|
//! | during 1 | the whole frame, nothing, or a torn frame that the next start cuts off; no caller has a reply |
//! | between 1 and 2 | a frame that the next start replays |
//! | between 2 and 3 | the same: the memtable is lost, but no reader has seen the frame |
//! | between 3 and 4 | the same: the replay restores what readers have seen; callers do not know the outcome |
//! | after 4, before a flush | the same: the replay restores the acknowledged write, with the same revision |
//!
//! The *database file* (redb, where etcd has bbolt) is not written on this path. It receives the changes with a later
//! *flush*, and until then the WAL is their only durable copy. A flush commits its last position together with its
//! rows, and the WAL is then trimmed. The next start *replays* the frames after that position: it applies them again,
//! which gives the same revisions (`keyspace/lifecycle/replay.rs`). `wal/mod.rs` covers a corrupt WAL.
//!
//! On a member of a cluster, Raft does step 1: a frame is persisted once a quorum has it. Steps 2 and 3 then run on
//! every member, and step 4 on the one that proposed the frame.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::commit::Committer;
use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::commit::value_spans::FrameValues;
use crate::engine::queue::Queued;
use crate::engine::shared::Shared;
use crate::engine::space;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::types::Revision;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deferred_reads::Settled;
use crate::mvcc::apply::{Effects, Incoming};
use crate::mvcc::read::range_count::Turnover;
use crate::wal::frame::{Frame, FrameBuffer, RECORD_HEAD_LEN};
use crate::wal::{FramePlace, StoredFrame};

/// The placeholder for a command that a single node has moved out of its frame for `apply`. It is never logged or
/// applied.
const TAKEN: Command = Command::Compact(0);

impl Committer {
    /// Commits a frame that the planner has filled. A single node runs all four steps before this returns. A member
    /// only prepares the proposal to Raft.
    ///
    /// A logged frame cannot be refused or changed, so whatever depends on this machine is settled here.
    pub(super) fn commit(&mut self, mut frame: OwnFrame) -> Result<(), Error> {
        // A command that reads a corrupt row would stop the store, and so would every replay of it.
        self.refuse_corrupt(&mut frame)?;
        if frame.is_empty() {
            return Ok(());
        }

        // kube-apiserver puts a key before it compacts. That put must pass NOSPACE, or a full store would stay full.
        frame.commands = space::lift_alarms(&self.state, frame.commands)?;

        // Step 2 reads no clock, so the frame carries its time.
        let time_ms = self.date(&mut frame)?;
        self.encode_and_log(frame, time_ms)
    }

    /// Encodes the frame. A single node then runs steps 1 to 4 inside `append`. A member only queues a proposal.
    pub(super) fn encode_and_log(&mut self, mut frame: OwnFrame, time_ms: u64) -> Result<(), Error> {
        frame.times.decided = self.shared.clock.monotonic();
        self.at_rest = false;

        // The expiries of leases follow the commands, so that a renewal in the same frame wins.
        let header = self.planner.in_flight.next_header(&self.state.applied, time_ms);
        let expiries: Vec<Command> =
            frame.expiries.iter().map(|due| Command::LeaseExpire(due.id, due.renewed_at)).collect();
        let len = frame.commands.iter().map(|queued| queued.bytes + RECORD_HEAD_LEN).sum();
        let mut buffer = FrameBuffer::with_capacity(&header, len);
        let commands = frame.commands.iter().map(|queued| &queued.command);
        let values = self.value_limits.fill(&mut buffer, commands.chain(&expiries));

        if self.shared.sequencer.is_shared() {
            // Raft persists a member's frame. Once it is committed, it comes back through `apply_stored`.
            self.planner.in_flight.add_proposal(frame, buffer);
            return Ok(());
        }

        // A single node never needs the commands again, so `apply` gets them without a copy.
        let taken = frame.commands.iter_mut().map(|queued| std::mem::replace(&mut queued.command, TAKEN));
        let commands: Vec<Command> = taken.chain(expiries).collect();
        self.planner.in_flight.add(frame);
        self.append(&header, &mut buffer, &commands, values)
    }

    /// Steps 2 to 4 for a persisted frame. Only a frame of this process has callers to reply to.
    ///
    /// `values` and `location` say where its large values lie in the WAL, so that a flush need not copy them.
    pub(super) fn take_effect(
        &mut self,
        incoming: &Incoming<'_>,
        values: FrameValues,
        location: Option<FramePlace>,
    ) -> Result<(), Error> {
        // Persisted. After a crash from here on, the next start replays the frame from the WAL.
        debug_assert!(incoming.position < self.wal.end(), "a frame is in the log before it is applied");
        let logged = self.shared.clock.monotonic();
        let (effects, turnover) = self.apply(incoming, logged)?;
        let values = values.stored(&effects.outcomes);

        // Applied, but above the published revision. A crash here loses only memory that no reader has seen.
        assert_eq!(self.state.applied.position, incoming.position, "a frame is applied before it is published");
        self.publish(&effects, &turnover);

        // Published. After a crash here the callers have no reply, and the replay restores what readers have seen.
        if let Some(mut frame) = self.planner.on_applied(incoming.header, !effects.outcomes.is_empty(), logged) {
            assert_eq!(self.shared.published().position, incoming.position, "a frame is published before its replies");
            frame.times.logged = logged;
            self.reply(frame, effects);
        }

        self.record_locations(location, &values);
        Ok(())
    }

    /// Step 2: applies the frame's commands (`mvcc/apply/`). Also returns the keys that they have created and deleted,
    /// which keep the cached key counts of ranges right.
    fn apply(&mut self, incoming: &Incoming<'_>, begun: Duration) -> Result<(Effects, Turnover), Error> {
        failpoint!(Apply, Err);
        let mut sources = self.shared.published().sources.clone();
        if let Some(frame) = self.planner.in_flight.frames().next() {
            // `refuse_corrupt` has looked the frame's keys up already.
            sources = frame.preread.add_to(sources);
        }

        let before = sources.active.read().changes.len();
        let effects = self.state.apply(&sources, incoming)?;
        let took = self.shared.clock.monotonic().saturating_sub(begun);

        let memtable = sources.active.read();
        let changes = memtable.changes.get(before..).unwrap_or_default();
        self.shared.meters.applied(incoming.commands, &effects, changes, took);
        self.shared.sequencer.on_applied(incoming.header, &self.state, changes);
        Ok((effects, Turnover::of(changes)))
    }

    /// Step 3: publishes the new state under one lock, and then delivers its watch events.
    ///
    /// A read takes its revision under the same lock. So it sees all of the frame or none of it. `head` is the
    /// published state, from which reads take their views.
    fn publish(&mut self, effects: &Effects, turnover: &Turnover) {
        failpoint!(Publish);
        let log_bytes = self.wal.size_bytes();
        let now = self.shared.clock.monotonic();
        self.shared.wall_clock.follow(self.state.time());

        self.shared.publish_frame(|head| {
            let compacted = head.compacted;
            debug_assert!(head.revision <= self.state.applied.revision, "a published revision is never taken back");
            head.set_applied(&self.state, self.shared.volume.member);
            failpoint!(PublishHalf);

            if head.compacted > compacted {
                self.shared.meters.compacted_at_ms.store(self.state.applied.time_ms, Ordering::Relaxed);
            }
            if effects.clock.is_some() {
                lock(&self.shared.reports.clock_correction).clone_from(&effects.clock);
            }
            head.range_counts.learn(turnover);
            head.disk.record_wal_size(log_bytes);
            self.shared.publish_access(&self.state);
            // Under the same lock, so that nobody sees a lease without its keys, or the keys of a lease that is gone.
            self.shared.lease_clock.learn(&effects.leases, now, self.shared.sequencer.lease_grace());
        });

        // Waking the thread that serves the watches costs more than delivering a few events here.
        if !(self.deliver_if_small)(&self.shared, self.state.applied.revision) {
            self.shared.wake_hub();
        }
        if self.space_checks.is_due(&self.shared, now) {
            self.shared.wake_maintenance();
        }
    }

    /// Step 4: sends each caller its outcome, with the reads that the caller still has to perform.
    ///
    /// It follows step 3, so a read that begins after a reply sees that write.
    fn reply(&self, mut frame: OwnFrame, effects: Effects) {
        failpoint!(Answer);
        debug_assert!(frame.commands.len() <= effects.outcomes.len(), "every caller gets an outcome");
        space::cover_large_frame(&self.shared);
        frame.times.applied = self.shared.clock.monotonic();
        let calls = frame.commands.iter().filter_map(|queued| Some(queued.called.as_ref()?.at));
        self.shared.reports.slow_writes.record(frame.times, calls);

        let mut deferred = effects.deferred.into_iter().peekable();
        for (number, (queued, outcome)) in frame.commands.into_iter().zip(effects.outcomes).enumerate() {
            let deferred = deferred.next_if(|(of, _)| *of == number).map(|(_, deferred)| deferred);
            queued.settle(Settled { outcome, deferred });
        }
    }

    /// Steps 2 to 4 for a frame that Raft has committed. Any member may have written it.
    pub(super) fn apply_stored(&mut self, stored: &StoredFrame) -> Result<(), Error> {
        let (frame, commands) = decode(stored)?;
        self.await_watches_before_compaction(&commands);

        // The digest is a hash over all frames so far. It shows whether the frame's writer had the same state.
        let incoming = Incoming {
            header: &frame.header,
            position: stored.position,
            digest: self.state.applied.digest.chain(&stored.bytes),
            commands: &commands,
            len: self.wal.frame_bytes(stored.bytes.len()),
        };
        let location = self.value_limits.lasting(self.wal.place_of(stored.position));
        let values = match location {
            Some(_) => self.value_limits.find(&commands, stored.bytes.len()),
            None => FrameValues::default(),
        };
        self.take_effect(&incoming, values, location)
    }

    /// Before a compaction is applied, lets this process's watches receive the events that it would take from them.
    /// The frame's writer has waited only for its own watches.
    fn await_watches_before_compaction(&self, commands: &[Command]) {
        for command in commands {
            if let Command::Compact(upto) | Command::Forget(_, upto) = command.action() {
                (self.await_delivery)(Revision(*upto).min(self.state.applied.revision));
            }
        }
    }
}

/// Refuses a command before it is logged.
pub(super) fn refuse(shared: &Shared, queued: Queued, error: Error) {
    shared.meters.failed.add(1);
    if error == Error::NoSpace && queued.command.needs_space() {
        shared.refusals.fetch_add(1, Ordering::SeqCst);
    }
    queued.answer(Err(error));
}

/// Decodes a stored frame and its commands.
pub(crate) fn decode(stored: &StoredFrame) -> Result<(Frame, Vec<Command>), Error> {
    let frame = Frame::decode(&stored.bytes)?;
    let commands =
        frame.records.iter().map(|record| Command::decode(record.kind, &record.payload)).collect::<Result<_, _>>()?;
    Ok((frame, commands))
}
