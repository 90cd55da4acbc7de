//! The pending outcome of a command, for async and blocking callers.

use std::fmt;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use crate::model::error::Error;

/// The outcome of a command: await it, or call `wait`.
///
/// A write is already queued when its call returns, and dropping the `Pending` does not cancel it. A member of a
/// cluster is the exception: it abandons a write that has waited for a second, if its `Pending` was dropped. A
/// keep-alive begins only when it is polled.
///
/// A write fails with `OutcomeUnknown` after 7 seconds if the [disk is stalled](crate::Keyspace::disk_stall). A
/// `Pending` does not keep the keyspace open.
#[must_use = "only the outcome tells whether the command took effect"]
pub struct Pending<T> {
    future: Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>,
}

impl<T> Pending<T> {
    pub(crate) fn new(future: impl Future<Output = Result<T, Error>> + Send + 'static) -> Pending<T> {
        Pending { future: Box::pin(future) }
    }

    /// Blocks the thread until the outcome is durable. Errors: those of the command.
    pub fn wait(self) -> Result<T, Error> {
        block_on(self.future)
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.future.as_mut().poll(context)
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").finish_non_exhaustive()
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future on this thread, for code without an executor.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    // Within a tokio task, channels return `Pending` after 128 operations, until the task yields. This loop never
    // yields to tokio, so that budget must be switched off.
    let mut future = pin!(tokio::task::coop::unconstrained(future));
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}
