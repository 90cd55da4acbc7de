//! Opens a connection to one endpoint, in the clear or with TLS.

mod handshake_failure;
mod starting_member;

use std::future::{pending, poll_fn};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use certificates::tls_provider;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Uri};
use hyper_util::rt::TokioIo;
use rpc_net::edge::Named;
use rpc_net::edge::member_url::{certified_host, resolvable_host};
use rpc_wire::status;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, ServiceExt};

pub use starting_member::AWAIT_START;
use starting_member::MAY_BE_STARTING;

/// The interval and the timeout of HTTP/2 keep-alive pings. It is also the lower bound of the connect timeout.
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before the next attempt to reach a server that may be starting.
const START_PAUSE: Duration = Duration::from_millis(20);
/// After this long without a response, we suspect a starting member that has accepted the connection but does not serve
/// it.
const SILENCE: Duration = Duration::from_millis(200);
/// The longest body of an HTTP response that is read, in bytes.
const BODY_BYTES_MAX: usize = 4096;
/// The HTTP/2 client connection preface, with an empty SETTINGS frame.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const DEFAULT_PORT: u16 = 2379;
const GRPC: &str = "application/grpc";
const EMPTY_MESSAGE: &[u8] = &[0; 5];
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// Why an endpoint has given no answer. Each case is one line, without the endpoint's name.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DialFailure {
    /// The member is still starting. Contains the "not ready" error from its `/readyz` response.
    #[error("the member is starting or migrating ({0})")]
    Starting(String),
    /// The server refused HTTP/2 in the TLS handshake, or closed the connection before its first frame. Contains the
    /// message for the user.
    #[error("{0}")]
    NoHttp2(String),
    #[error("{0}")]
    Other(String),
}

impl DialFailure {
    /// Finds the `DialFailure` of our connector at the end of the source chain of tonic's `error`. Any other root cause
    /// becomes `Other`.
    fn of_transport(error: &(dyn std::error::Error + 'static)) -> DialFailure {
        match error.source() {
            Some(source) => DialFailure::of_transport(source),
            None => error.downcast_ref().cloned().unwrap_or_else(|| DialFailure::Other(error.to_string())),
        }
    }
}

/// The TLS settings of a connection.
#[derive(Clone, Debug)]
pub struct Trust {
    /// The file with the CA certificates. One of them must have issued the server's certificate.
    pub cacert: Option<PathBuf>,
    /// The files of the client certificate and of its private key, for servers that ask for one.
    pub own: Option<(PathBuf, PathBuf)>,
    pub flags: &'static DialFlags,
}

/// The names of the flags that error messages tell the user to check, without the leading dashes.
#[derive(Debug)]
pub struct DialFlags {
    pub urls: &'static str,
    pub cacert: &'static str,
    pub cacert_variable: &'static str,
    pub cert: &'static str,
    pub key: &'static str,
}

impl DialFlags {
    /// The flag names of the client commands, which are the same as etcdctl's.
    pub const COMMANDS: &DialFlags =
        &DialFlags { urls: "endpoints", cacert: "cacert", cacert_variable: "ETCDCTL_CACERT", cert: "cert", key: "key" };
}

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

/// An endpoint, and how to connect to it.
#[derive(Clone)]
pub struct Target {
    /// The endpoint as the user wrote it.
    pub typed: String,
    /// The URL, for messages.
    pub name: String,
    /// The URI that tonic gets. Its scheme is always `http://`: our connector adds TLS, and tonic does not know of it.
    uri: Uri,
    socket: Option<PathBuf>,
    tls: Option<Arc<ClientConfig>>,
    trust: Trust,
    /// The time until which a refused connection or a starting member is retried.
    start_deadline: Instant,
    reconnects: bool,
}

/// The first HTTP response, and the connection on which it arrived.
pub struct FirstAnswer {
    pub channel: Channel,
    /// The headers, with the trailers added: at a TLS port that also serves HTTP, etcd sends gRPC errors as trailers.
    pub headers: HeaderMap,
    /// The response body. Empty if it is too long or incomplete.
    pub body: Bytes,
}

impl FirstAnswer {
    /// False if the member's answer to `Target::probe` says that it has no leader, or is still starting.
    pub fn has_leader(&self) -> bool {
        let lacks_one = |said: Status| status::is_leaderless(&said) || status::is_not_ready(&said);
        !status::failure_in(&self.headers).is_some_and(lacks_one)
    }
}

impl Target {
    /// Parses `endpoint` as etcdctl does. Without a scheme, or with `unix:`, TLS is used if `trust` has a CA or a
    /// client certificate.
    pub fn new(endpoint: &str, trust: &Trust) -> Result<Target, String> {
        let has_certificate = trust.cacert.is_some() || trust.own.is_some();
        let name = match endpoint.split_once(':') {
            Some((scheme, rest)) if rest.starts_with("//") || ["unix", "unixs"].contains(&scheme) => {
                endpoint.to_owned()
            }
            _ if has_certificate => format!("https://{endpoint}"),
            _ => format!("http://{endpoint}"),
        };
        let (scheme, rest) = name.split_once(':').unwrap_or_default();
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        let (encrypts, socket) = match scheme {
            "http" => (false, None),
            "https" => (true, None),
            "unix" => (has_certificate, Some(PathBuf::from(rest))),
            "unixs" => (true, Some(PathBuf::from(rest))),
            _ => return Err(format!("{name}: {scheme} is not supported; http, https, unix and unixs are")),
        };
        let authority = if socket.is_some() { host_of_socket(rest) } else { rest };
        let uri: Uri =
            format!("http://{authority}").parse().map_err(|error| format!("{name}: {error}; write HOST:PORT"))?;
        let has_port = uri.authority().is_some_and(|whole| !whole.as_str().ends_with(whole.host()));
        if has_port && uri.port_u16().is_none() {
            return Err(format!("{name}: the port is not a number up to 65535"));
        }
        let name = match uri.host() {
            Some(host) if !has_port && socket.is_none() => format!("{scheme}://{host}:{DEFAULT_PORT}"),
            _ => name,
        };
        let tls = encrypts.then(|| config(&name, trust).map(Arc::new)).transpose()?;
        Ok(Target {
            typed: endpoint.to_owned(),
            name,
            uri,
            socket,
            tls,
            trust: trust.clone(),
            start_deadline: Instant::now(),
            reconnects: true,
        })
    }

