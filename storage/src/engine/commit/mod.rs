//! The committer: the one thread that writes the WAL and changes the state.
//!
//! It takes the queued commands, and writes them to the WAL as one *frame* with one fsync (group commit). Then it
//! applies the frame, publishes its revision and replies. `frames.rs` has that path, and says what a crash leaves.
//!
//! `planner/` chooses each action, and `Committer::serve` executes it. `store_view.rs` answers the planner's questions,
//! and reads the database file for them.
//!
//! # Flushes
//!
//! Each of the two memtables may take half of the memory for changes. When the active one is full, the committer
//! freezes it, and the maintenance thread flushes it. A member freezes up to 25 % earlier, depending on its id, so that
//! members flush at different moments. The committer trims the WAL behind each flush.
//!
//! During a flush, writes slow down once the new active memtable is 75 % full, and wait when it is full
//! (`backpressure.rs`). On a member, each committed frame cuts that slowdown short.
//!
//! # A single node and a member
//!
//! A single node appends to its own WAL (`local_wal.rs`). On a member, Raft's log replaces the WAL, so a value is
//! logged once. Each member proposes its own frames, and applies the frames of all members in Raft's order
//! (`shared_log.rs`).
//!
//! # Where it blocks
//!
//! It waits for work in one place, `Committer::wait`. Apart from its disk I/O, it also blocks:
//!
//! - for the hub, before it applies a compaction that it has read from the WAL (`frames.rs`);
//! - for a flush, at an orderly stop and before it replaces a WAL that has lost frames (`backpressure.rs`);
//! - before it retries an append to a full WAL, and before the WAL is repaired (`local_wal.rs`).
//!
//! One thread is enough: with 1000 clients a put takes 5.7 µs here and 25 µs in the whole server. A second thread for
//! apply would cost a lone client one more wake-up per put.

mod backpressure;
pub(crate) mod deletions;
mod frame_time;
mod frames;
mod kept_values;
mod local_wal;
mod own_frame;
pub(crate) mod planner;
mod preread;
mod shared_log;
mod store_view;
pub(crate) mod value_spans;
mod wal_erasure;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::commit::planner::{Action, Awaited, FrameOrigin, Planner, Wait};
use crate::engine::commit::store_view::StoreView;
use crate::engine::commit::value_spans::ValueLimits;
use crate::engine::corruption;
use crate::engine::queue::{Events, QueueEnd, WakeFor};
use crate::engine::shared::Shared;
use crate::engine::space::SpaceChecks;
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::types::{Position, Revision};
use crate::mvcc::apply::State;
use crate::wal::{StoredFrame, Wal};

pub(crate) use frames::decode;

/// Delivers the watch events up to a published revision, if they are few. Returns false if the hub's thread must
/// deliver them instead.
type SmallDelivery = Box<dyn Fn(&Shared, Revision) -> bool + Send>;

/// The one thread that appends, applies and publishes.
pub(crate) struct Committer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) wal: Box<dyn Wal>,
    pub(crate) state: State,
    pub(crate) planner: Planner,
    pub(crate) bounds: Bounds,
    /// The memory that deleted keys may take beyond `bounds`, in bytes.
    pub(crate) deletion_bytes: usize,
    pub(crate) value_limits: ValueLimits,
    /// The frames of a shared log that were read, and are not applied yet.
    pub(crate) committed: VecDeque<StoredFrame>,
    pub(crate) seen: SeenEvents,
    /// The WAL is trimmed up to this position. All earlier frames are in the database file.
    pub(crate) trimmed: Position,
    /// The store is idle, so the WAL may release the disk space that it keeps for speed.
    pub(crate) at_rest: bool,
    /// Blocks until watches that are up to date have all events up to a revision.
    pub(crate) await_delivery: Box<dyn Fn(Revision) + Send>,
    pub(crate) deliver_if_small: SmallDelivery,
    pub(crate) space_checks: SpaceChecks,
    /// The clocks at the first frame of this generation.
    pub(crate) generation_begun: Option<frame_time::ClockReadings>,
}

/// The queue's count of events when the committer last woke, and when it last took commands.
///
/// An event that ends a wait for a flush may also concern a parked put or a lease. A wait for commands therefore
/// compares with `at_take`, so that the same event ends it too.
#[derive(Debug, Default)]
pub(crate) struct SeenEvents {
    at_wake: Events,
    at_take: Events,
}

impl Committer {
    /// Runs until the keyspace stops or fails. A failure is recorded in `Shared`, for all callers to see.
    pub(crate) fn run(mut self) {
        if let Err(error) = self.serve() {
            corruption::end_after(&self.shared, error);
        }

        let in_flight: usize = self.planner.in_flight.frames().map(|frame| frame.commands.len()).sum();
        self.shared.meters.failed.add(in_flight as u64);
    }

