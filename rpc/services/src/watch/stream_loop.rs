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

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use rpc_net::memory::replies::Reservation;
use rpc_state::errors::RequestErrors;
use rpc_wire::convert::Command;
use rpc_wire::message_stream::MessagePart;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::{convert, status};
use storage::access::{Access, Caller, Judged};
use storage::{Entropy, Error, LargeRevision, StartAt, SystemEntropy, WatchId, WatchMessage, WatchSpec};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};
use tonic::Status;

use crate::watch::large_revision::{LargeRevisionReply, ReplyPart, WatchRead};
use crate::watch::session::Session;

/// The most commands that are accepted before messages are taken again. Each may queue a reply in the keyspace.
const COMMANDS_WAITING_MAX: usize = 128;

/// How often a stream polls for ready messages while a chunk of stored changes is being read for it.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The interval grows to this while the read waits, because thousands of streams may wait for memory at once.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The shortest period of progress answers.
const PROGRESS_MIN: Duration = Duration::from_millis(100);

pub(super) type Reply = Result<pb::WatchResponse, Status>;

/// A chunk of stored changes that is being read.
struct CatchUp {
    read: WatchRead<Result<Vec<LargeRevision>, Error>>,
    begun: Instant,
}

impl CatchUp {
    /// Reserves memory for the chunk, then reads it.
    fn begin(stream: Arc<impl Source>) -> CatchUp {
        CatchUp { read: WatchRead::begin(move || stream.catch_up()), begun: Instant::now() }
    }

    /// The time until the next poll for ready messages.
    fn pause(&self) -> Duration {
        (self.begun.elapsed() / 4).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)
    }
}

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
    /// The memory reserved for the last chunk, until its messages are answered.
    chunk: Option<Reservation>,
    /// The large revisions at which the last chunk has stopped.
    large: std::vec::IntoIter<LargeRevision>,
    /// The large revision that is being sent.
    large_reply: Option<Box<LargeRevisionReply>>,
    progress: Interval,
    /// The users and roles that the open watches were checked against, and a future for their next change.
    access: Arc<Access>,
    access_changed: BoxFuture<'static, ()>,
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
        let access = stream.access();
        WatchLoop {
            access_changed: stream.access_changed(Arc::clone(&access)),
            access,
            stream,
            requests,
            session,
            taken: Vec::new().into_iter(),
            outbox: VecDeque::new(),
            open: true,
            ended: false,
            catching_up: None,
            chunk: None,
            large: Vec::new().into_iter(),
            large_reply: None,
            progress: progress_ticks(progress),
            stopping: Box::pin(stopping),
        }
    }

    /// The responses, until the server stops. The last item is always an error.
    pub(super) fn answers(self) -> impl Stream<Item = Result<ReplyPart, Status>> + Send {
        stream::unfold(Some(Box::new(self)), async |running| {
            let mut running = running?;
            let reply = running.next().await;
            let running = reply.is_ok().then_some(running);
            Some((reply, running))
        })
    }

    /// The next answer.
    async fn next(&mut self) -> Result<ReplyPart, Status> {
        loop {
            if let Some(large_reply) = self.large_reply.take()
                && let Some(part) = Box::pin(self.next_part(large_reply)).await?
            {
                return Ok(part);
            }
            if let Some(answer) = self.answer()? {
                return Ok(MessagePart::Whole(answer));
            }
            self.chunk = None;
            if self.ended {
                return Err(status::stopped());
            }
            if let Some(large) = self.large.next() {
                self.follow_access()?;
                self.large_reply = self.session.large_reply(large).map(Box::new);
                continue;
            }

            self.refill()?;
            self.wait().await?;
            // `wait` has just polled for commands. So take the messages that ended it at once, without polling again.
            if self.taken.len() == 0 {
                self.refill()?;
            }
        }
    }

    /// The next part of a long answer; `None` at its end.
    async fn next_part(&mut self, large_reply: Box<LargeRevisionReply>) -> Result<Option<ReplyPart>, Status> {
        let next = tokio::select! {
            biased;
            () = &mut self.stopping => return Err(status::stopped()),
            next = large_reply.next(self.stream.errors()) => next?,
        };
        let (part, rest) = next.unzip();
        self.large_reply = rest;
        Ok(part)
    }

    /// The next response from the messages already taken.
    fn answer(&mut self) -> Result<Option<pb::WatchResponse>, Status> {
        while self.outbox.is_empty() {
            let Some(message) = self.taken.next() else { break };
            self.ended |= matches!(message, WatchMessage::Ended);
            let created = if let WatchMessage::Created { id, .. } = message { Some(id) } else { None };
            self.session.answer(message, &mut self.outbox);
            created.map_or(Ok(()), |id| self.session.authorize(id, &self.access))?;
        }
        Ok(self.outbox.pop_front())
    }

    /// Takes the ready messages. If there are none, starts catching up the watches that are behind.
    fn refill(&mut self) -> Result<(), Status> {
        self.taken = self.stream.take().into_iter();
        // After taking, so that no event that followed a revocation is sent.
        self.follow_access()?;
        let is_busy = self.taken.len() > 0 || self.large.len() > 0 || self.catching_up.is_some();
        if !is_busy && self.stream.is_behind() {
            self.catching_up = Some(CatchUp::begin(Arc::clone(&self.stream)));
        }
        Ok(())
    }

    /// Accepts commands, and waits until there may be something to answer.
    async fn wait(&mut self) -> Result<(), Status> {
        let taken = self.taken.len() > 0 || !self.outbox.is_empty();
        let catching_up = self.catching_up.is_some();
        let pause = self.catching_up.as_ref().map_or(POLL_INTERVAL, CatchUp::pause);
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
                outcome = finished(&mut self.catching_up, self.stream.errors()), if catching_up => {
                    let (large, reservation) = outcome?;
                    self.accept_chunk(large, reservation)?;
                }
                () = ready(()), if taken => {}
                () = &mut self.access_changed => self.follow_access()?,
                _ = self.progress.tick() => self.stream.tick(),
                () = sleep(pause), if catching_up => {}
                () = self.stream.changed(), if !catching_up => {}
                // Some commands have no answer, so no other branch may be ready at the limit.
                () = ready(()), if commands == COMMANDS_WAITING_MAX => {}
            }
            return Ok(());
        }
    }

    fn accept_chunk(&mut self, large: Vec<LargeRevision>, reservation: Reservation) -> Result<(), Status> {
        self.catching_up = None;
        self.chunk = Some(reservation);
        if !large.is_empty() {
            // The earlier messages of those watches go first, such as `Created`.
            self.taken = self.taken.by_ref().chain(self.stream.take()).collect::<Vec<_>>().into_iter();
            self.follow_access()?;
        }
        self.large = large.into_iter();
        Ok(())
    }

    /// Handles one request, or the end of them. Errors: there is no memory for a watch.
    fn receive(&mut self, request: Option<pb::WatchRequest>) -> Result<(), Status> {
        let Some(request) = request else {
            self.open = false;
            return Ok(());
        };
        match convert::watch_command(request) {
            Some(Command::Create { mut spec, fragment }) => {
                let verdict = if matches!(spec.start, StartAt::Revision(..0)) {
                    Ok(Caller::Nobody)
                } else {
                    self.stream.admit(&spec)
                };
                if verdict.is_err() {
                    // Clients match answers to requests by their order. The keyspace refuses this start in that order.
                    spec.start = StartAt::Revision(-1);
                }
                self.session.opening(&spec, fragment, verdict)?;
                self.stream.create(spec);
            }
            Some(Command::Cancel(id)) => self.stream.cancel(id),
            Some(Command::Progress) => self.stream.request_progress(),
            None => {}
        }
        Ok(())
    }

    /// Checks the permissions of all open watches again if users or roles changed. Errors: one is no longer permitted.
    fn follow_access(&mut self) -> Result<(), Status> {
        let access = self.stream.access();
        if !Arc::ptr_eq(&access, &self.access) {
            self.access_changed = self.stream.access_changed(Arc::clone(&access));
            self.access = access;
            self.session.authorize_all(&self.access)?;
        }
        Ok(())
    }
}