    /// Makes the target retry a refused connection, and a starting member, until `timeout` has passed.
    pub fn wait_for_start(&mut self, timeout: Duration) {
        self.start_deadline = Instant::now() + timeout;
    }

    /// Makes all calls fail once the connection has broken, because a reconnect could silently reach another server.
    pub fn never_reconnect(&mut self) {
        self.reconnects = false;
    }

    /// Connects and sends an HTTP GET for `path`. Any response, whatever its status, shows that the server has accepted
    /// the connection.
    pub async fn ask(&self, path: &'static str, timeout: Duration) -> Result<FirstAnswer, DialFailure> {
        self.send(|| http::Request::get(path).body(Body::empty()).expect("the path is valid"), timeout).await
    }

    /// Like `ask`, but calls `Maintenance/Status` with the `hasleader` header. Only a client port answers that call,
    /// and a member without a leader refuses it at once. The error is one line.
    pub async fn probe(&self, timeout: Duration) -> Result<FirstAnswer, String> {
        let call = || {
            let call = http::Request::post("/etcdserverpb.Maintenance/Status").header(CONTENT_TYPE, GRPC);
            let call = call.header("te", "trailers").header("hasleader", "true").body(Body::from(EMPTY_MESSAGE));
            call.expect("path and headers are valid")
        };
        let answer = self.send(call, timeout).await.map_err(|failure| match failure {
            DialFailure::Starting(_) => format!("{}: {failure}; {AWAIT_START}", self.name),
            DialFailure::NoHttp2(_) | DialFailure::Other(_) => format!("{}: {failure}", self.name),
        })?;

        if answer.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(GRPC.as_bytes())) {
            return Ok(answer);
        }
        Err(format!("{}: {}", self.name, self.no_grpc()))
    }

    /// The host and the port; `None` for a unix socket.
    pub fn address(&self) -> Option<(&str, u16)> {
        let host = self.uri.host()?.trim_matches(['[', ']']);
        self.socket.is_none().then_some((host, self.uri.port_u16().unwrap_or(DEFAULT_PORT)))
    }