    fn serve(&mut self) -> Result<(), Error> {
        loop {
            self.pace_flush();
            match self.next_action()? {
                Action::Commit(frame) => self.commit(frame)?,
                Action::Propose(proposal) => self.propose(proposal),
                Action::Follow => self.follow()?,
                Action::Flush => self.freeze(),
                Action::Rest => self.rest(),
                Action::Trim => while self.trim()? {},
                Action::Wait(wait) => self.wait(wait)?,
                Action::Stop(end) => return self.stop(end),
            }
        }
    }

    fn next_action(&mut self) -> Result<Action, Error> {
        self.planner.next(&StoreView {
            shared: &self.shared,
            state: &self.state,
            bounds: self.bounds,
            deletion_bytes: self.deletion_bytes,
            committed: self.committed.front(),
            sources: Default::default(),
        })
    }

    /// Trims and repairs the WAL, sleeps until something happens, and passes new commands and requests to the planner.
    fn wait(&mut self, wait: Wait) -> Result<(), Error> {
        self.report_space();
        self.drop_late();
        self.erase_wal();
        self.wal.retry_refused(self.state.applied.digest)?;
        // Trim before taking commands, so that a failure leaves them unstarted. A flush may need the space, too.
        let has_work = self.trim()? || self.has_unread_frames();

        let (seen, wake_for) = match wait.awaited {
            Awaited::Commands => (self.seen.at_take, WakeFor::EventsAndCommands),
            _ => (self.seen.at_wake, WakeFor::Events),
        };
        if matches!(wait.awaited, Awaited::DeletionSpace(_)) {
            // The maintenance thread frees a flushed memtable once its last reader is gone.
            self.shared.wake_maintenance();
        }
        let begun = self.shared.clock.monotonic();
        let wake = self.shared.queue.wait(seen, wake_for, if has_work { Some(Duration::ZERO) } else { wait.timeout });
        self.seen.at_wake = wake.events;
        self.count_wait(wait.awaited, begun);

        self.planner.ask_for_flush(wake.flush);
        match wait.awaited {
            Awaited::Commands => self.take_commands(),
            // Let renewals pass the waiting deletions: the flush may take longer than a lease lives.
            Awaited::DeletionSpace(FrameOrigin::Own) => {
                self.planner.take_renewals(self.shared.queue.take_renewals(0, self.bounds.batch_bytes));
            }
            _ => {}
        }
        self.read_committed()
    }

    fn take_commands(&mut self) {
        let shared = &self.shared;
        let bytes = self.bounds.batch_bytes;
        self.seen.at_take = self.seen.at_wake;

        // While leases have checkpoints, every renewal is logged. Take renewals first, or a lease could expire while
        // its renewal waits in a long queue.
        let mut commands = Vec::new();
        if shared.lease_clock.wants_checkpoint() {
            commands = shared.queue.take_renewals(bytes, bytes);
        }
        shared.queue.take(bytes, &mut commands);
        failpoint!(Due);

        if commands.iter().any(|queued| queued.called.is_some()) {
            shared.published().retention.confirm_settings();
        }
        self.planner.take(commands, shared.clock.monotonic());
    }

    /// Adds a wait for a flush to the meters. A long wait consists of many short ones, so the meters show a hanging
    /// flush while it hangs.
    fn count_wait(&self, awaited: Awaited, begun: Duration) {
        if !matches!(awaited, Awaited::Flush { .. } | Awaited::DeletionSpace(_)) {
            return;
        }

        let waited = self.shared.clock.monotonic().saturating_sub(begun);
        self.shared.meters.flush_waits.add(u64::from(awaited == Awaited::Flush { is_first: true }));
        self.shared.meters.flush_wait_micros.add(u64::try_from(waited.as_micros()).unwrap_or(u64::MAX));
    }

    fn stop(&mut self, end: QueueEnd) -> Result<(), Error> {
        self.shared.queue.end(end);
        if end == QueueEnd::Abrupt {
            return Ok(());
        }

        if !self.shared.sequencer.is_shared() {
            self.log_last_time()?;
        }
        self.finish()
    }
}

/// Runs when the committer exits or panics. Refuses all queued commands, so that no caller is left waiting.
pub(crate) fn leave(shared: &Shared) {
    shared.queue.end(QueueEnd::Orderly);
    shared.queue.drain().into_iter().for_each(|queued| queued.answer(Err(Error::Stopped)));
    shared.stop();
}
