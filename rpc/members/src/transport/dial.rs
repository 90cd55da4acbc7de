//! Connections to other members, in the clear or with TLS.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use axum::body::Body;
use http::header::CONTENT_TYPE;
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rpc_net::edge;
use rpc_net::edge::member_url::MemberUrl;
use storage::{Clock, SystemClock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use super::dial_error::DialError;
use crate::protocol::{
    LARGE_BYTES, Lane, Login, MEDIA_TYPE, PATH, PacketStream, PeerAnswer, PeerGreeting, PeerQuestion, headers,
};
use crate::settings::{MemberSettings, PeerTrust};

/// A byte stream to a peer: TCP, TLS or a Unix socket.
pub(super) trait PeerSocket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> PeerSocket for S {}

/// A peer URL, and how to dial it.
#[derive(Clone)]
pub(super) struct PeerAddress {
    url: String,
    authority: Authority,
    trust: PeerTrust,
    /// The unit of all timeouts: the election timeout, but at least a second.
    pub(super) timeout_unit: Duration,
}

impl PeerAddress {
    /// Parses a peer URL. The error is a one-line message.
    pub(super) fn new(url: &str, trust: &PeerTrust, election: Duration) -> Result<PeerAddress, String> {
        let with_host = if socket_path(url).is_some() { "http://localhost" } else { url };
        let uri = with_host.parse::<Uri>().map_err(|error| error.to_string())?;
        let authority = uri.into_parts().authority.ok_or("its URL has no host")?;

        let timeout_unit = election.max(Duration::from_secs(1));
        Ok(PeerAddress { url: url.to_owned(), authority, trust: trust.clone(), timeout_unit })
    }

    /// Builds the URI for requests to this peer. Its scheme is always `http`: `connect` does the TLS, and the HTTP
    /// libraries see a plain connection.
    pub(super) fn request_uri(&self) -> Uri {
        let uri = Uri::builder().scheme(Scheme::HTTP).authority(self.authority.clone()).path_and_query(PATH);
        uri.build().expect("each part is valid")
    }

    pub(super) fn ping_timeout(&self, lane: Lane) -> Duration {
        match lane {
            Lane::Signals => 2 * self.timeout_unit,
            // Allow much longer here: an HTTP/2 ping queues behind the Raft entries, and a slow link must not count as
            // dead.
            Lane::Entries => 60 * self.timeout_unit,
        }
    }

    pub(super) async fn connect(&self) -> io::Result<Box<dyn PeerSocket>> {
        if let Some(path) = socket_path(&self.url) {
            return Ok(Box::new(UnixStream::connect(path).await?));
        }

        let uri = self.request_uri();
        let limit = 2 * self.timeout_unit;
        let stream = open(&uri, self.trust.source, limit).await?;
        if !MemberUrl::is_https(&self.url) {
            return Ok(Box::new(stream));
        }
        Ok(Box::new(timeout(limit, self.trust.shake_hands(host(&uri), stream, b"h2")).await??))
    }
}

fn socket_path(url: &str) -> Option<&str> {
    url.strip_prefix("unix://").or_else(|| url.strip_prefix("unix:"))
}

/// A channel that connects when needed, and reconnects after a failure. It drops a silent connection after three
/// election timeouts of at least a second each (61 for `Lane::Entries`), because after a network partition TCP alone
/// would take minutes to resume. The error is a one-line message.
pub fn channel(url: &str, trust: &PeerTrust, election: Duration, lane: Lane) -> Result<Channel, String> {
    let address = PeerAddress::new(url, trust, election)?;
    let endpoint = Endpoint::from(address.request_uri())
        .http2_keep_alive_interval(address.timeout_unit)
        .keep_alive_timeout(address.ping_timeout(lane))
        .keep_alive_while_idle(true);

    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let address = address.clone();
        async move { address.connect().await.map(TokioIo::new) }
    })))
}

/// Opens a TCP connection within `limit`, not counting the DNS lookup.
pub(super) async fn open(uri: &Uri, source: Option<IpAddr>, limit: Duration) -> io::Result<TcpStream> {
    edge::connect(host(uri), uri.port_u16().ok_or_else(|| io::Error::other("its URL has no port"))?, source, limit)
        .await
}

pub(super) fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Returns how long a response may go without a keep-alive (`PeerAnswer::Listening`) before its connection counts as
/// dead. Unlike HTTP/2 pings, keep-alives never wait behind other data.
pub(crate) fn silence_max(settings: &MemberSettings) -> Duration {
    6 * settings.election.max(Duration::from_secs(1))
}

/// Sends the request `question`, and returns the first message of the response, and the stream of the rest.
pub async fn ask(
    channel: Channel,
    greeting: PeerGreeting,
    question: &PeerQuestion,
    login: Option<&Login>,
) -> Result<(PeerAnswer, PacketStream), DialError> {
    let mut rest = call(channel, greeting, question, login).await?;
    Ok((rest.next(LARGE_BYTES).await?, rest))
}

/// Sends the request `question`, and returns the response's stream of messages as soon as its headers have arrived.
pub(super) async fn call(
    channel: Channel,
    greeting: PeerGreeting,
    question: &PeerQuestion,
    login: Option<&Login>,
) -> Result<PacketStream, DialError> {
    let request = request(greeting, question, login).map(|first| tonic::body::Body::new(Body::from(first)));
    let response = channel.oneshot(request).await.map_err(|error| DialError::of_transport(&error))?;
    answers(response.map(Body::new))
}

/// Builds the HTTP request for `question`. Its body is one packet (a message with a length and a checksum), which holds
/// `greeting`, stamped with the current time, and `question`.
pub(super) fn request(greeting: PeerGreeting, question: &PeerQuestion, login: Option<&Login>) -> Request<Vec<u8>> {
    let request = headers::write(Request::post(PATH).header(CONTENT_TYPE, MEDIA_TYPE), &greeting, login);
    let first = cluster::packet(&(PeerGreeting { wall_ms: SystemClock::new().wall_ms(), ..greeting }, question));
    request.body(first).expect("the headers are constants or base64")
}

pub(super) fn answers(response: Response<Body>) -> Result<PacketStream, DialError> {
    if response.status().is_server_error() {
        return Err(DialError::Other(format!("a proxy or another server answers with {}", response.status())));
    }
    if response.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != MEDIA_TYPE) {
        return Err(DialError::UnknownProtocol);
    }
    Ok(PacketStream::new(response.into_body()))
}
