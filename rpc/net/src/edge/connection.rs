//! Serves one connection, from its first bytes to an orderly end.
//!
//! The first bytes select HTTP/1.1 or HTTP/2, and must arrive within the handshake timeout. One task then runs the
//! socket, the HTTP library and all requests (`handlers.rs`). After each poll cycle it charges the connection's memory
//! to the budgets, and closes the connection if that memory does not fit.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use axum::response::Response;
use futures_util::future::Either;
use http::{Request, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, watch};
use tracing::{debug, warn};

use super::connection_memory::{ConnectionMemory, InputMeter};
use super::connection_slots::ConnectionSlot;
use super::gateway::{CloseReason, WebsocketSlot};
use super::handlers::{Handlers, NewHandlers, SameTask};
use super::http2::{FrameReader, Http2Ban, UnreadBodies};
use super::limits::Limits;
use super::origins::authority;
use super::reply_budget::UnsentReplies;
use super::router::{self, ConnectionAccounts, EndpointRouter};
use super::sender::ReachedAddress;
use super::tls::ClientName;
use super::when_woken::WhenWoken;
use super::write_buffer::BufferedStream;
use crate::meters::RareLine;

/// How long an evicted connection stays open. In that time the client receives GOAWAY, which tells it which requests
/// were not started.
pub(super) const CLOSE_GRACE: Duration = Duration::from_millis(100);

/// The most header lines in an HTTP/1 request. A request with more gets status 431.
const HTTP1_HEADERS_MAX: usize = 1000;

/// The most bytes in one read over HTTP/1. The library doubles its buffer whenever a read fills it, and keeps that
/// buffer while the connection is idle.
const HTTP1_READ_BYTES_MAX: usize = 30 << 10;

static NO_MEMORY: RareLine = RareLine::new();

/// The state that all connections of an address share.
#[derive(Clone)]
pub(super) struct Protocol {
    pub(super) router: EndpointRouter,
    pub(super) http2_ban: Http2Ban,
    /// True if the ban applied when the connection was accepted, or when its hold ended.
    pub(super) refuses_http2: bool,
    pub(super) limits: Arc<Limits>,
    pub(super) stop: watch::Receiver<bool>,
    /// The local address of a TCP connection.
    pub(super) reached: Option<SocketAddr>,
}

impl Protocol {
    /// The state for connections that `router` answers until `stop` becomes true.
    pub(super) fn new(
        router: EndpointRouter,
        http2_ban: Http2Ban,
        limits: Arc<Limits>,
        stop: watch::Receiver<bool>,
    ) -> Protocol {
        Protocol { router, http2_ban, refuses_http2: false, limits, stop, reached: None }
    }
}

fn builder(limits: &Limits, new_handlers: NewHandlers) -> Builder<NewHandlers> {
    let mut builder = Builder::new(new_handlers);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_timeout)
        .max_buf_size(limits.header_bytes_max as usize)
        .max_headers(HTTP1_HEADERS_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.advertised_streams_max())
        .max_header_list_size(limits.header_bytes_max)
        .max_pending_accept_reset_streams(limits.pending_resets_max)
        .max_local_error_reset_streams(limits.local_resets_max)
        .initial_stream_window_size(limits.stream_window_bytes)
        .initial_connection_window_size(limits.connection_window_bytes)
        .max_send_buf_size(limits.send_buffer_bytes)
        .keep_alive_interval(limits.keepalive_interval)
        .keep_alive_timeout(limits.keepalive_timeout);
    builder
}

/// Serves one connection until it ends, or until it is idle and another connection needs its slot. `client` is the
/// verified name from the client's certificate, if any. It is added to each request.
pub(super) async fn serve<S>(stream: S, client: Option<ClientName>, slot: &ConnectionSlot, protocol: Protocol)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let connection = Connection::new(client, slot, protocol);
    let builder = builder(&connection.protocol.limits, connection.new_handlers.clone());
    let mut task = ConnectionTask::new(&connection, stream);
    let service = service_fn(|request: Request<Incoming>| answer(&connection, request));
    let mut http = pin!(builder.serve_connection_with_upgrades(TokioIo::new(task.stream.clone()), service));

    let mut failure = WhenWoken::new(connection.failure());
    let mut state = State::Serving;
    loop {
        let next = tokio::select! {
            ended = poll_fn(|context| task.poll_http(context, http.as_mut())) => match ended {
                Ok(()) => break,
                Err(error) => {
                    debug!(%error, "connection ended");
                    State::Closed
                }
            },
            () = &mut failure => State::Closed,
            next = WhenWoken::new(connection.next_state(state)) => next,
        };
        if next == State::Closed {
            return;
        }
        if state == State::Serving {
            http.as_mut().graceful_shutdown();
        }
        state = next;
    }
    task.run_websocket(state).await;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Serving,
    /// Another connection needs the slot. This one closes after `CLOSE_GRACE`, unless a request is being answered.
    Evicted,
    /// The connection accepts no new request, and closes when the open ones are answered.
    Finishing,
    Closed,
}

