//! Lets the updates and transactions of a key take turns.
//!
//! Without turns a loser always reads while the winner's next write is being synced, and so loses again. They only save
//! retries: the comparison of each write keeps it safe.
//!
//! No turn depends on a poll. It begins with a read, no await lies between that and the write, and the store's reply ends
//! it. Then all waiters wake, and the first that is polled goes on.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::thread::{self, ThreadId};

use tokio::sync::Notify;

use crate::api::error::Error;
use crate::api::request::Key;
use crate::keyspace::pending::Pending;
use crate::locks::lock;

/// The holder of each key that has one.
#[derive(Default)]
pub(super) struct KeyTurns(Mutex<HashMap<Key, Arc<Holder>>>);

struct Holder {
    /// The thread that runs the closure; `None` once the write is queued.
    computing: Mutex<Option<ThreadId>>,
    ended: Notify,
}

/// The turn at some keys. Dropping it ends it.
pub(super) struct Turn {
    all: Arc<KeyTurns>,
    holder: Arc<Holder>,
    keys: Vec<Key>,
}

/// Ends a turn when its write is answered, and wakes the task.
struct TurnWaker {
    turn: Arc<Mutex<Option<Turn>>>,
    task: Waker,
}

impl KeyTurns {
    /// Waits until nobody else holds one of the keys.
    pub(super) async fn take(self: &Arc<Self>, keys: &[Key]) -> Turn {
        loop {
            let computing = Mutex::new(Some(thread::current().id()));
            let holder = Arc::new(Holder { computing, ended: Notify::new() });
            let mut turn = Turn { all: Arc::clone(self), holder, keys: Vec::new() };
            let Err((key, other)) = turn.add(keys) else { return turn };

            let ended = other.ended.notified();
            if lock(&self.0).get(&key).is_some_and(|now| Arc::ptr_eq(now, &other)) {
                ended.await;
            }
        }
    }
}

impl Turn {
    /// Takes further keys. False, with none taken, if somebody else holds one.
    pub(super) fn try_add(&mut self, keys: &[Key]) -> bool {
        self.add(keys).is_ok()
    }

    /// Errors: a key that is held, and its holder.
    fn add(&mut self, keys: &[Key]) -> Result<(), (Key, Arc<Holder>)> {
        let mut all = lock(&self.all.0);
        // A closure that updates its own key would wait for itself.
        let is_other = |holder: &&Arc<Holder>| *lock(&holder.computing) != Some(thread::current().id());
        if let Some(held) = keys.iter().find_map(|key| Some((key.clone(), all.get(key).filter(is_other)?.clone()))) {
            return Err(held);
        }

        for key in keys {
            all.entry(key.clone()).or_insert_with(|| {
                self.keys.push(key.clone());
                Arc::clone(&self.holder)
            });
        }
        Ok(())
    }

    /// Awaits a queued write. The turn ends with the reply, whether or not this future is polled again.
    pub(super) async fn end_with<T>(self, mut write: Pending<T>) -> Result<T, Error> {
        *lock(&self.holder.computing) = None;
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
        let mut all = lock(&self.all.0);
        self.keys.iter().for_each(|key| drop(all.remove(key)));
        drop(all);

        self.holder.ended.notify_waiters();
    }
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        end(&self.turn);
        self.task.wake_by_ref();
    }
}
