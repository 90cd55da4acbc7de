//! Judges the certificate of a dialled member in the handshake, and accepts what etcd accepts.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::certificate::for_webpki;
use super::config::authorities;
use super::files::Named;
use super::hosts::is_for_host;
use super::settings::Allowed;
use super::verifier::{Purpose, Verifier, refuse};

/// Checks chain and host. `DialledStream` adds revocations and allowed names.
#[derive(Debug)]
pub(super) struct MemberVerifier(pub(super) Verifier);

impl Named<'_> {
    /// The verifier for members whose certificates come from the authorities in this file.
    pub fn member_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, String> {
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(self.certificates()?);
        Ok(Arc::new(MemberVerifier(Verifier::new(authorities.roots, Vec::new(), Allowed::Anyone))))
    }

    /// The same for a command that dials a server. An unreadable authority is an error.
    pub fn server_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, String> {
        Ok(Arc::new(MemberVerifier(Verifier::new(authorities(*self)?, Vec::new(), Allowed::Anyone))))
    }
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.check(Purpose::Server, own, intermediates, now)?;
        let own = for_webpki(own);
        if !is_for_host(&own, host) {
            return Err(match verify_server_name(&ParsedCertificate::try_from(&own)?, host) {
                // This error lists the certificate's names.
                Err(error @ Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => error,
                _ => refuse(format!("its subjectAltName lacks {}", host.to_str())),
            });
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        self.0.verify_tls12_signature(text, by, signed)
    }

    fn verify_tls13_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        self.0.verify_tls13_signature(text, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
