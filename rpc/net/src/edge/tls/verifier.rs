//! Decides which clients are let in, and which members may be dialled.

use certificates::{ParsedCertificate, Purpose, RevocationList, TrustedCertificates, for_webpki, refuse, tls_provider};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::settings::Allowed;

/// Accepts a certificate that a trusted CA issued, that is not revoked, and that has an allowed subject.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) cas: TrustedCertificates,
    /// The subjects of the CAs, sent to clients.
    hints: Vec<DistinguishedName>,
    handshake: WebPkiSupportedAlgorithms,
    /// Listed serial numbers are refused regardless of the issuer, as in etcd.
    pub(super) revoked: Vec<RevocationList>,
    allowed: Allowed,
}

impl PartialEq for Verifier {
    fn eq(&self, other: &Verifier) -> bool {
        self.cas == other.cas && self.revoked == other.revoked && self.allowed == other.allowed
    }
}

impl Verifier {
    pub(super) fn new(cas: TrustedCertificates, revoked: Vec<RevocationList>, allowed: Allowed) -> Verifier {
        let hints = cas.subjects();
        let handshake = tls_provider().signature_verification_algorithms;
        Verifier { cas, hints, handshake, revoked, allowed }
    }

    /// Checks chain, revocations and subject.
    pub(super) fn check(
        &self,
        purpose: Purpose,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let presented = self.cas.verify(purpose, own, intermediates, now)?;
        if presented.iter().any(|certificate| self.revoked.iter().any(|list| list.contains(certificate.serial()))) {
            return Err(CertificateError::Revoked.into());
        }
        self.check_allowed(presented.first().expect("a chain has its first certificate"))
    }

    fn check_allowed(&self, certificate: &ParsedCertificate<'_>) -> Result<(), Error> {
        let refusal = match &self.allowed {
            Allowed::Anyone => return Ok(()),
            Allowed::Names(names) => {
                let found = certificate.common_name().unwrap_or_default();
                if names.contains(&found) {
                    return Ok(());
                }
                format!("the common name {found:?} is not among those allowed")
            }
            Allowed::Hosts(hosts) => {
                if hosts.iter().any(|host| certificate.is_for_host(host)) {
                    return Ok(());
                }
                "it is for none of the hosts allowed".to_owned()
            }
        };
        Err(refuse(refusal))
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(Purpose::Client, end_entity, intermediates, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, &for_webpki(certificate), signed, &self.handshake)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, &for_webpki(certificate), signed, &self.handshake)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.handshake.supported_schemes()
    }
}
