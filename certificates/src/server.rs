//! Verifies the certificate of a dialled server in the handshake: a member, the endpoint of a command, or a bucket.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

use crate::certificate::for_webpki;
use crate::provider::tls_provider;
use crate::refusal::refuse;
use crate::trusted::{Purpose, TrustedCertificates};

/// Checks chain and host.
#[derive(Debug)]
pub struct ServerVerifier {
    trusted: TrustedCertificates,
    handshake: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    /// Trusts only these certificates.
    pub fn new(trusted: TrustedCertificates) -> ServerVerifier {
        ServerVerifier { trusted, handshake: tls_provider().signature_verification_algorithms }
    }
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let presented = self.trusted.verify(Purpose::Server, own, intermediates, now)?;
        if presented.first().is_some_and(|own| own.is_for_host(host)) {
            return Ok(ServerCertVerified::assertion());
        }

        Err(match verify_server_name(&ParsedCertificate::try_from(&for_webpki(own))?, host) {
            // This error lists the certificate's names.
            Err(error @ Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => error,
            _ => refuse(format!("its subjectAltName lacks {}", host.to_str())),
        })
    }

    fn verify_tls12_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        verify_tls12_signature(text, &for_webpki(by), signed, &self.handshake)
    }

    fn verify_tls13_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        verify_tls13_signature(text, &for_webpki(by), signed, &self.handshake)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.handshake.supported_schemes()
    }
}
