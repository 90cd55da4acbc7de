//! The TLS side of a call to another member.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use certificates::{ServerVerifier, for_webpki, tls_provider};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::config::key_pair;
use super::dialled::DialledStream;
use super::files::Named;
use super::reload::Tls;
use crate::edge::member_url::certified_host;

/// How long a new connection waits for the check for changed files.
const RELOAD_TIMEOUT: Duration = Duration::from_millis(500);

/// The files for connections to other members.
#[derive(Clone, Debug)]
pub struct PeerTrust {
    /// `--peer-trusted-ca-file`.
    pub ca_file: Option<PathBuf>,
    /// Without CAs, any certificate is accepted: `--peer-auto-tls` encrypts and proves nothing.
    pub accepts_any: bool,
    /// Certificate and key, each with its flag.
    pub own: Option<[(&'static str, PathBuf); 2]>,
    /// The address to call from, which the others compare with that certificate.
    pub source: Option<IpAddr>,
    /// What a server has loaded for its peer URLs. It replaces the files above, so a bad new file breaks no call.
    pub rules: Option<Arc<Tls>>,
}

impl PeerTrust {
    /// Encrypts a connection to `host`, and offers one protocol.
    pub async fn shake_hands(&self, host: &str, stream: TcpStream, protocol: &[u8]) -> io::Result<DialledStream> {
        if let Some(rules) = &self.rules {
            rules.refreshed(RELOAD_TIMEOUT).await;
        }
        let mut config = self.config().map_err(io::Error::other)?;
        config.alpn_protocols = vec![protocol.to_vec()];

        let name = ServerName::try_from(certified_host(host).to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        DialledStream::verify(stream.map_err(DialledStream::explain)?, self.rules.clone())
    }

    /// The error is one line.
    pub fn config(&self) -> Result<ClientConfig, String> {
        let provider = Arc::new(tls_provider());
        let loaded = self.rules.as_ref().map(|rules| Arc::clone(&rules.loaded.borrow()));

        let verifier = match (loaded.as_ref().and_then(|loaded| loaded.verifier.as_ref()), &self.ca_file) {
            (Some(of_callers), _) => Arc::new(ServerVerifier::new(of_callers.cas.clone())),
            (None, Some(path)) => Named { flag: "peer-trusted-ca-file", path }.server_verifier()?,
            (None, None) if self.accepts_any => Arc::new(AnyCertificate(provider.signature_verification_algorithms)),
            (None, None) => {
                return Err("a peer URL with https:// needs --peer-trusted-ca-file or --peer-auto-tls".to_owned());
            }
        };
        let own = match (loaded, &self.own) {
            (_, None) => None,
            (Some(loaded), Some(_)) => Some(Arc::clone(&loaded.caller)),
            (None, Some(files)) => Some(key_pair(files, &provider)?),
        };

        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder =
            builder.map_err(|error| error.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(match own {
            None => builder.with_no_client_auth(),
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        })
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
        verify_tls12_signature(text, &for_webpki(by), signed, &self.0)
    }

    fn verify_tls13_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        verify_tls13_signature(text, &for_webpki(by), signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
