//! The bounded queue of commands that wait for the committer.
//!
//! The queue gives the store its group commit. While the committer fsyncs one frame, new commands collect here. The
//! committer then takes them together, up to the size of a frame, so they share one fsync. A lone command never waits
//! for others. Only if many commands are queued does the committer first yield to other threads, which are about to add
//! more (`Queue::gather`).
//!
//! A full queue refuses a command with `TooManyRequests`. The committer also sleeps here, so every other reason to wake
//! it is an *event* of the queue.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use crate::engine::sequencer::LATE;
use crate::locks::{CountedCondvar, lock};
use crate::model::error::Error;
use crate::model::types::Position;
use crate::mvcc::apply::Outcome;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deferred_reads::Settled;
use crate::wal::frame::RECORD_HEAD_LEN;

/// A frame may wait for more commands once this many are queued.
const GATHER_FROM: usize = 32;

/// A command with its reply channel.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) command: Command,
    /// The command's encoded size.
    pub(crate) bytes: usize,
    pub(crate) reply: Option<oneshot::Sender<Settled>>,
    /// `None` for the store's own commands.
    pub(crate) called: Option<WaitingCaller>,
}

/// The state that a waiting caller shares with its queued command.
#[derive(Clone, Debug)]
pub(crate) struct WaitingCaller {
    /// The time of the call on the monotonic clock.
    pub(crate) at: Duration,
    is_withdrawn: Arc<AtomicBool>,
}

impl WaitingCaller {
    pub(crate) fn new(at: Duration) -> WaitingCaller {
        WaitingCaller { at, is_withdrawn: Arc::default() }
    }

    /// Records that the caller has given up. The committer then drops the command, unless it has begun.
    pub(crate) fn withdraw(&self) {
        self.is_withdrawn.store(true, Ordering::SeqCst);
    }
}

impl Queued {
    /// A command that the store issues itself. Nobody waits for its outcome.
    pub(crate) fn unanswered(command: Command) -> Result<Queued, Error> {
        Ok(Queued { bytes: command.bytes()?, command, reply: None, called: None })
    }

    pub(crate) fn answer(self, outcome: Outcome) {
        self.settle(Settled { outcome, deferred: None });
    }

    pub(crate) fn settle(self, settled: Settled) {
        if let Some(reply) = self.reply {
            // The caller may have gone. The command takes effect regardless.
            drop(reply.send(settled));
        }
    }

    pub(crate) fn is_renewal(&self) -> bool {
        matches!(self.command, Command::LeaseRenew(_))
    }

    /// True if its caller no longer waits for the outcome.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.reply.as_ref().is_some_and(oneshot::Sender::is_closed)
    }

    /// True if the command must be dropped: its caller has withdrawn it, and it has waited for `LATE`.
    ///
    /// A lease renewal is never dropped. It does no harm when it is late, and may save the lease of a client that has
    /// kept trying.
    pub(crate) fn is_withdrawn(&self, now: Duration) -> bool {
        let is_late = |call: &WaitingCaller| now >= call.at + LATE && call.is_withdrawn.load(Ordering::SeqCst);
        self.called.as_ref().is_some_and(is_late) && !self.is_renewal()
    }
}

/// Whether a command may exceed the queue's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueSlot {
    /// A full queue refuses the command.
    IfFree,
    /// The caller has already waited for capacity, so even a full queue accepts the command.
    Reserved,
}

/// How the keyspace ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueEnd {
    /// Finish the queued commands, flush, and release the directory.
    Orderly,
    /// Stop at once, as in a power failure.
    Abrupt,
}

/// The number of events so far: pokes, flush requests and requests to end.
///
/// A waiter passes the count that it has seen, and wakes when the count differs. So no event is lost or consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Events(u64);

/// What ends a wait of the committer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WakeFor {
    Events,
    EventsAndCommands,
}

/// What the committer learns when its wait ends.
#[derive(Debug)]
pub(crate) struct Wake {
    pub(crate) events: Events,
    /// A requested flush: the database file must reach this position, even if the active memtable is small.
    pub(crate) flush: Option<Position>,
}

