//! Lets the updates and transactions of a key take turns, in the order in which they came.
//!
//! Without turns a loser always reads while the winner's next write is being synced, and so loses again. They only save
//! retries: the comparison of each write keeps it safe.
//!
//! No turn depends on a poll. It begins with a read, no await lies between that and the write, and the store's reply ends
//! it. If the head of a queue is not polled in time, all queues are cleared. The waiters that are polled then queue
//! again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use crate::keyspace::lifecycle::timers::Timers;
use crate::keyspace::pending::Pending;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::request::Key;

/// The head of a queue has between one and two such periods to take its turn.
const GRACE: Duration = Duration::from_millis(25);

pub(crate) struct KeyTurns {
    queues: Mutex<WaitQueues>,
    timers: Arc<Timers>,
}

/// No waker may run or be dropped under its lock.
#[derive(Default)]
struct WaitQueues {
    by_key: HashMap<Key, WaitQueue>,
    waiters: BTreeMap<Ticket, Waiter>,
    last_ticket: Ticket,
    has_watchdog: bool,
    /// The timers have ended, so nobody may wait.
    is_off: bool,
}

/// Lower tickets go first at every key, so waiters for several keys cannot block each other.
type Ticket = u64;

#[derive(Default)]
struct WaitQueue {
    holder: Option<Holder>,
    waiting: BTreeSet<Ticket>,
}

#[derive(Clone, Copy)]
struct Holder {
    ticket: Ticket,
    /// The thread that runs its closure; `None` once its write is queued.
    computing: Option<ThreadId>,
}

struct Waiter {
    keys: Vec<Key>,
    waker: Waker,
    /// The watchdog has seen that it may go on.
    is_late: bool,
}

/// A slot in the queues of some keys, and then the turn at them. Dropping it gives either up.
pub(crate) struct Turn {
    all: Arc<KeyTurns>,
    ticket: Ticket,
    held: Vec<Key>,
}

/// Ends a turn when its write is answered, and wakes the task.
struct TurnWaker {
    turn: Arc<Mutex<Option<Turn>>>,
    task: Waker,
}

/// Runs on the timers' thread while somebody waits. `None` once it has stopped by itself.
struct Watchdog(Option<Arc<KeyTurns>>);

impl KeyTurns {
    pub(crate) fn new(timers: Arc<Timers>) -> Arc<KeyTurns> {
        Arc::new(KeyTurns { queues: Mutex::default(), timers })
    }

    /// Ends the timers, which may be other than the keyspace's, and with them all waiting.
    pub(crate) fn end(&self) {
        self.timers.end();
    }

    /// Waits for the earlier callers with one of these keys.
    pub(crate) async fn take(self: &Arc<Self>, keys: &[Key]) -> Turn {
        let ticket = lock(&self.queues).next_ticket();
        let mut turn = Turn { all: Arc::clone(self), ticket, held: Vec::new() };

        poll_fn(|context| turn.poll_take(keys, context)).await;
        turn
    }
}

impl WaitQueues {
    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        self.last_ticket
    }

    fn is_next(&self, ticket: Ticket, keys: &[Key]) -> bool {
        let mut queues = keys.iter().filter_map(|key| self.by_key.get(key));
        queues.all(|queue| match queue.holder {
            // A closure that updates its own key would wait for itself.
            Some(holder) => holder.ticket == ticket || holder.computing == Some(thread::current().id()),
            None => queue.waiting.first().is_none_or(|first| *first >= ticket),
        })
    }

    /// Makes `turn` the holder of those keys that have none.
    fn hold(&mut self, turn: &mut Turn, keys: &[Key]) {
        for key in keys {
            self.by_key.entry(key.clone()).or_default().holder.get_or_insert_with(|| {
                turn.held.push(key.clone());
                Holder { ticket: turn.ticket, computing: Some(thread::current().id()) }
            });
        }
    }

    fn leave(&mut self, ticket: Ticket) -> Option<Waiter> {
        let waiter = self.waiters.remove(&ticket)?;
        waiter.keys.iter().for_each(|key| self.change_queue(key, |queue| _ = queue.waiting.remove(&ticket)));
        Some(waiter)
    }

    fn change_queue(&mut self, key: &Key, change: impl FnOnce(&mut WaitQueue)) {
        let Some(queue) = self.by_key.get_mut(key) else { return };
        change(queue);
        if queue.holder.is_none() && queue.waiting.is_empty() {
            self.by_key.remove(key);
        }
    }

    /// The first waiters in the queues of these keys who may go on. Each is checked once: it may wait at thousands of
    /// keys.
    fn next_at<'a>(&self, keys: impl Iterator<Item = &'a Key>) -> BTreeSet<Ticket> {
        let free = keys.filter_map(|key| self.by_key.get(key)).filter(|queue| queue.holder.is_none());
        let mut first: BTreeSet<Ticket> = free.filter_map(|queue| queue.waiting.first().copied()).collect();
        first.retain(|ticket| self.waiters.get(ticket).is_some_and(|waiter| self.is_next(*ticket, &waiter.keys)));
        first
    }

    /// True if a waiter that may go on could do so at the last call too.
    fn has_late_waiter(&mut self) -> bool {
        let next = self.next_at(self.by_key.keys());
        let mut was_late =
            |ticket| self.waiters.get_mut(ticket).is_some_and(|next| std::mem::replace(&mut next.is_late, true));
        next.iter().any(&mut was_late)
    }

    fn clear(&mut self) -> Vec<Waiter> {
        let tickets: Vec<Ticket> = self.waiters.keys().copied().collect();
        tickets.into_iter().filter_map(|ticket| self.leave(ticket)).collect()
    }
}

