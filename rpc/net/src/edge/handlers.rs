//! Runs the requests of one connection inside the connection's task.
//!
//! The HTTP/2 library would spawn a task per request. Requests that wait for the same sync finish together, but each reply would be a
//! separate write, because the task woken last runs first. In one task all ready replies become one write (`write_buffer.rs`) and one wake-up.
//! A call that may block for long runs on another thread (`Context::read`).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper::rt::Executor;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;

use super::poll_cycle::Turn;
use super::when_woken::WakeFlag;
use super::write_buffer::BufferedStream;

/// How many times wake-ups may extend a turn before the task yields.
const ROUNDS_MAX: usize = 16;

type Handler = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Collects the new requests of a connection; clones share them.
#[derive(Clone, Default)]
pub(super) struct NewHandlers(Arc<Mutex<Vec<Handler>>>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for NewHandlers {
    fn execute(&self, handler: F) {
        self.0.lock().push(Box::pin(handler));
    }
}

/// An extension of a request at a peer URL. Its handler can give the connection's task further work.
#[derive(Clone)]
pub struct SameTask(pub(super) NewHandlers);

impl SameTask {
    /// Call this within the handler. The work ends with the connection, after a last poll.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.0.execute(work);
    }
}

/// The requests of a connection that are not answered yet. Dropping it ends them.
pub(super) struct Handlers {
    new_handlers: NewHandlers,
    running: FuturesUnordered<Handler>,
    cycle: Arc<Turn>,
    waker: Waker,
    /// The wake-ups of the HTTP library and its socket.
    of_connection: WakeFlag,
}

impl Handlers {
    /// Runs the requests that `new_handlers` collects.
    pub(super) fn new(new_handlers: NewHandlers) -> Handlers {
        let cycle = Arc::new(Turn::default());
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

    /// Lets the requests read what arrived just before the connection's end.
    pub(super) fn poll_last(&mut self) {
        while let Poll::Ready(Some(())) = self.running.poll_next_unpin(&mut Context::from_waker(&self.waker)) {}
    }

    /// Polls the requests and the connection in turn, so that ready replies are written together; then sends the buffer.
    pub(super) fn poll_with<C: Future, S: AsyncWrite + Unpin>(
        &mut self,
        task: &mut Context<'_>,
        mut connection: Pin<&mut C>,
        written: &BufferedStream<S>,
    ) -> Poll<C::Output> {
        self.cycle.begin(task.waker());
        let context = &mut Context::from_waker(&self.waker);
        // The caller may have changed the connection, which wakes nobody.
        let mut must_poll = true;
        for _ in 0..ROUNDS_MAX {
            self.cycle.go_on();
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
            if self.cycle.rest() {
                if written.send(context) {
                    return Poll::Pending;
                }
                // One more poll reports the error to the connection.
                must_poll = true;
            }
        }
        // Send the buffer and yield to other tasks.
        let _ = written.send(&mut self.of_connection.context());
        self.cycle.pause();
        Poll::Pending
    }
}
