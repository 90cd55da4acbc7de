//! Runs the tasks of one connection on the thread that gives them work.
//!
//! A message that raft queues for a task of the runtime wakes two of its threads, which takes longer than writing the
//! message to the socket. So the sender polls the connection itself. A task of the runtime polls it at all other times.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use hyper::rt::Executor;
use parking_lot::Mutex;
use rpc_net::edge::Turn;
use tokio::runtime::Handle;

/// How many times wake-ups may extend a turn. The runtime does the rest.
const ROUNDS_MAX: usize = 4;

type ConnectionTask = BoxFuture<'static, ()>;

/// The tasks. Dropping this ends them.
pub(super) struct EagerTasks {
    begun: Mutex<Vec<ConnectionTask>>,
    running: Mutex<FuturesUnordered<ConnectionTask>>,
    turn: Arc<Turn>,
    runtime: Handle,
}

/// Adds tasks and gives them work, as long as they exist.
#[derive(Clone, Default)]
pub(super) struct EagerHandle(Weak<EagerTasks>);

impl EagerTasks {
    /// No tasks yet. Their sockets and timers belong to `runtime`.
    pub(crate) fn new(runtime: Handle) -> Arc<EagerTasks> {
        Arc::new(EagerTasks { begun: Mutex::default(), running: Mutex::default(), turn: Arc::default(), runtime })
    }

    pub(crate) fn handle(self: &Arc<Self>) -> EagerHandle {
        EagerHandle(Arc::downgrade(self))
    }

    /// Polls the tasks whenever anything but `EagerHandle::run_after` wakes them.
    pub(super) async fn drive(&self) -> Infallible {
        poll_fn(|task| {
            self.turn.begin(task.waker());
            self.take_turn(&mut self.running.lock());
            Poll::Pending
        })
        .await
    }

    fn take_turn(&self, running: &mut FuturesUnordered<ConnectionTask>) {
        let waker = Waker::from(Arc::clone(&self.turn));
        for _ in 0..ROUNDS_MAX {
            self.turn.go_on();
            running.extend(self.begun.lock().drain(..));
            while let Poll::Ready(Some(())) = running.poll_next_unpin(&mut Context::from_waker(&waker)) {}
            if self.turn.rest() {
                return;
            }
        }
        self.turn.pause();
    }
}

impl EagerHandle {
    /// Calls `give`, and polls the tasks that it wakes unless another thread is polling. Never waits.
    pub(super) fn run_after<T>(&self, give: impl FnOnce() -> T) -> T {
        let Some(tasks) = self.0.upgrade() else { return give() };
        let Some(mut running) = tasks.running.try_lock() else { return give() };
        let _inside = tasks.runtime.enter();
        tasks.turn.go_on();
        let given = give();
        tasks.take_turn(&mut running);
        given
    }
}

impl Executor<ConnectionTask> for EagerHandle {
    fn execute(&self, task: ConnectionTask) {
        if let Some(tasks) = self.0.upgrade() {
            tasks.begun.lock().push(task);
            Waker::from(Arc::clone(&tasks.turn)).wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn given_work_runs_on_the_thread_of_the_giver_and_other_work_in_the_runtime() {
        let tasks = EagerTasks::new(Handle::current());
        let (work, mut waiting) = mpsc::unbounded_channel();
        let (done, mut threads) = mpsc::unbounded_channel();
        let handle = tasks.handle();
        handle.execute(Box::pin(async move {
            while let Some(yields) = waiting.recv().await {
                for _ in 0..yields {
                    tokio::task::yield_now().await;
                }
                done.send(thread::current().id()).expect("the test listens");
            }
        }));
        let driver = tokio::spawn(async move { tasks.drive().await });
        let give = |yields: usize| {
            let give = || handle.run_after(|| work.send(yields).map(|()| thread::current().id()));
            thread::scope(|scope| scope.spawn(give).join().expect("no panic"))
        };
        let giver = give(0).expect("the task listens");
        let runtime = thread::current().id();
        assert_eq!(threads.try_recv(), Ok(giver));
        work.send(0).expect("the task listens");
        assert_eq!(threads.recv().await, Some(runtime));
        give(100).expect("the task listens");
        assert_eq!(threads.recv().await, Some(runtime), "long work is left to the runtime");
        driver.abort();
        assert_eq!(threads.recv().await, None);
        assert!(give(0).is_err());
    }
}
