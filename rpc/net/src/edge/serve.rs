//! The accept loop: one task per address, one per connection, ended together.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::warn;

use super::connection::{self, Protocol};
use super::connection_slots::{self, AddressSlots, ConnectionSlot};
use super::endpoint::Endpoint;
use super::limits::Limits;
use super::listen::{Accepted, Listener};
use super::router::ServerRoutes;
use super::tls::{self, Tls};
use super::when_woken::WhenWoken;

/// How long accepting pauses after an error that the next attempt would meet again, such as no file descriptor left.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// rustls reads 4 KiB at a time, which is less than most appends. Clients are too many for such a buffer each;
/// their reads bypass one of a single byte.
const PEER_READ_BYTES: usize = 64 << 10;

/// A listener with its share of the slots for connections. Clones share both.
#[derive(Clone)]
pub struct SharedListener {
    listener: Listener,
    slots: Arc<AddressSlots>,
}

impl SharedListener {
    /// Divides the slots among the listeners.
    pub fn share(listeners: Vec<Listener>, limits: &Limits) -> Vec<SharedListener> {
        let slots = connection_slots::share(limits.connections_max, listeners.iter().map(Listener::endpoint));
        let shared = |(listener, slots)| SharedListener { listener, slots: Arc::new(slots) };
        listeners.into_iter().zip(slots).map(shared).collect()
    }

    pub fn endpoint(&self) -> &Endpoint {
        self.listener.endpoint()
    }
}

/// The two ends of serving, each when its value turns true.
pub struct ServingEnds {
    /// No further connection is accepted.
    pub accepting: watch::Receiver<bool>,
    /// The open connections finish their requests and close.
    pub connections: watch::Receiver<bool>,
}

impl ServingEnds {
    pub fn at_once(stop: watch::Receiver<bool>) -> ServingEnds {
        ServingEnds { accepting: stop.clone(), connections: stop }
    }
}

/// Serves until `stop` turns true, then waits for every connection to finish its requests. Dropping the future closes the remaining
/// connections. Endpoints with TLS need `tls`.
pub async fn serve(
    listeners: Vec<Listener>,
    routes: ServerRoutes,
    tls: Option<Arc<Tls>>,
    limits: Limits,
    stop: watch::Receiver<bool>,
) {
    serve_shared(SharedListener::share(listeners, &limits), routes, tls, limits, ServingEnds::at_once(stop)).await;
}

/// Like `serve`, for listeners that another call may go on with while the connections of this one stay open.
///
/// The future is boxed, so that the HTTP server is compiled here, and not again in each crate that awaits it.
pub fn serve_shared(
    listeners: Vec<SharedListener>,
    routes: ServerRoutes,
    tls: Option<Arc<Tls>>,
    limits: Limits,
    ends: ServingEnds,
) -> BoxFuture<'static, ()> {
    Box::pin(serve_addresses(listeners, routes, tls, limits, ends))
}

async fn serve_addresses(
    listeners: Vec<SharedListener>,
    routes: ServerRoutes,
    tls: Option<Arc<Tls>>,
    limits: Limits,
    mut ends: ServingEnds,
) {
    let limits = Arc::new(limits);
    let mut addresses = JoinSet::new();
    for listener in listeners {
        let endpoint = listener.endpoint();
        let tls = endpoint.tls.then(|| tls.clone().expect("without certificates no endpoint has TLS"));
        let protocol = Protocol::new(
            routes.router(endpoint),
            routes.http2_ban(endpoint),
            Arc::clone(&limits),
            ends.connections.clone(),
        );
        addresses.spawn(serve_address(listener, tls, protocol, ends.accepting.clone()));
    }

    // Dropping the set ends the task.
    let following: JoinSet<()> = tls.map(Tls::follow_files).into_iter().collect();
    drop(ends.accepting.wait_for(|ended| *ended).await);
    drop(following);
    while addresses.join_next().await.is_some() {}
}