impl Turn {
    fn poll_take(&mut self, keys: &[Key], context: &Context<'_>) -> Poll<()> {
        let all = Arc::clone(&self.all);
        let mut queues = lock(&all.queues);
        let earlier = queues.leave(self.ticket);
        if queues.is_off || queues.is_next(self.ticket, keys) {
            queues.hold(self, keys);
            drop((queues, earlier));
            return Poll::Ready(());
        }

        keys.iter().for_each(|key| _ = queues.by_key.entry(key.clone()).or_default().waiting.insert(self.ticket));
        queues
            .waiters
            .insert(self.ticket, Waiter { keys: keys.to_vec(), waker: context.waker().clone(), is_late: false });
        let has_watchdog = std::mem::replace(&mut queues.has_watchdog, true);
        drop((queues, earlier));

        if !has_watchdog {
            // A task that cannot run is dropped, and that ends all waiting.
            drop(all.timers.spawn(Watchdog(Some(Arc::clone(&all))).run()));
        }
        Poll::Pending
    }

    /// Takes further keys. False, with none taken, if it is somebody else's turn at one.
    pub(crate) fn try_add(&mut self, keys: &[Key]) -> bool {
        let all = Arc::clone(&self.all);
        let mut queues = lock(&all.queues);
        let is_next = queues.is_next(self.ticket, keys);
        if is_next {
            queues.hold(self, keys);
        }
        is_next
    }

    /// Awaits a queued write. The turn ends with the reply, whether or not this future is polled again.
    pub(crate) async fn end_with<T>(self, mut write: Pending<T>) -> Result<T, Error> {
        for key in &self.held {
            lock(&self.all.queues)
                .change_queue(key, |queue| queue.holder = Some(Holder { ticket: self.ticket, computing: None }));
        }
        let turn = Arc::new(Mutex::new(Some(self)));

        let reply = poll_fn(|context| {
            let waker = Waker::from(Arc::new(TurnWaker { turn: Arc::clone(&turn), task: context.waker().clone() }));
            // With its budget spent, tokio would wake the task before the reply.
            Pin::new(&mut tokio::task::coop::unconstrained(&mut write)).poll(&mut Context::from_waker(&waker))
        });
        let reply = reply.await;

        end(&turn);
        reply
    }
}

fn end(turn: &Mutex<Option<Turn>>) {
    let _outlives_the_lock = lock(turn).take();
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queues = lock(&self.all.queues);
        let waiter = queues.leave(self.ticket);
        self.held.iter().for_each(|key| queues.change_queue(key, |queue| queue.holder = None));

        let keys = self.held.iter().chain(waiter.iter().flat_map(|waiter| &waiter.keys));
        let next = queues.next_at(keys);
        let wakers: Vec<Waker> = next.iter().filter_map(|next| Some(queues.waiters.get(next)?.waker.clone())).collect();
        drop(queues);

        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        end(&self.turn);
        self.task.wake_by_ref();
    }
}

impl Watchdog {
    async fn run(mut self) {
        while let Some(all) = self.0.clone()
            && all.timers.sleep(GRACE).await.is_ok()
        {
            let mut queues = lock(&all.queues);
            let cleared = if queues.has_late_waiter() { queues.clear() } else { Vec::new() };
            if queues.waiters.is_empty() {
                queues.has_watchdog = false;
                self.0 = None;
            }
            drop(queues);

            cleared.into_iter().for_each(|waiter| waiter.waker.wake());
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let Some(all) = self.0.take() else { return };
        let mut queues = lock(&all.queues);
        queues.is_off = true;
        let cleared = queues.clear();
        drop(queues);

        cleared.into_iter().for_each(|waiter| waiter.waker.wake());
    }
}