/// The maximum number of queued commands, and their maximum total size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimits {
    pub(crate) commands: usize,
    pub(crate) bytes: usize,
}

impl QueueLimits {
    /// True if this many commands with this total size are within the limits. A single command of any size is allowed.
    pub(crate) fn allow(self, commands: usize, bytes: usize) -> bool {
        commands == 1 || (commands <= self.commands && bytes <= self.bytes)
    }
}

/// The queue; full means "too many requests".
#[derive(Debug)]
pub(crate) struct Queue {
    inner: Mutex<QueueInner>,
    wake: CountedCondvar,
    /// Signalled when the committer has found nothing to do.
    idle: CountedCondvar,
    /// Signalled when the committer comes for more commands, when a permit is free again, and at the end.
    pub(crate) advanced: Notify,
    pub(crate) limits: QueueLimits,
}

#[derive(Debug, Default)]
struct QueueInner {
    waiting: VecDeque<Queued>,
    bytes: usize,
    flush: Option<Position>,
    events: Events,
    is_paused: bool,
    /// Set while the committer sleeps until the next command. Contains the count of events that it has seen.
    idle: Option<Events>,
    end: Option<QueueEnd>,
}

impl Queue {
    /// A queue for `limit` commands of at most `limit_bytes` together.
    pub(crate) fn new(limit: usize, limit_bytes: usize) -> Queue {
        Queue {
            inner: Mutex::default(),
            wake: CountedCondvar::default(),
            idle: CountedCondvar::default(),
            advanced: Notify::new(),
            limits: QueueLimits { commands: limit, bytes: limit_bytes },
        }
    }

    /// Adds a command. Errors: `TooManyRequests`, `Stopped`.
    pub(crate) fn push(&self, queued: Queued) -> Result<(), Error> {
        self.push_to(QueueSlot::IfFree, queued)
    }

    /// Like `push`, but a reserved slot may exceed the limits.
    pub(crate) fn push_to(&self, slot: QueueSlot, queued: Queued) -> Result<(), Error> {
        let mut inner = self.lock();
        if inner.end.is_some() {
            return Err(Error::Stopped);
        }

        let size = queued.bytes;
        if !self.limits.allow(inner.waiting.len() + 1, inner.bytes + size) && slot == QueueSlot::IfFree {
            return Err(Error::TooManyRequests { queued: inner.waiting.len() });
        }
        failpoint!(Queue, |_| Err(Error::TooManyRequests { queued: inner.waiting.len() }));

        inner.bytes += size;
        inner.waiting.push_back(queued);
        let is_awaited = inner.idle.is_some();
        drop(inner);
        if is_awaited {
            self.wake.notify_all();
        }
        Ok(())
    }

    /// Puts the committer to sleep until there are more events than `seen`, or for `timeout` at most. With
    /// `EventsAndCommands`, a queued command also ends the sleep.
    pub(crate) fn wait(&self, seen: Events, wake_for: WakeFor, timeout: Option<Duration>) -> Wake {
        let wants_commands = wake_for == WakeFor::EventsAndCommands;
        if wants_commands {
            self.advanced.notify_waiters();
        }

        let is_quiet = |inner: &mut QueueInner| {
            inner.events == seen && !(wants_commands && !inner.is_paused && !inner.waiting.is_empty())
        };
        let mut inner = self.lock();
        if is_quiet(&mut inner) && timeout != Some(Duration::ZERO) {
            if wants_commands {
                inner.idle = Some(seen);
                self.idle.notify_all();
            }
            inner = self.wake.wait_while(inner, timeout, is_quiet);
            inner.idle = None;
        }
        Wake { events: inner.events, flush: inner.flush.take() }
    }

    /// Moves the oldest commands to `commands`, up to about `bytes` in total. The first command may have any size.
    pub(crate) fn take(&self, bytes: usize, commands: &mut Vec<Queued>) {
        self.gather(bytes, std::thread::yield_now);
        let mut inner = self.lock();
        failpoint!(Take);
        if inner.is_paused {
            return;
        }

        let mut taken = 0;
        while let Some(size) = inner.waiting.front().map(|next| next.bytes) {
            if taken > 0 && taken + size > bytes {
                break;
            }
            taken += size + RECORD_HEAD_LEN;
            commands.extend(inner.waiting.pop_front());
            inner.bytes -= size;
        }
    }

