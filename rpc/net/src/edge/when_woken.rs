//! Spares a busy task the polls of futures that have not been woken.
//!
//! A connection's task also waits for rare events, such as a revoked certificate or the server's stop. `select!` would
//! poll each of them for every message, with its locks and its cold code.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

/// A waker that records its wake-ups, and passes them on to a task.
pub(super) struct WakeFlag {
    shared: Arc<FlagState>,
    waker: Waker,
    /// The same as in `shared`, to compare it without the lock.
    task: Waker,
}

struct FlagState {
    is_set: AtomicBool,
    task: Mutex<Waker>,
}

impl WakeFlag {
    /// The flag is set.
    pub(super) fn new() -> WakeFlag {
        let shared = Arc::new(FlagState { is_set: AtomicBool::new(true), task: Mutex::new(Waker::noop().clone()) });
        WakeFlag { waker: Waker::from(Arc::clone(&shared)), shared, task: Waker::noop().clone() }
    }

    /// True if there was a wake-up since the last call. Later ones go to `task`.
    pub(super) fn take(&mut self, task: &Waker) -> bool {
        if !self.task.will_wake(task) {
            self.task = task.clone();
            *self.shared.task.lock() = task.clone();
        }
        self.shared.is_set.load(Ordering::SeqCst) && self.shared.is_set.swap(false, Ordering::SeqCst)
    }

    pub(super) fn context(&self) -> Context<'_> {
        Context::from_waker(&self.waker)
    }
}

impl Wake for FlagState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_set.store(true, Ordering::SeqCst);
        self.task.lock().wake_by_ref();
    }
}

/// A future that is polled once, and then only after each of its own wake-ups.
pub struct WhenWoken<F> {
    future: Pin<Box<F>>,
    woken: WakeFlag,
}

impl<F: Future> WhenWoken<F> {
    pub fn new(future: F) -> WhenWoken<F> {
        WhenWoken { future: Box::pin(future), woken: WakeFlag::new() }
    }
}

impl<F: Future> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<F::Output> {
        let WhenWoken { future, woken } = self.get_mut();
        if !woken.take(task.waker()) {
            return Poll::Pending;
        }
        future.as_mut().poll(&mut woken.context())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::poll_fn;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn only_a_wake_up_leads_to_a_poll_and_it_reaches_the_task_that_polled_last() {
        let wakers = RefCell::new(Vec::new());
        let mut future = WhenWoken::new(poll_fn(|context| {
            wakers.borrow_mut().push(context.waker().clone());
            Poll::<()>::Pending
        }));
        let mut tasks = [WakeFlag::new(), WakeFlag::new()];
        for task in &mut tasks {
            task.take(Waker::noop());
            assert!(future.poll_unpin(&mut task.context()).is_pending());
        }
        assert_eq!(wakers.borrow().len(), 1);

        wakers.borrow().iter().for_each(Waker::wake_by_ref);
        assert_eq!(tasks.each_mut().map(|task| task.take(Waker::noop())), [false, true]);
        assert!(future.poll_unpin(&mut tasks[1].context()).is_pending());
        assert_eq!(wakers.borrow().len(), 2);
    }
}
