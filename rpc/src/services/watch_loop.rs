//! The loop of one watch stream. It receives commands and sends messages; neither direction blocks the other.
//!
//! The loop runs when the connection polls the response stream. So no separate task is woken, and the messages of many
//! streams on one connection are sent together.
//!
//! Memory stays bounded if the client stops reading. The loop is then not polled, so it accepts no commands and takes
//! no messages. The keyspace bounds its own queue, and the watches catch up later.

use std::collections::VecDeque;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use storage::{Entropy, Error, SystemEntropy, WatchId, WatchMessage, WatchSpec, WatchStream};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};
use tonic::Status;

use crate::services::watch_session::Session;
use crate::wire::convert::Command;
use crate::wire::pb::etcdserverpb as pb;
use crate::wire::{convert, status};

/// The commands accepted between two takes: each may queue an answer in the keyspace.
const COMMANDS_WAITING_MAX: usize = 128;

/// How often a stream looks for ready messages while a chunk of stored changes is being read for it.
const LOOK: Duration = Duration::from_millis(2);

/// The shortest period of progress answers.
const PROGRESS_MIN: Duration = Duration::from_millis(100);

pub(super) type Reply = Result<pb::WatchResponse, Status>;

/// A chunk of stored changes that is being read.
type CatchUp = JoinHandle<Result<(), Error>>;

/// One stream: watches from `S`, commands from `R`, until `F`.
pub(super) struct WatchLoop<S, R, F> {
    stream: Arc<S>,
    requests: R,
    session: Session,
    /// Messages taken from the keyspace.
    taken: std::vec::IntoIter<WatchMessage>,
    /// The responses built from the most recent message.
    outbox: VecDeque<pb::WatchResponse>,
    /// False once the client closed its side; the stream goes on.
    open: bool,
    /// True once the keyspace ended.
    ended: bool,
    catching_up: Option<CatchUp>,
    progress: Interval,
    stopping: Pin<Box<F>>,
}

impl<S, R, F> WatchLoop<S, R, F>
where
    S: Source,
    R: Stream<Item = Result<pb::WatchRequest, Status>> + Unpin + Send,
    F: Future<Output = ()> + Send,
{
    /// A stream without watches, with progress answers every `progress`, that ends when `stopping` does.
    pub(super) fn new(stream: Arc<S>, requests: R, session: Session, progress: Duration, stopping: F) -> Self {
        WatchLoop {
            stream,
            requests,
            session,
            taken: Vec::new().into_iter(),
            outbox: VecDeque::new(),
            open: true,
            ended: false,
            catching_up: None,
            progress: progress_ticks(progress),
            stopping: Box::pin(stopping),
        }
    }

    /// The responses, until the server stops. The last item is always an error.
    pub(super) fn answers(self) -> impl Stream<Item = Reply> + Send {
        stream::unfold(Some(Box::new(self)), async |running| {
            let mut running = running?;
            let reply = running.next().await;
            let running = reply.is_ok().then_some(running);
            Some((reply, running))
        })
    }

    /// The next answer.
    async fn next(&mut self) -> Reply {
        loop {
            if let Some(answer) = self.answer() {
                return Ok(answer);
            }
            if self.ended {
                return Err(status::stopped());
            }
            self.refill();
            self.wait().await?;
        }
    }

    /// The next response from the messages already taken.
    fn answer(&mut self) -> Option<pb::WatchResponse> {
        while self.outbox.is_empty() {
            let message = self.taken.next()?;
            self.ended |= matches!(message, WatchMessage::Ended);
            self.session.answer(message, &mut self.outbox);
        }
        self.outbox.pop_front()
    }

    /// Takes the ready messages. If there are none, starts catching up the watches that are behind.
    fn refill(&mut self) {
        self.taken = self.stream.take().into_iter();
        if self.taken.len() == 0 && self.catching_up.is_none() && self.stream.is_behind() {
            let stream = Arc::clone(&self.stream);
            self.catching_up = Some(tokio::task::spawn_blocking(move || stream.catch_up()));
        }
    }

    /// Accepts commands, and waits until there may be something to answer.
    async fn wait(&mut self) -> Result<(), Status> {
        let taken = self.taken.len() > 0;
        let catching_up = self.catching_up.is_some();
        let mut commands = 0;
        loop {
            tokio::select! {
                // Check stop signals and client requests first, so that a busy stream cannot starve them.
                biased;
                () = &mut self.stopping => return Err(status::stopped()),
                () = self.session.must_end() => return Err(status::no_memory()),
                request = self.requests.next(), if self.open && commands < COMMANDS_WAITING_MAX => {
                    self.receive(request.transpose()?)?;
                    commands += 1;
                    continue;
                }
                outcome = finished(&mut self.catching_up), if catching_up => {
                    self.catching_up = None;
                    caught_up(outcome)?;
                }
                () = ready(()), if taken => {}
                _ = self.progress.tick() => self.stream.tick(),
                () = sleep(LOOK), if catching_up => {}
                () = self.stream.changed(), if !catching_up => {}
            }
            return Ok(());
        }
    }

    /// Handles one request, or the end of them. Errors: there is no memory for a watch.
    fn receive(&mut self, request: Option<pb::WatchRequest>) -> Result<(), Status> {
        let Some(request) = request else {
            self.open = false;
            return Ok(());
        };
        match convert::watch_command(request) {
            Some(Command::Create { spec, fragment }) => {
                self.session.opening(&spec, fragment)?;
                self.stream.create(spec);
            }
            Some(Command::Cancel(id)) => self.stream.cancel(id),
            Some(Command::Progress) => self.stream.request_progress(),
            None => {}
        }
        Ok(())
    }
}