    /// Yields to other threads if many commands are queued, and repeats while each yield grows the queue by 50 %.
    ///
    /// With a spare core, yielding costs nothing. Without one, the other threads are about to add commands, and a large
    /// frame takes about as long as a small one. Sleeping 0.25 to 2 ms instead gives larger frames but no more
    /// throughput. Sleeping under a light load saves CPU time, but slows clients that wait for each answer.
    fn gather(&self, bytes: usize, let_others_run: impl Fn()) {
        let mut before = None;
        loop {
            let queued = self.lock().gatherable(bytes);
            if !gathers(before, queued) {
                return;
            }
            let_others_run();
            before = Some(queued);
        }
    }

    /// Half of the limit for commands, and at least 1.
    pub(crate) fn half_limit(&self) -> usize {
        (self.limits.commands / 2).max(1)
    }

    /// True if half of either limit is reached.
    pub(crate) fn is_half_full(&self) -> bool {
        let inner = self.lock();
        inner.waiting.len() >= self.half_limit() || inner.bytes > self.limits.bytes / 2
    }

    /// The commands that wait, and their bytes.
    pub(crate) fn waiting(&self) -> (u64, u64) {
        let inner = self.lock();
        (inner.waiting.len() as u64, inner.bytes as u64)
    }

    /// Asks the committer to flush at least up to a position. Of two pending requests, the higher one counts.
    pub(crate) fn request_flush(&self, upto: Position) {
        let mut inner = self.lock();
        inner.flush = inner.flush.max(Some(upto));
        inner.events.0 += 1;
        drop(inner);
        self.wake.notify_all();
    }

    /// Wakes the committer to check its deadlines and the maintenance thread's progress.
    pub(crate) fn poke(&self) {
        self.lock().events.0 += 1;
        self.wake.notify_all();
    }

    /// Pauses or resumes the queue, for tests. While it is paused, the committer takes no commands.
    pub(crate) fn hold(&self, is_paused: bool) {
        self.lock().is_paused = is_paused;
        self.wake.notify_all();
    }

    /// Blocks until the committer has handled all commands and events, or the queue is ending.
    pub(crate) fn wait_until_idle(&self) {
        let busy = |inner: &mut QueueInner| {
            inner.end.is_none() && (!inner.waiting.is_empty() || inner.idle != Some(inner.events))
        };
        drop(self.idle.wait_while(self.lock(), None, busy));
    }

    /// Refuses further commands. A second call may only make the end more abrupt.
    pub(crate) fn end(&self, end: QueueEnd) {
        let mut inner = self.lock();
        if inner.end != Some(QueueEnd::Abrupt) {
            inner.end = Some(end);
        }
        // Resume a paused queue, so that it can drain.
        inner.is_paused = false;
        inner.events.0 += 1;
        self.idle.notify_all();
        self.wake.notify_all();
        drop(inner);
        self.advanced.notify_waiters();
    }

    /// True once `end` has been called.
    pub(crate) fn is_ending(&self) -> bool {
        self.lock().end.is_some()
    }

    /// The requested end, if any, and whether commands are still queued.
    pub(crate) fn end_and_backlog(&self) -> (Option<QueueEnd>, bool) {
        let inner = self.lock();
        (inner.end, !inner.waiting.is_empty())
    }

