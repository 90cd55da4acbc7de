//! One connection: HTTP/1.1 or HTTP/2 by its first bytes, with limits, a deadline for the greeting and an orderly end.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::future::Either;
use http::{Request, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tracing::{debug, warn};

use super::authority::TolerantReader;
use super::connection_memory::{ConnectionMemory, InputMeter};
use super::connection_slots::{ConnectionPlace, Occupant};
use super::front::{self, ConnectionAccounts, Front};
use super::gateway::{Farewell, WebsocketSlot};
use super::handlers::{Begun, Handlers};
use super::http2_ban::Http2Ban;
use super::limits::Limits;
use super::listen::ReachedAddress;
use super::reply_budget::UnsentReplies;
use super::small_frames::FrameMerger;
use super::tls::ClientName;
use super::unread_bodies::UnreadBodies;
use super::write_buffer::Gathered;
use crate::meters::RareLine;

/// The greeting: HTTP/2's preface and the head of the SETTINGS frame after it. Clients connect ahead of their first request, so demanding a
/// request too would close good connections.
const GREETING_BYTES: usize = 24 + 9;

/// Time for an evicted client to receive GOAWAY, which tells it which requests were not started.
pub(super) const GOODBYE: Duration = Duration::from_millis(100);

/// Header lines of an HTTP/1 request; a request with more gets status 431.
const HTTP1_HEADERS_MAX: usize = 1000;

/// The most bytes of one read over HTTP/1. The library doubles its buffer whenever a read fills it, and an idle connection keeps it.
const HTTP1_READ_BYTES_MAX: usize = 30 << 10;

static NO_MEMORY: RareLine = RareLine::new();

/// The state that all connections of an address share.
#[derive(Clone)]
pub(super) struct Protocol {
    pub(super) front: Front,
    pub(super) http2_ban: Http2Ban,
    pub(super) limits: Arc<Limits>,
    pub(super) stop: watch::Receiver<bool>,
    /// The local address of a TCP connection.
    pub(super) reached: Option<ReachedAddress>,
}

impl Protocol {
    /// Connections that are answered by `front` until `stop` turns true.
    pub(super) fn new(front: Front, http2_ban: Http2Ban, limits: Arc<Limits>, stop: watch::Receiver<bool>) -> Protocol {
        Protocol { front, http2_ban, limits, stop, reached: None }
    }
}

fn builder(limits: &Limits, begun: Begun) -> Builder<Begun> {
    let mut builder = Builder::new(begun);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_timeout)
        .max_buf_size(limits.header_bytes_max as usize)
        .max_headers(HTTP1_HEADERS_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams_max)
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

/// Serves one connection until it ends, or until it is idle and its place is needed. Requests carry the client's verified name, if any.
pub(super) async fn serve<S>(stream: S, client: Option<ClientName>, place: &ConnectionPlace, protocol: Protocol)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Protocol { front, http2_ban, limits, mut stop, reached } = protocol;
    let begun = Begun::default();
    let builder = builder(&limits, begun.clone());
    let mut handlers = Handlers::new(begun);
    let greeting = Greeting::default();
    let input = Arc::new(InputMeter::new(limits.header_bytes_max as usize));
    let unread = Arc::new(UnreadBodies::new(&limits));
    let accounts = front.connection_accounts();
    let unsent = accounts.as_ref().map(|accounts| Arc::clone(&accounts.unsent));
    let stream = Gathered::new(Greeted {
        stream,
        reader: TolerantReader::default(),
        merger: FrameMerger::default(),
        unread: Arc::clone(&unread),
        greeting: greeting.clone(),
        input: Arc::clone(&input),
        unsent: unsent.clone(),
        http2_ban,
    });
    let websocket = WebsocketSlot::default();
    let service = service_fn(|request: Request<Incoming>| {
        greeting.complete();
        let mut request = unread.register(input.follow(request));
        if let Some(client) = &client {
            request.extensions_mut().insert(client.clone());
        }
        // Only this method needs the address, and an extension costs an allocation.
        if let Some(reached) =
            reached.filter(|_| ["/MemberList", "/member/list"].iter().any(|end| request.uri().path().ends_with(end)))
        {
            request.extensions_mut().insert(reached);
        }
        if request.version() == Version::HTTP_11 {
            request.extensions_mut().insert(websocket.clone());
        }
        answer(front.clone(), request, Arc::clone(place.occupant()), accounts.as_ref())
    });
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream.clone()), service));
    let mut late = pin!(greeting.overdue(&limits));
    let mut cut_off = pin!(place.is_cut_off());
    let mut stalled = pin!(async {
        match &unsent {
            Some(unsent) => unsent.stalled().await,
            None => std::future::pending().await,
        }
    });
    let mut memory = accounts.clone().map(|accounts| ConnectionMemory::new(accounts, Arc::clone(&input)));
    let mut stopping = false;
    let mut goodbye = false;
    loop {
        let turn = poll_fn(|context| {
            let mut poll = || handlers.poll_with(context, connection.as_mut(), &stream);
            let polled = match &unsent {
                Some(unsent) => unsent.account.turn(poll),
                None => poll(),
            };
            unread.drain_if_due(context);
            place.count_calls(handlers.count());
            if memory.as_mut().is_some_and(|memory| !memory.fits(place.occupant(), unread.backlog_bytes(), context)) {
                warn_of_no_memory();
                return Poll::Ready(Err("no memory for its requests".into()));
            }
            polled
        });
        tokio::select! {
            ended = turn => {
                if let Err(error) = ended {
                    debug!(%error, "connection ended");
                    return;
                }
                break;
            }
            () = &mut late => {
                debug!("connection closed: no greeting in time");
                return;
            }
            () = &mut cut_off => {
                debug!("connection closed: the memory of its unread reply is needed");
                return;
            }
            () = &mut stalled => {
                warn!("a connection is closed: its client has stopped reading, and the memory of its replies is needed");
                return;
            }
            () = place.is_needed(), if !stopping => {
                if place.is_unused() {
                    return;
                }
                stopping = true;
                goodbye = true;
                connection.as_mut().graceful_shutdown();
            }
            () = tokio::time::sleep(GOODBYE), if goodbye => {
                if !place.is_in_use() {
                    return;
                }
                // A request was in flight; the connection closes after answering it. A stranger's other requests may never end.
                goodbye = !place.occupant().is_known();
            }
            _ = stop.wait_for(|stop| *stop), if !stopping => {
                stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    }
    if let Some(call) = websocket.take() {
        let mut call = Box::pin(call.run(dismissal(place, stop, goodbye)));
        let turn = poll_fn(|context| {
            if memory.as_mut().is_some_and(|memory| !memory.head_fits(context)) {
                warn_of_no_memory();
                return Poll::Ready(());
            }
            handlers.poll_with(context, call.as_mut(), &stream)
        });
        turn.await;
    }
}

/// Answers a request, or refuses it if the connection has too many open calls. A refused request is dropped at once: the library may accept
/// thousands before the first is polled.
fn answer(
    front: Front,
    request: Request<Body>,
    from: Arc<Occupant>,
    accounts: Option<&ConnectionAccounts>,
) -> impl Future<Output = Result<Response, Infallible>> + use<> {
    let admitted = match accounts.map(|accounts| (accounts, accounts.calls.admit(&request))) {
        Some((_, Err(status))) => return Either::Left(std::future::ready(Ok(front::refuse(&request, status)))),
        Some((accounts, Ok(call))) => Some((Arc::clone(&accounts.unsent), call)),
        None => None,
    };
    Either::Right(async move {
        Ok(match admitted {
            Some((unsent, call)) => unsent.answer(request, call, |request| front.answer(request, &from)).await,
            None => front.answer(request, &from).await,
        })
    })
}

fn warn_of_no_memory() {
    if let Some(unsaid) = NO_MEMORY.is_due() {
        warn!(unsaid, "a connection is closed: there is no memory for its headers, open calls or unread requests");
    }
}

/// Resolves when an idle websocket must end. A call that is being answered notices a stop itself.
async fn dismissal(place: &ConnectionPlace, mut stop: watch::Receiver<bool>, is_evicted: bool) -> Farewell {
    let stopped = async {
        drop(stop.wait_for(|stop| *stop).await);
        !place.is_in_use()
    };
    tokio::select! {
        () = std::future::ready(()), if is_evicted => Farewell::place_is_needed(),
        () = place.is_needed() => Farewell::place_is_needed(),
        true = stopped => Farewell::server_stops(),
    }
}

/// How much a client has sent of its greeting.
#[derive(Clone, Debug, Default)]
struct Greeting(Arc<AtomicUsize>);

impl Greeting {
    fn received(&self, bytes: usize) {
        if self.0.load(Ordering::Relaxed) < GREETING_BYTES {
            self.0.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn complete(&self) {
        self.0.store(GREETING_BYTES, Ordering::Relaxed);
    }

    /// Resolves when the time is up without a greeting; never if there was one.
    async fn overdue(&self, limits: &Limits) {
        tokio::time::sleep(limits.handshake_timeout).await;
        if self.0.load(Ordering::Relaxed) >= GREETING_BYTES {
            std::future::pending::<()>().await;
        }
    }
}

/// A stream that counts the bytes it reads and writes.
struct Greeted<S> {
    stream: S,
    reader: TolerantReader,
    merger: FrameMerger,
    unread: Arc<UnreadBodies>,
    greeting: Greeting,
    input: Arc<InputMeter>,
    unsent: Option<Arc<UnsentReplies>>,
    http2_ban: Http2Ban,
}

impl<S> Greeted<S> {
    fn count(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let (Some(unsent), Poll::Ready(Ok(bytes))) = (&self.unsent, &written) {
            unsent.wrote(*bytes);
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Greeted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let Greeted { stream, reader, merger, unread, greeting, input, http2_ban, .. } = &mut *self;
        if unread.pause_if_due() {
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

        if polled.is_ready() && reader.is_http2() && http2_ban.applies() {
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::other("HTTP/2 is not served now")));
        }

        let merged = merger.merge(buffer.filled_mut().split_at_mut(before).1);
        buffer.set_filled(before + merged.bytes);
        unread.count_small_frames(merged.small_frames);

        greeting.received(buffer.filled().len() - before);
        input.add(buffer.filled().len() - before, reader);
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Greeted<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.count(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.count(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
