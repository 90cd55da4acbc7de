//! Connections to other members, in the clear or with TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{Request, Uri};
use hyper::rt::Executor;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rpc_net::edge::{DialledStream, Named};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use storage::{Clock, SystemClock};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use super::dial_error::DialError;
use crate::members::protocol::{Lane, Login, MEDIA_TYPE, PATH, PacketStream, PeerGreeting, PeerQuestion, headers};
use crate::members::settings::{MemberSettings, PeerTrust};

/// A connection that is made when it is needed, and again after it broke. A silent one breaks after three election
/// timeouts: TCP alone would take minutes to find a healed network. Errors are one line.
pub(in crate::members) fn channel(url: &str, settings: &MemberSettings) -> Result<Channel, String> {
    channel_on(TokioExecutor::new(), url, settings, Lane::Signals)
}

/// The same for somebody who has no settings of a member.
pub(super) fn channel_with(url: &str, trust: &PeerTrust, election: Duration) -> Result<Channel, String> {
    connect(TokioExecutor::new(), url, trust, election, Lane::Signals)
}

/// The same for a lane, with another place for its tasks.
pub(in crate::members) fn channel_on(
    tasks: impl Executor<BoxFuture<'static, ()>> + Send + Sync + 'static,
    url: &str,
    settings: &MemberSettings,
    lane: Lane,
) -> Result<Channel, String> {
    connect(tasks, url, &settings.trust, settings.election, lane)
}

fn connect(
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
        .connect_timeout(2 * patience)
        .http2_keep_alive_interval(patience)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true);
    if !url.starts_with("https://") {
        return Ok(endpoint.connect_lazy());
    }
    let trust = trust.clone();
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |uri| shake_hands(uri, trust.clone()))))
}

/// A connection is dead when its signs of life stay away for so long. Unlike pings, they never wait behind other data.
pub(in crate::members) fn silence_max(settings: &MemberSettings) -> Duration {
    6 * settings.election.max(Duration::from_secs(1))
}

/// Sends a question and the packets of `more`; returns when the answer begins.
pub(in crate::members) async fn call(
    channel: Channel,
    greeting: PeerGreeting,
    question: &PeerQuestion,
    more: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Result<PacketStream, DialError> {
    call_as(None, channel, greeting, question, more).await
}

/// The same in the name of a user.
pub(super) async fn call_as(
    login: Option<&Login>,
    channel: Channel,
    greeting: PeerGreeting,
    question: &PeerQuestion,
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

/// Reads the files for each connection, so that new certificates need no restart.
async fn shake_hands(uri: Uri, trust: PeerTrust) -> io::Result<TokioIo<DialledStream>> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(443))).await?;
    stream.set_nodelay(true)?;
    let config = trust.config().map_err(io::Error::other)?;
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(DialledStream::explain)?;
    DialledStream::judge(stream, trust.rules).await.map(TokioIo::new)
}

impl PeerTrust {
    pub(in crate::members) fn config(&self) -> Result<ClientConfig, String> {
        let provider = Arc::new(ring::default_provider());
        let any = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?;
        let verifier = match &self.authorities {
            Some(path) => Named { flag: "peer-trusted-ca-file", path }.member_verifier()?,
            None if self.accepts_any => any,
            None => return Err("a peer URL with https:// needs --peer-trusted-ca-file or --peer-auto-tls".to_owned()),
        };
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match &self.own {
            None => builder.with_no_client_auth(),
            Some(files) => {
                let [cert, key] = files.each_ref().map(|(flag, path)| Named { flag, path });
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(cert.with_key(key, &provider)?)))
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

/// For `--peer-auto-tls`: each member signs its own certificate, so there is nothing to check it against.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

type Signed = Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        verify_tls12_signature(text, by, signed, &self.0)
    }

    fn verify_tls13_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        verify_tls13_signature(text, by, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