    /// True once the end must be abrupt.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.lock().end == Some(QueueEnd::Abrupt)
    }

    /// Takes about `bytes` of lease renewals ahead of the other commands, if more than `backlog` bytes are queued.
    pub(crate) fn take_renewals(&self, backlog: usize, bytes: usize) -> Vec<Queued> {
        let mut inner = self.lock();
        if inner.is_paused
            || inner.end.is_some()
            || inner.bytes <= backlog
            || !inner.waiting.iter().any(Queued::is_renewal)
        {
            return Vec::new();
        }

        let mut bytes_left = bytes;
        let (renewals, others): (Vec<_>, Vec<_>) = inner.waiting.drain(..).partition(|queued| {
            let is_taken = bytes_left > 0 && queued.is_renewal();
            if is_taken {
                bytes_left = bytes_left.saturating_sub(queued.bytes + RECORD_HEAD_LEN);
            }
            is_taken
        });
        inner.waiting = others.into();
        inner.bytes -= renewals.iter().map(|queued| queued.bytes).sum::<usize>();
        renewals
    }

    /// Drops the commands that `is_dropped` selects, without a reply.
    pub(crate) fn drop_commands(&self, is_dropped: impl Fn(&Queued) -> bool) {
        let mut inner = self.lock();
        inner.waiting.retain(|queued| !is_dropped(queued));
        inner.bytes = inner.waiting.iter().map(|queued| queued.bytes).sum();
    }

    /// Empties the queue.
    pub(crate) fn drain(&self) -> Vec<Queued> {
        let mut inner = self.lock();
        inner.bytes = 0;
        inner.waiting.drain(..).collect()
    }

    fn lock(&self) -> MutexGuard<'_, QueueInner> {
        lock(&self.inner)
    }
}

/// True if a frame should wait for more commands: the queue is long, and has grown by 50 % since the last check.
fn gathers(before: Option<usize>, queued: usize) -> bool {
    queued >= GATHER_FROM && before.is_none_or(|before| queued >= before + before / 2)
}

impl QueueInner {
    /// The number of queued commands, or 0 if the queue is paused, is ending, or already fills a frame.
    fn gatherable(&self, bytes: usize) -> usize {
        let at_once = self.is_paused || self.end.is_some() || self.bytes >= bytes;
        if at_once { 0 } else { self.waiting.len() }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::cell::Cell;

    use super::GATHER_FROM as MANY;
    use super::*;

    const FRAME: usize = 1000;

    fn queue(commands: usize) -> Queue {
        let queue = Queue::new(10_000, 1 << 20);
        push(&queue, commands);
        queue
    }

    fn push(queue: &Queue, commands: usize) {
        for _ in 0..commands {
            queue.push(Queued { command: Command::Compact(0), bytes: 1, reply: None, called: None }).unwrap();
        }
    }

    /// Counts the yields, given the number of commands that arrive during each.
    fn rounds(queue: &Queue, come: &[usize]) -> usize {
        let rounds = Cell::new(0);
        queue.gather(FRAME, || {
            push(queue, come.get(rounds.get()).copied().unwrap_or_default());
            rounds.set(rounds.get() + 1);
        });
        rounds.get()
    }

    #[test]
    fn no_wait_consumes_an_event() {
        let queue = queue(0);
        let before = Events::default();
        queue.poke();

        let after = queue.wait(before, WakeFor::Events, None).events;
        assert_ne!(after, before);
        assert_eq!(queue.wait(before, WakeFor::EventsAndCommands, None).events, after);
    }

    #[test]
    fn a_frame_waits_for_more_only_where_many_are_there_and_while_half_as_many_again_come() {
        assert_eq!(rounds(&queue(0), &[]), 0);
        assert_eq!(rounds(&queue(MANY - 1), &[100]), 0);
        assert_eq!(rounds(&queue(MANY), &[]), 1);
        assert_eq!(rounds(&queue(MANY), &[MANY / 2 - 1, 100]), 1);
        assert_eq!(rounds(&queue(MANY), &[MANY / 2, MANY * 3 / 4, MANY, 100]), 3);
    }

    #[test]
    fn a_frame_waits_for_no_more_once_it_is_full_or_there_is_something_else_to_do() {
        assert_eq!(rounds(&queue(FRAME), &[100]), 0);
        assert_eq!(rounds(&queue(FRAME / 2), &[FRAME / 2, FRAME]), 1);
        let is_paused = queue(MANY);
        is_paused.hold(true);
        assert_eq!(rounds(&is_paused, &[100]), 0);
        let ended = queue(MANY);
        ended.end(QueueEnd::Orderly);
        assert_eq!(rounds(&ended, &[100]), 0);
    }
}
