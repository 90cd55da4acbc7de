//! Runs the task of one connection on the thread that gives it work.
//!
//! Handing a message to a runtime task wakes two of the runtime's threads, which takes longer than writing it to the
//! socket. So the sender polls the connection itself. At all other times, a runtime task polls it.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rpc_net::edge::PollCycle;
use tokio::runtime::Handle;

/// The most times in a row that one thread polls the task. Further wake-ups go to the runtime.
const ROUNDS_MAX: usize = 4;

/// One task, which any thread may poll. Dropping it ends the task.
pub(super) struct EagerTask {
    running: Mutex<Option<BoxFuture<'static, ()>>>,
    turn: Arc<PollCycle>,
    waker: Waker,
    runtime: Handle,
}

/// A weak handle through which a sender gives the task work and polls it.
#[derive(Clone, Default)]
pub(super) struct EagerHandle(Weak<EagerTask>);

impl EagerTask {
    /// Creates an `EagerTask` without a future; `drive` supplies one. The task's sockets and timers belong to
    /// `runtime`.
    pub(super) fn new(runtime: Handle) -> Arc<EagerTask> {
        let turn = Arc::new(PollCycle::default());
        Arc::new(EagerTask { running: Mutex::default(), waker: Waker::from(Arc::clone(&turn)), turn, runtime })
    }

    pub(super) fn handle(self: &Arc<Self>) -> EagerHandle {
        EagerHandle(Arc::downgrade(self))
    }

    /// Installs `work` as the task's future, and polls it whenever anything but `EagerHandle::run_after` wakes it.
    /// Never returns, even after `work` has ended.
    pub(super) async fn drive(&self, work: impl Future<Output = ()> + Send + 'static) -> Infallible {
        *self.running.lock() = Some(work.boxed());
        poll_fn(|task| {
            self.turn.begin(task.waker());
            self.take_turn(&mut self.running.lock());
            Poll::Pending
        })
        .await
    }

    fn take_turn(&self, running: &mut Option<BoxFuture<'static, ()>>) {
        for _ in 0..ROUNDS_MAX {
            self.turn.begin_round();
            running.take_if(|work| work.poll_unpin(&mut Context::from_waker(&self.waker)).is_ready());
            if self.turn.try_end() {
                return;
            }
        }
        self.turn.yield_to_runtime();
    }
}

impl EagerHandle {
    /// Calls `give`, which hands work to the task, and then polls the task on this thread unless another thread is
    /// polling it. Never waits.
    pub(super) fn run_after<T>(&self, give: impl FnOnce() -> T) -> T {
        let Some(task) = self.0.upgrade() else { return give() };
        let Some(mut running) = task.running.try_lock() else { return give() };
        let _inside = task.runtime.enter();
        task.turn.begin_round();
        let given = give();
        task.take_turn(&mut running);
        given
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn given_work_runs_on_the_thread_of_the_giver_and_other_work_in_the_runtime() {
        let task = EagerTask::new(Handle::current());
        let (work, mut waiting) = mpsc::unbounded_channel();
        let (done, mut threads) = mpsc::unbounded_channel();
        let handle = task.handle();
        let worker = async move {
            while let Some(yields) = waiting.recv().await {
                for _ in 0..yields {
                    tokio::task::yield_now().await;
                }
                done.send(thread::current().id()).expect("the test listens");
            }
        };
        let driver = tokio::spawn(async move { task.drive(worker).await });
        let give = |yields: usize| {
            let give = || handle.run_after(|| work.send(yields).map(|()| thread::current().id()));
            thread::scope(|scope| scope.spawn(give).join().expect("no panic"))
        };
        let runtime = thread::current().id();
        work.send(0).expect("the task listens");
        assert_eq!(threads.recv().await, Some(runtime));
        let giver = give(0).expect("the task listens");
        assert_eq!(threads.try_recv(), Ok(giver));
        give(100).expect("the task listens");
        assert_eq!(threads.recv().await, Some(runtime), "long work is left to the runtime");
        driver.abort();
        assert_eq!(threads.recv().await, None);
        assert!(give(0).is_err());
    }
}