    /// True for a unix socket, `localhost` or a loopback address.
    pub fn is_local(&self) -> bool {
        self.address()
            .is_none_or(|(host, _)| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
    }

    /// True if the connection has TLS.
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    fn no_grpc(&self) -> String {
        format!("the server does not speak gRPC: check that --{} names its client port", self.trust.flags.urls)
    }

    async fn send(
        &self,
        request: impl Fn() -> http::Request<Body>,
        timeout: Duration,
    ) -> Result<FirstAnswer, DialFailure> {
        let asked = async {
            loop {
                match self.send_once(request(), timeout).await {
                    Err(DialFailure::NoHttp2(_)) if Instant::now() < self.start_deadline => {}
                    Err(guess @ DialFailure::NoHttp2(_)) => return Err(self.ask_readiness().await.unwrap_or(guess)),
                    outcome => return outcome,
                }
                tokio::time::sleep(START_PAUSE).await;
            }
        };

        tokio::select! {
            biased;
            outcome = asked => outcome,
            starting = self.held_by_start() => Err(starting),
            () = tokio::time::sleep(timeout) => Err(DialFailure::Other(format!(
                "no answer within {} seconds: see whether the server runs there, and has finished its start",
                timeout.as_secs_f64()
            ))),
        }
    }

    /// Detects a starting member that accepts connections without serving them. Resolves only if the server leaves the
    /// HTTP/2 preface unanswered, and its `/readyz` says over HTTP/1 that it is starting.
    async fn held_by_start(&self) -> DialFailure {
        tokio::time::sleep_until(self.start_deadline.max(Instant::now() + SILENCE).into()).await;

        let starting = async {
            let Some(failure @ DialFailure::Starting(_)) = self.ask_readiness().await else { return pending().await };
            // Give the HTTP/2 connection time to answer too: a server that has only just opened its port answers both
            // connections at about the same time.
            tokio::time::sleep(SILENCE).await;
            failure
        };
        tokio::select! {
            biased;
            _ = self.why_closed() => pending().await,
            failure = starting => failure,
        }
    }

    async fn send_once(&self, request: http::Request<Body>, timeout: Duration) -> Result<FirstAnswer, DialFailure> {
        let channel = self.channel(timeout).await.map_err(|error| DialFailure::of_transport(&error))?;
        let (mut head, body) = match channel.clone().oneshot(request.map(tonic::body::Body::new)).await {
            Ok(answer) => answer.into_parts(),
            Err(error) => return Err(self.why_closed().await.unwrap_or_else(|| DialFailure::of_transport(&error))),
        };
        let body = read_body(body, &mut head.headers).await.unwrap_or_default();
        Ok(FirstAnswer { channel, headers: head.headers, body })
    }

    async fn channel(&self, timeout: Duration) -> Result<Channel, tonic::transport::Error> {
        let target = self.clone();
        let mut may_connect = true;
        let connector = tower::service_fn(move |_: Uri| {
            let target = target.clone();
            let connects = std::mem::replace(&mut may_connect, target.reconnects);
            async move {
                if !connects {
                    return Err(BoxError::from(io::Error::from(ErrorKind::NotConnected)));
                }
                target.open(HTTP2).await.map(TokioIo::new).map_err(BoxError::from)
            }
        });
        let endpoint = Endpoint::from(self.uri.clone()).connect_timeout(PING_TIMEOUT.max(timeout));
        let endpoint = endpoint.http2_keep_alive_interval(PING_TIMEOUT).keep_alive_timeout(PING_TIMEOUT);
        endpoint.connect_with_connector(connector).await
    }

    /// Opens the socket, and does the TLS handshake if the target has TLS. `protocol` is the only one offered by ALPN.
    async fn open(&self, protocol: &[u8]) -> Result<Box<dyn Duplex>, DialFailure> {
        let host = self.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let urls = self.trust.flags.urls;
        let unreached = |error| DialFailure::Other(format!("{error}: check --{urls}, and whether the server runs"));
        let stream = self.await_socket(host).await.map_err(unreached)?;
        let Some(mut config) = self.tls.clone() else { return Ok(stream) };

        Arc::make_mut(&mut config).alpn_protocols = vec![protocol.to_vec()];
        let name = ServerName::try_from(certified_host(host).to_owned());
        let name = name.map_err(|error| DialFailure::Other(format!("{host}: {error}")))?;
        match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(self.tls_failure(&error)),
        }
    }

    fn tls_failure(&self, error: &io::Error) -> DialFailure {
        let why = handshake_failure::explain(error, &self.trust);
        if handshake_failure::lacks_http2(error) { DialFailure::NoHttp2(why) } else { DialFailure::Other(why) }
    }

