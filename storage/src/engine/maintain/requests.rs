//! Requests for maintenance, which wait until a thread of the keyspace has time for them.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;

use tokio::sync::oneshot;

use crate::locks::lock;
use crate::model::error::Error;
use crate::model::reply::{ScrubStep, Shrunk};
use crate::model::types::Position;

/// The maintenance that callers are waiting for.
#[derive(Debug, Default)]
pub(crate) struct MaintenanceRequests {
    /// To defragment the database file. Each names the position that the file must have reached first.
    pub(crate) defragmentations: Requests<Position, Shrunk>,
    /// For a step of a scrub, each with the bytes to read at most.
    pub(crate) scrubs: Requests<usize, ScrubStep>,
    /// For a step of `Wal::erase`. The committer serves these, and the maintenance thread all others.
    pub(crate) erasures: Requests<Position, bool>,
    /// The number of callers that wait for the sweep.
    pub(crate) sweep_waiters: AtomicUsize,
}

/// A request for `T`, and where its answer goes.
#[derive(Debug)]
pub(crate) struct Request<T, R> {
    pub(crate) wanted: T,
    reply: oneshot::Sender<Result<R, Error>>,
}

/// Requests that wait, the oldest first.
#[derive(Debug)]
pub(crate) struct Requests<T, R>(Mutex<VecDeque<Request<T, R>>>);

impl<T, R> Default for Requests<T, R> {
    fn default() -> Requests<T, R> {
        Requests(Mutex::default())
    }
}

impl<T, R> Request<T, R> {
    pub(crate) fn answer(self, answer: Result<R, Error>) {
        // The caller may have gone.
        drop(self.reply.send(answer));
    }
}

impl<T, R: Clone> Requests<T, R> {
    pub(crate) fn add(&self, wanted: T) -> oneshot::Receiver<Result<R, Error>> {
        let (reply, receiver) = oneshot::channel();
        lock(&self.0).push_back(Request { wanted, reply });
        receiver
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    /// True if one of them satisfies the condition.
    pub(crate) fn any(&self, condition: impl Fn(&T) -> bool) -> bool {
        lock(&self.0).iter().any(|request| condition(&request.wanted))
    }

    pub(crate) fn take_first(&self) -> Option<Request<T, R>> {
        lock(&self.0).pop_front()
    }

    /// Gives all of them the same answer.
    pub(crate) fn answer_all(&self, answer: &Result<R, Error>) {
        let waiting = std::mem::take(&mut *lock(&self.0));
        waiting.into_iter().for_each(|request| request.answer(answer.clone()));
    }
}
