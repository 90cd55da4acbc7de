//! Connections to other members, in the clear or with TLS.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{Request, Uri};
use hyper::rt::Executor;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rpc_net::edge::{self, DialledStream};
use storage::{Clock, SystemClock};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use super::dial_error::DialError;
use crate::protocol::{
    LARGE_BYTES, Lane, Login, MEDIA_TYPE, PATH, PacketStream, PeerAnswer, PeerGreeting, PeerQuestion, headers,
};
use crate::settings::{MemberSettings, PeerTrust};

/// A connection that is made when it is needed, and again after it broke. A silent one breaks after three election
/// timeouts: TCP alone would take minutes to find a healed network. Errors are one line.
pub fn channel(url: &str, trust: &PeerTrust, election: Duration, lane: Lane) -> Result<Channel, String> {
    channel_on(TokioExecutor::new(), url, trust, election, lane)
}

/// The same with another place for its tasks.
pub(super) fn channel_on(
    tasks: impl Executor<BoxFuture<'static, ()>> + Send + Sync + 'static,
    url: &str,
    trust: &PeerTrust,
    election: Duration,
    lane: Lane,
) -> Result<Channel, String> {
    // The connector encrypts; to the library above it the connection is an ordinary one.
    let endpoint = Endpoint::from_shared(url.replacen("https://", "http://", 1)).map_err(|error| error.to_string())?;
    let patience = election.max(Duration::from_secs(1));
    let ping_timeout = match lane {
        Lane::Signals => 2 * patience,
        // The ping waits behind the entries, and a slow link is not a dead one.
        Lane::Entries => 60 * patience,
    };
    let endpoint = endpoint
        .executor(tasks)
        .http2_keep_alive_interval(patience)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true);

    let limit = 2 * patience;
    if url.starts_with("unix") {
        return Ok(endpoint.connect_lazy());
    }
    if !url.starts_with("https://") {
        let source = trust.source;
        let connector = move |uri| async move { open(&uri, source, limit).await.map(TokioIo::new) };
        return Ok(endpoint.connect_with_connector_lazy(tower::service_fn(connector)));
    }
    let trust = trust.clone();
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |uri| {
        let trust = trust.clone();
        async move { open_tls(&uri, &trust, limit).await.map(TokioIo::new) }
    })))
}

/// `limit` does not count the lookup of the name.
pub(super) async fn open(uri: &Uri, source: Option<IpAddr>, limit: Duration) -> io::Result<TcpStream> {
    edge::connect(host(uri), uri.port_u16().ok_or_else(|| io::Error::other("its URL has no port"))?, source, limit)
        .await
}

async fn open_tls(uri: &Uri, trust: &PeerTrust, limit: Duration) -> io::Result<DialledStream> {
    let stream = open(uri, trust.source, limit).await?;
    timeout(limit, trust.shake_hands(host(uri), stream, b"h2")).await?
}

pub(super) fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// A connection is dead when its signs of life stay away for so long. Unlike pings, they never wait behind other data.
pub(crate) fn silence_max(settings: &MemberSettings) -> Duration {
    6 * settings.election.max(Duration::from_secs(1))
}

/// Sends a question, and waits for the first packet of the answer.
pub async fn ask(
    channel: Channel,
    greeting: PeerGreeting,
    question: &PeerQuestion,
    login: Option<&Login>,
) -> Result<(PeerAnswer, PacketStream), DialError> {
    let mut rest = call(channel, greeting, question, login, stream::empty()).await?;
    Ok((rest.next(LARGE_BYTES).await?, rest))
}

/// Sends a question and the packets of `more`; returns when the answer begins.
pub(super) async fn call(
    channel: Channel,
    greeting: PeerGreeting,
    question: &PeerQuestion,
    login: Option<&Login>,
    more: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Result<PacketStream, DialError> {
    let request = headers::write(Request::post(PATH).header(CONTENT_TYPE, MEDIA_TYPE), &greeting, login);
    let first = cluster::packet(&(PeerGreeting { wall_ms: SystemClock::new().wall_ms(), ..greeting }, question));
    let body = Body::from_stream(stream::iter([first]).chain(more).map(|bytes| io::Result::Ok(Bytes::from(bytes))));
    let request = request.body(tonic::body::Body::new(body)).expect("the headers are constants or base64");
    let response = channel.oneshot(request).await.map_err(|error| DialError::of_transport(&error))?;
    if response.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != MEDIA_TYPE) {
        return Err(DialError::UnknownProtocol);
    }
    Ok(PacketStream::new(Body::new(response.into_body())))
}