    async fn await_socket(&self, host: &str) -> io::Result<Box<dyn Duplex>> {
        let is_absent = |error: &io::Error| matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound);
        loop {
            match self.open_socket(host).await {
                Err(error) if is_absent(&error) && Instant::now() < self.start_deadline => {}
                opened => return opened,
            }
            tokio::time::sleep(START_PAUSE).await;
        }
    }

    async fn open_socket(&self, host: &str) -> io::Result<Box<dyn Duplex>> {
        if let Some(path) = &self.socket {
            return Ok(Box::new(UnixStream::connect(path).await?));
        }
        let port = self.uri.port_u16().unwrap_or(DEFAULT_PORT);
        let stream = TcpStream::connect((resolvable_host(host), port)).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    /// Diagnoses a closed connection: connects again and reads the server's first bytes, which the HTTP/2 library
    /// hides. Under TLS 1.3, a rejection of our certificate arrives only with that read. Returns `None` if the server
    /// answers in HTTP/2, or if the new connection cannot be opened.
    async fn why_closed(&self) -> Option<DialFailure> {
        let mut stream = self.open(HTTP2).await.ok()?;
        // Ignore write errors: a server that has already closed the connection may have sent its reason, read below.
        drop(stream.write_all(GREETING).await);
        drop(stream.flush().await);
        let mut first = [0; 4];
        let cacert = self.trust.flags.cacert;
        match (stream.read_exact(&mut first).await, first) {
            (Err(error), _) if self.tls.is_some() => Some(self.tls_failure(&error)),
            (Err(_), _) => Some(DialFailure::NoHttp2(format!(
                "the server closed the connection: if it uses TLS, write https:// and give --{cacert}; otherwise see its log"
            ))),
            (_, [0x15, 3, ..]) => {
                Some(DialFailure::Other(format!("the server uses TLS: write https:// and give --{cacert}")))
            }
            (_, [_, _, _, 4]) => None,
            _ => Some(DialFailure::Other(self.no_grpc())),
        }
    }

    /// Requests `/readyz` over HTTP/1 to learn why the server refuses HTTP/2. `None` if it does not answer that either.
    async fn ask_readiness(&self) -> Option<DialFailure> {
        let stream = self.open(HTTP1).await.ok()?;
        let authority = self.uri.authority().map_or("", |authority| authority.as_str());
        let response = starting_member::readiness(stream, authority).await.ok()?;

        Some(match starting_member::refusal_in(&response) {
            Some(refusal) => DialFailure::Starting(refusal),
            None => DialFailure::NoHttp2(MAY_BE_STARTING.into()),
        })
    }
}

/// Reads `body` and adds its trailers to `headers`. `None` if the body is too long or incomplete.
async fn read_body(mut body: tonic::body::Body, headers: &mut HeaderMap) -> Option<Bytes> {
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        match frame.ok()?.into_data() {
            Ok(data) if bytes.len() + data.len() > BODY_BYTES_MAX => return None,
            Ok(data) => bytes.extend_from_slice(&data),
            Err(other) => headers.extend(other.into_trailers().ok()?),
        }
    }
    Some(bytes.into())
}

/// Returns the host name that the server's certificate must have for the unix socket at `path`. etcd names its socket
/// files like `localhost:2379`. Without such a host in the file name, the result is `localhost`.
fn host_of_socket(path: &str) -> &str {
    let file = path.rsplit('/').next().unwrap_or(path);
    file.split_once(':').map(|(host, _)| host).filter(|host| ServerName::try_from(*host).is_ok()).unwrap_or("localhost")
}

fn config(endpoint: &str, trust: &Trust) -> Result<ClientConfig, String> {
    let path = trust.cacert.as_deref();
    let DialFlags { cacert, cacert_variable, .. } = trust.flags;
    let ca = Named {
        flag: cacert,
        path: path.ok_or_else(|| {
            format!("{endpoint}: https needs --{cacert} or {cacert_variable}, the CA of the server's certificate")
        })?,
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(tls_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| format!("{endpoint}: {error}"))?
        .dangerous()
        .with_custom_certificate_verifier(ca.server_verifier()?);
    Ok(match &trust.own {
        None => builder.with_no_client_auth(),
        Some((cert, key)) => {
            let cert = Named { flag: trust.flags.cert, path: cert };
            let key = Named { flag: trust.flags.key, path: key };
            let own = cert.with_key(key, &tls_provider())?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
        }
    })
}

/// Returns the message of the root cause of `error`. The errors that wrap it say little.
pub fn innermost(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_without_a_port_has_that_of_etcd() {
        let name = |endpoint| {
            Target::new(endpoint, &Trust { cacert: None, own: None, flags: DialFlags::COMMANDS }).unwrap().name
        };
        let names = ["a.example", "http://10.0.0.1/", "[::1]", "a.example:80", "unix://a"].map(name);
        let expected =
            ["http://a.example:2379", "http://10.0.0.1:2379", "http://[::1]:2379", "http://a.example:80", "unix://a"];
        assert_eq!(names, expected);
    }

    #[tokio::test]
    async fn a_server_that_starts_before_the_deadline_is_reached() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let mut target = Target::new(
            &format!("unix://{}", socket.display()),
            &Trust { cacert: None, own: None, flags: DialFlags::COMMANDS },
        )
        .unwrap();
        assert!(target.open(HTTP2).await.is_err());

        target.wait_for_start(Duration::from_secs(600));
        let start = async {
            tokio::task::yield_now().await;
            tokio::net::UnixListener::bind(&socket).unwrap()
        };
        assert!(tokio::join!(target.open(HTTP2), start).0.is_ok());
    }
}
