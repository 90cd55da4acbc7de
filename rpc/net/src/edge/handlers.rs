//! Runs the requests of one connection inside the connection's task.
//!
//! By default, the HTTP/2 library spawns one task per request. Requests that wait for the same fsync then finish
//! together, but each reply becomes a write of its own: tokio runs the task that was woken last first, so the
//! connection's task would run after every single reply. Within one task, all ready replies need one wake-up and one
//! write (`write_buffer.rs`).
//!
//! So a handler must not block. The services move a read that may take long to a blocking thread.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper::rt::Executor;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;

use super::poll_cycle::PollCycle;
use super::when_woken::WakeFlag;
use super::write_buffer::BufferedStream;

/// The most rounds in one poll cycle. After that the task yields to the runtime, even if more work is ready.
const ROUNDS_MAX: usize = 16;

type Handler = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The executor that the HTTP library gets. It spawns nothing, and collects the handlers of new requests for the
/// connection's task. Clones share the list.
#[derive(Clone, Default)]
pub(super) struct NewHandlers(Arc<Mutex<Vec<Handler>>>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for NewHandlers {
    fn execute(&self, handler: F) {
        self.0.lock().push(Box::pin(handler));
    }
}

/// Lets the handler of a request at a peer URL add work to the connection's task. It is an extension of the request.
#[derive(Clone)]
pub struct SameTask(pub(super) NewHandlers);

impl SameTask {
    /// Runs `work` in the connection's task. Call this from the handler, because it does not wake the task. When the
    /// connection ends, `work` is polled once more and then dropped.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.0.execute(work);
    }
}

/// The running handlers of one connection. Dropping this value cancels them.
pub(super) struct Handlers {
    new_handlers: NewHandlers,
    running: FuturesUnordered<Handler>,
    cycle: Arc<PollCycle>,
    waker: Waker,
    /// Set when the HTTP library or its socket is woken. Without it, a round does not poll the connection.
    of_connection: WakeFlag,
}

impl Handlers {
    /// Runs the handlers that `new_handlers` collects.
    pub(super) fn new(new_handlers: NewHandlers) -> Handlers {
        let cycle = Arc::new(PollCycle::default());
        Handlers {
            new_handlers,
            running: FuturesUnordered::new(),
            waker: Waker::from(Arc::clone(&cycle)),
            cycle,
            of_connection: WakeFlag::new(),
        }
    }

    /// The number of unanswered requests.
    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    /// Polls the handlers one last time, so that they read what arrived just before the connection ended.
    pub(super) fn poll_last(&mut self) {
        while let Poll::Ready(Some(())) = self.running.poll_next_unpin(&mut Context::from_waker(&self.waker)) {}
    }

    /// Runs one poll cycle. Each round polls the handlers and then the connection. When a round causes no further
    /// wake-up, the cycle sends the write buffer, so all ready replies leave in one write.
    pub(super) fn poll_with<C: Future, S: AsyncWrite + Unpin>(
        &mut self,
        task: &mut Context<'_>,
        mut connection: Pin<&mut C>,
        written: &BufferedStream<S>,
    ) -> Poll<C::Output> {
        self.cycle.begin(task.waker());
        let context = &mut Context::from_waker(&self.waker);
        // Always poll the connection in the first round. The caller may have changed it, for example by starting its
        // shutdown, and that causes no wake-up.
        let mut must_poll = true;
        for _ in 0..ROUNDS_MAX {
            self.cycle.begin_round();
            while let Poll::Ready(Some(())) = self.running.poll_next_unpin(context) {}

            must_poll |= self.of_connection.take(&self.waker);
            let context = &mut self.of_connection.context();
            if std::mem::take(&mut must_poll)
                && let Poll::Ready(ended) = connection.as_mut().poll(context)
            {
                // Best effort: a client that misses the last bytes still sees the connection close.
                let _ = written.send(context);
                return Poll::Ready(ended);
            }
            let new_handlers = std::mem::take(&mut *self.new_handlers.0.lock());
            if !new_handlers.is_empty() {
                self.running.extend(new_handlers);
                continue;
            }
            if self.cycle.try_end() {
                if written.send(context) {
                    return Poll::Pending;
                }
                // The write failed. Poll the connection once more, so that it sees the error.
                must_poll = true;
            }
        }
        // Send the buffer and yield to other tasks.
        let _ = written.send(&mut self.of_connection.context());
        self.cycle.yield_to_runtime();
        Poll::Pending
    }
}