/// The state that a connection's requests share with its task.
struct Connection<'a> {
    protocol: Protocol,
    slot: &'a ConnectionSlot,
    client: Option<ClientName>,
    accounts: Option<ConnectionAccounts>,
    input: Arc<InputMeter>,
    unread: Arc<UnreadBodies>,
    websocket: WebsocketSlot,
    new_handlers: NewHandlers,
    /// Notified by a request over HTTP/2 during the ban.
    banned: Notify,
}

impl<'a> Connection<'a> {
    fn new(client: Option<ClientName>, slot: &'a ConnectionSlot, protocol: Protocol) -> Connection<'a> {
        Connection {
            accounts: protocol.router.connection_accounts(),
            input: Arc::new(InputMeter::new(protocol.limits.header_bytes_max as usize)),
            unread: Arc::new(UnreadBodies::new(&protocol.limits)),
            websocket: WebsocketSlot::default(),
            new_handlers: NewHandlers::default(),
            banned: Notify::new(),
            protocol,
            slot,
            client,
        }
    }

    /// Resolves when the connection must close at once, whatever its `State`, and logs the reason.
    async fn failure(&self) {
        let late = async {
            tokio::time::sleep(self.protocol.limits.handshake_timeout).await;
            !self.input.has_sent_preface()
        };
        let stalled = async {
            match &self.accounts {
                Some(accounts) => accounts.unsent.stalled().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            true = late => debug!("connection closed: no greeting in time"),
            () = self.slot.is_cut_off() => debug!("connection closed: the memory of its unread reply is needed"),
            () = stalled => {
                warn!("a connection is closed: its client has stopped reading, and the memory of its replies is needed");
            }
        }
    }

    /// Waits for the event that ends `state`, and returns the next state.
    async fn next_state(&self, state: State) -> State {
        match state {
            State::Serving => {
                let mut stop = self.protocol.stop.clone();
                tokio::select! {
                    biased;
                    () = self.slot.is_needed() => if self.slot.is_unused() { State::Closed } else { State::Evicted },
                    _ = stop.wait_for(|stop| *stop) => State::Finishing,
                    () = self.banned.notified() => State::Finishing,
                }
            }
            State::Evicted => {
                tokio::time::sleep(CLOSE_GRACE).await;
                if !self.slot.is_in_use() {
                    return State::Closed;
                }
                // A request was in flight. An authenticated connection finishes its requests and then closes. The other
                // requests of an unauthenticated one may never end, so it is checked again instead.
                if self.slot.occupant().is_authenticated() { State::Finishing } else { State::Evicted }
            }
            State::Finishing | State::Closed => std::future::pending().await,
        }
    }
}

/// Runs a connection's I/O and its requests, and charges their memory.
struct ConnectionTask<'a, S> {
    connection: &'a Connection<'a>,
    memory: Option<ConnectionMemory>,
    stream: BufferedStream<MeteredStream<S>>,
    handlers: Handlers,
}

impl<'a, S: AsyncWrite + Unpin> ConnectionTask<'a, S> {
    fn new(connection: &'a Connection<'a>, stream: S) -> ConnectionTask<'a, S> {
        let Connection { protocol, accounts, input, unread, .. } = connection;
        let stream = BufferedStream::new(MeteredStream {
            stream,
            reader: FrameReader::default(),
            unread: Arc::clone(unread),
            input: Arc::clone(input),
            unsent: accounts.as_ref().map(|accounts| Arc::clone(&accounts.unsent)),
            refuses_http2: protocol.refuses_http2,
        });
        let memory =
            accounts.clone().map(|accounts| ConnectionMemory::new(accounts, Arc::clone(input), &protocol.limits));
        ConnectionTask { connection, memory, stream, handlers: Handlers::new(connection.new_handlers.clone()) }
    }

    /// Runs one poll cycle of the HTTP library and the handlers, and then charges the connection's memory.
    fn poll_http<F>(&mut self, context: &mut Context<'_>, mut http: Pin<&mut F>) -> Poll<Result<(), BoxError>>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let Connection { slot, accounts, unread, .. } = self.connection;
        let mut poll = || self.handlers.poll_with(context, http.as_mut(), &self.stream);
        let polled = match accounts {
            Some(accounts) => accounts.unsent.account.in_scope(poll),
            None => poll(),
        };

        if polled.is_ready() && self.connection.protocol.router.serves_members() {
            self.handlers.poll_last();
        }

        unread.drain_if_due(context);
        slot.count_calls(self.handlers.count());
        if self.memory.as_mut().is_some_and(|memory| !memory.fits(slot.occupant(), unread.backlog_bytes(), context)) {
            warn_of_no_memory();
            return Poll::Ready(Err("no memory for its requests".into()));
        }
        polled
    }

    /// Runs the websocket that the last request has opened, if any.
    async fn run_websocket(&mut self, state: State) {
        let Connection { protocol, slot, websocket, .. } = self.connection;
        let Some(call) = websocket.take() else { return };
        let mut call = Box::pin(call.run(close_request(slot, protocol.stop.clone(), state)));
        let polled = poll_fn(|context| {
            if self.memory.as_mut().is_some_and(|memory| !memory.head_fits(context)) {
                warn_of_no_memory();
                return Poll::Ready(());
            }
            self.handlers.poll_with(context, call.as_mut(), &self.stream)
        });
        polled.await;
    }
}