async fn serve_address(
    shared: SharedListener,
    tls: Option<Arc<Tls>>,
    protocol: Protocol,
    mut stop: watch::Receiver<bool>,
) {
    let SharedListener { listener, slots } = shared;
    let mut connections = JoinSet::new();
    let serve = |accepted, slot| serve_accepted(accepted, slot, tls.clone(), protocol.clone());
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = accept_all(&listener, serve, &slots, &mut connections) => {}
    }
    // From here on a connection attempt is refused; a socket file is gone.
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Accepts first and then waits for a slot, so that a quiet address reserves none. Each address may thus have one
/// unserved connection.
async fn accept_all<F>(
    listener: &Listener,
    serve: impl Fn(Accepted, ConnectionSlot) -> F,
    slots: &AddressSlots,
    connections: &mut JoinSet<()>,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut pause = PAUSE_MIN;
    loop {
        // The set keeps the result of each ended connection until it is joined.
        while connections.try_join_next().is_some() {}
        match listener.accept().await {
            Ok(accepted) => {
                pause = PAUSE_MIN;
                connections.spawn(serve(accepted, slots.find().await));
            }
            Err(error) if concerns_one_connection(&error) => {}
            Err(error) => {
                warn!(%error, ?pause, "cannot accept connections, trying again");
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
    }
}

/// The connection is closed before its slot is free.
async fn serve_accepted(accepted: Accepted, slot: ConnectionSlot, tls: Option<Arc<Tls>>, mut protocol: Protocol) {
    if !outlasts_hold(&accepted, &slot, tls.is_some(), &mut protocol).await {
        drop(accepted);
        return;
    }

    match accepted {
        Accepted::Tcp(stream, from) => {
            let reached = stream.local_addr().ok();
            serve_stream(
                stream,
                from,
                Some(from),
                &slot,
                tls,
                Protocol { reached, router: protocol.router.for_client(from), ..protocol },
            )
            .await;
        }
        Accepted::Unix(stream) => serve_stream(stream, "a unix socket", None, &slot, tls, protocol).await,
    }
}

/// Waits while the ban of HTTP/2 holds the connection, at most for the handshake timeout. False if the server stops
/// meanwhile, or needs the slot.
async fn outlasts_hold(accepted: &Accepted, slot: &ConnectionSlot, has_tls: bool, protocol: &mut Protocol) -> bool {
    let Protocol { http2_ban, limits, stop, .. } = protocol;
    tokio::select! {
        biased;
        _ = timeout(limits.handshake_timeout, http2_ban.hold(accepted.as_fd(), has_tls)) => true,
        _ = stop.wait_for(|stop| *stop) => false,
        () = slot.is_needed() => false,
    }
}

async fn serve_stream<S>(
    stream: S,
    from: impl Display,
    address: Option<SocketAddr>,
    slot: &ConnectionSlot,
    tls: Option<Arc<Tls>>,
    mut protocol: Protocol,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    protocol.refuses_http2 = protocol.http2_ban.applies();
    let Some(tls) = tls else { return connection::serve(stream, None, slot, protocol).await };
    let stream = BufReader::with_capacity(if protocol.router.serves_members() { PEER_READ_BYTES } else { 1 }, stream);
    let accepted = tokio::select! {
        accepted = Arc::clone(&tls).accept(stream, address, protocol.limits.handshake_timeout, protocol.refuses_http2) => accepted,
        // There is no request to finish yet.
        _ = protocol.stop.wait_for(|stop| *stop) => return,
        () = slot.is_needed() => return,
    };
    match accepted {
        Ok((stream, client)) => {
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
            tokio::select! {
                biased;
                why = WhenWoken::new(tls.until_refused(chain)) => warn!(%from, why, "an open connection is closed"),
                () = connection::serve(stream, client, slot, protocol) => {}
            }
        }
        Err(error) => tls::log_failure(&error, from),
    }
}

/// True if the client left before it was accepted; the next attempt needs no pause.
fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::Interrupted
            | ErrorKind::InvalidInput
            | ErrorKind::NotConnected
    )
}