/// Waits until the chunk has been read. If no chunk is being read, it never resolves.
async fn finished(
    catching_up: &mut Option<CatchUp>,
    errors: &RequestErrors,
) -> Result<(Vec<LargeRevision>, Reservation), Status> {
    let Some(CatchUp { read, .. }) = catching_up else { return std::future::pending().await };
    let (large, reservation) = read.finished().await?;
    Ok((large.map_err(|error| errors.report(&error))?, reservation))
}

/// The progress ticks of one stream. The period is up to 10 % longer, so that streams do not tick together.
fn progress_ticks(period: Duration) -> Interval {
    let thousandths = u32::try_from(SystemEntropy.next_u64() % 100).unwrap_or(0);
    let period = period.max(PROGRESS_MIN);
    let period = period.saturating_add(period / 1000 * thousandths);
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

#[cfg(test)]
#[path = "stream_loop_tests.rs"]
mod tests;

/// Watches that share one ordered stream of messages; each method is that of [`storage::WatchStream`], and
/// `catch_up` is its `catch_up_in_pieces`.
pub(super) trait Source: Send + Sync + 'static {
    fn create(&self, spec: WatchSpec);
    fn cancel(&self, id: WatchId);
    fn request_progress(&self);
    fn tick(&self);
    fn take(&self) -> Vec<WatchMessage>;
    fn is_behind(&self) -> bool;
    fn catch_up(&self) -> Result<Vec<LargeRevision>, Error>;
    fn changed(&self) -> impl Future<Output = ()> + Send;
    /// Where a failed read is reported.
    fn errors(&self) -> &RequestErrors;
    /// The current users and roles.
    fn access(&self) -> Arc<Access>;
    /// Resolves when users or roles are no longer `known`.
    fn access_changed(&self, known: Arc<Access>) -> BoxFuture<'static, ()>;
    /// Returns the caller, if the stream's credentials allow this new watch now.
    fn admit(&self, spec: &WatchSpec) -> Judged<Caller>;
}