/// Answers a request, or refuses it if the connection has too many open calls.
///
/// The refusal is decided before the future is polled, so a refused request frees its memory at once. That matters
/// because the library may accept thousands of requests before the first is polled.
fn answer(
    connection: &Connection<'_>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response, Infallible>> + use<> {
    let (mut request, request_end) =
        connection.unread.register(connection.input.follow(request, connection.slot.occupant()));
    if let Some(client) = &connection.client {
        request.extensions_mut().insert(client.clone());
    }
    if connection.protocol.router.serves_members() {
        request.extensions_mut().insert(SameTask(connection.new_handlers.clone()));
    }
    // Only `MemberList` needs the address that the client dialled, and each extension costs an allocation.
    if let Some(local) = connection.protocol.reached
        && ["/MemberList", "/member/list"].iter().any(|end| request.uri().path().ends_with(end))
    {
        let dialled = authority(&request).to_owned();
        request.extensions_mut().insert(ReachedAddress { local, dialled });
    }
    if request.version() == Version::HTTP_11 {
        request.extensions_mut().insert(connection.websocket.clone());
    }
    if request.version() == Version::HTTP_2 && connection.protocol.http2_ban.applies() {
        connection.banned.notify_one();
    }

    let guard = move |response: Response| match request_end {
        Some(end) => end.guard(response),
        None => response,
    };
    let admitted = match connection.accounts.as_ref().map(|accounts| (accounts, accounts.calls.admit(&request))) {
        Some((_, Err(status))) => return Either::Left(std::future::ready(Ok(guard(router::refuse(&request, status))))),
        Some((accounts, Ok(call))) => Some((Arc::clone(&accounts.unsent), call)),
        None => None,
    };
    let router = connection.protocol.router.clone();
    let from = Arc::clone(connection.slot.occupant());
    Either::Right(async move {
        Ok(guard(match admitted {
            Some((unsent, call)) => unsent.answer(request, call, |request| router.answer(request, &from)).await,
            None => router.answer(request, &from).await,
        }))
    })
}

fn warn_of_no_memory() {
    if let Some(unsaid) = NO_MEMORY.is_due() {
        warn!(
            unsaid,
            "a connection is closed: there is no memory for its headers, open calls or unread requests, or for its reset streams"
        );
    }
}

/// Resolves when an idle websocket must close, because its slot is needed or the server stops. A call that is being
/// answered notices the stop by itself.
async fn close_request(slot: &ConnectionSlot, mut stop: watch::Receiver<bool>, state: State) -> CloseReason {
    let stopped = async {
        drop(stop.wait_for(|stop| *stop).await);
        !slot.is_in_use()
    };
    tokio::select! {
        () = std::future::ready(()), if state == State::Evicted => CloseReason::slot_is_needed(),
        () = slot.is_needed() => CloseReason::slot_is_needed(),
        true = stopped => CloseReason::server_stops(),
    }
}

/// The socket as the HTTP library sees it. It counts the bytes read and written, and passes the input through the
/// `FrameReader`, and the output of HTTP/2 through its writer.
struct MeteredStream<S> {
    stream: S,
    reader: FrameReader,
    unread: Arc<UnreadBodies>,
    input: Arc<InputMeter>,
    unsent: Option<Arc<UnsentReplies>>,
    refuses_http2: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for MeteredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let MeteredStream { stream, reader, unread, input, refuses_http2, .. } = &mut *self;
        // Pause only when the reader has no frames left to deliver. The end of a pause resets the count of small
        // frames, so the library must have received all frames that were counted.
        if reader.is_caught_up() && unread.pause_if_due() {
            return Poll::Pending;
        }

        let polled = if input.is_http1() && buffer.remaining() > HTTP1_READ_BYTES_MAX {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(HTTP1_READ_BYTES_MAX));
            let polled = reader.poll_read(stream, context, &mut part);
            let bytes = part.filled().len();
            buffer.advance(bytes);
            polled
        } else {
            reader.poll_read(stream, context, buffer)
        };

        if polled.is_ready() && reader.is_http2() && *refuses_http2 {
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::other("HTTP/2 is not served now")));
        }

        // A write that fails here fails for the library too.
        drop(reader.writer.poll_updates(stream, context));

        let frames = reader.take_counts();
        unread.count_small_frames(frames.small_frames);
        input.add(buffer.filled().len() - before, frames);
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let MeteredStream { stream, reader, input, unsent, .. } = &mut *self;
        let written = if reader.is_http2() {
            reader.writer.poll_write(stream, context, slices)
        } else {
            Pin::new(stream).poll_write_vectored(context, slices)
        };

        input.add_error_resets(reader.writer.take_error_resets());
        if let (Some(unsent), Poll::Ready(Ok(bytes))) = (unsent, &written) {
            unsent.wrote(*bytes);
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let MeteredStream { stream, reader, .. } = &mut *self;
        std::task::ready!(reader.writer.poll_updates(stream, context))?;
        Pin::new(stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