fn caught_up(outcome: Result<Result<(), Error>, JoinError>) -> Result<(), Status> {
    outcome.map_err(|_| status::stopped())?.map_err(|error| status::of(&error))
}

/// Waits for a chunk to be read; for ever if none is.
async fn finished(catching_up: &mut Option<CatchUp>) -> Result<Result<(), Error>, JoinError> {
    match catching_up {
        Some(handle) => handle.await,
        None => std::future::pending().await,
    }
}

/// The progress ticks of one stream. The period is up to 10 % longer, so that streams do not tick in step.
fn progress_ticks(period: Duration) -> Interval {
    let thousandths = u32::try_from(SystemEntropy.next_u64() % 100).unwrap_or(0);
    let period = period.max(PROGRESS_MIN);
    let period = period.saturating_add(period / 1000 * thousandths);
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

#[cfg(test)]
#[path = "watch_loop_tests.rs"]
mod tests;

/// Watches that share one ordered stream of messages; each method is that of [`WatchStream`].
pub(super) trait Source: Send + Sync + 'static {
    fn create(&self, spec: WatchSpec);
    fn cancel(&self, id: WatchId);
    fn request_progress(&self);
    fn tick(&self);
    fn take(&self) -> Vec<WatchMessage>;
    fn is_behind(&self) -> bool;
    fn catch_up(&self) -> Result<(), Error>;
    fn changed(&self) -> impl Future<Output = ()> + Send;
}

impl Source for WatchStream {
    fn create(&self, spec: WatchSpec) {
        WatchStream::create(self, spec);
    }

    fn cancel(&self, id: WatchId) {
        WatchStream::cancel(self, id);
    }

    fn request_progress(&self) {
        WatchStream::request_progress(self);
    }

    fn tick(&self) {
        WatchStream::tick(self);
    }

    fn take(&self) -> Vec<WatchMessage> {
        WatchStream::take(self)
    }

    fn is_behind(&self) -> bool {
        WatchStream::is_behind(self)
    }

    fn catch_up(&self) -> Result<(), Error> {
        WatchStream::catch_up(self)
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        WatchStream::changed(self)
    }
}
