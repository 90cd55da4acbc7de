//! Decides which clients are let in, and which members may be dialled.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter};

use super::certificate::for_webpki;
use super::chain::{ChainError, PresentedChain};
use super::hosts::is_for_host;
use super::name::common_name;
use super::revocation::RevocationList;
use super::settings::Allowed;
use super::x509::rsa_bits;

/// Smaller keys are too weak; ring verifies no larger ones.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
const CLIENT_AUTH: KeyPurposeId<'static> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 2]);
const SERVER_AUTH: KeyPurposeId<'static> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 1]);
const ANY_PURPOSE: KeyPurposeId<'static> = KeyPurposeId::new(&[0x55, 0x1d, 0x25, 0]);

/// Accepts a certificate that a trusted authority issued, that is not revoked, and that has an allowed subject.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) authorities: Vec<TrustAnchor<'static>>,
    /// The subjects of the authorities, sent to clients.
    hints: Vec<DistinguishedName>,
    handshake: WebPkiSupportedAlgorithms,
    /// Listed serial numbers are refused regardless of the issuer, as in etcd.
    pub(super) revoked: Vec<RevocationList>,
    allowed: Allowed,
}

#[derive(Debug)]
struct NotAllowed(String);

impl std::fmt::Display for NotAllowed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotAllowed {}

pub(super) fn refuse(why: impl Into<String>) -> Error {
    CertificateError::Other(OtherError(Arc::new(NotAllowed(why.into())))).into()
}

/// The error decides the alert that the client gets, and the reason in the log.
fn chain_error(error: webpki::Error) -> Error {
    use webpki::Error as Found;
    match error {
        Found::CertExpired { .. } | Found::InvalidCertValidity => CertificateError::Expired.into(),
        Found::CertNotValidYet { .. } => CertificateError::NotValidYet.into(),
        Found::UnknownIssuer => CertificateError::UnknownIssuer.into(),
        Found::InvalidSignatureForPublicKey => CertificateError::BadSignature.into(),
        Found::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose.into(),
        Found::CaUsedAsEndEntity => {
            refuse("it is the certificate of an authority, and not itself among the trusted ones")
        }
        Found::UnsupportedSignatureAlgorithmContext(_) | Found::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            refuse("it is signed with an unsupported algorithm, such as SHA-1 or a key on P-521")
        }
        Found::EndEntityUsedAsCa => refuse("its issuer is not marked as an authority (basicConstraints CA:TRUE)"),
        Found::PathLenConstraintViolated | Found::MaximumPathDepthExceeded => {
            refuse("its chain is longer than an authority allows")
        }
        Found::NameConstraintViolation => refuse("it has a name that its authority may not issue"),
        Found::UnsupportedCriticalExtension => {
            refuse("it or a CA in its chain has a critical extension that is not supported")
        }
        Found::MalformedDnsIdentifier => refuse("a DNS name in it is malformed"),
        _ => refuse("it is malformed, or breaks a rule of its authority; `openssl verify -x509_strict` may say which"),
    }
}

/// The side of the connection that showed a certificate. One that names no purpose suits both.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Client,
    Server,
}

impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let purposes = purposes.collect::<Result<Vec<_>, _>>()?;
        let (wanted, required) = match self {
            Purpose::Client => (CLIENT_AUTH, webpki::KeyUsage::client_auth()),
            Purpose::Server => (SERVER_AUTH, webpki::KeyUsage::server_auth()),
        };
        if purposes.is_empty() || purposes.contains(&wanted) || purposes.contains(&ANY_PURPOSE) {
            return Ok(());
        }
        let context = webpki::RequiredEkuNotFoundContext { required, present: Vec::new() };
        Err(webpki::Error::RequiredEkuNotFoundContext(context))
    }
}

impl PartialEq for Verifier {
    fn eq(&self, other: &Verifier) -> bool {
        self.authorities == other.authorities && self.revoked == other.revoked && self.allowed == other.allowed
    }
}

impl Verifier {
    pub(super) fn new(
        authorities: Vec<TrustAnchor<'static>>,
        revoked: Vec<RevocationList>,
        allowed: Allowed,
    ) -> Verifier {
        let hints = authorities.iter().map(|authority| DistinguishedName::in_sequence(&authority.subject)).collect();
        let handshake = ring::default_provider().signature_verification_algorithms;
        Verifier { authorities, hints, handshake, revoked, allowed }
    }

    /// Checks chain, revocations and subject.
    pub(super) fn check(
        &self,
        purpose: Purpose,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.check_chain(purpose, own, intermediates, now)?;
        self.check_revoked(own)?;
        intermediates.iter().try_for_each(|certificate| self.check_revoked(certificate))?;
        self.check_allowed(&for_webpki(own))
    }

    /// Checks key size, chain, signatures, times and purpose.
    fn check_chain(
        &self,
        purpose: Purpose,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let relabelled = for_webpki(certificate);
        let parsed = EndEntityCert::try_from(&relabelled).map_err(chain_error)?;
        if let Some(bits) = rsa_bits(&parsed.subject_public_key_info()).filter(|bits| !RSA_BITS.contains(bits)) {
            let (least, most) = RSA_BITS.into_inner();
            return Err(refuse(format!("its RSA key has {bits} bits; {least} to {most} are accepted")));
        }

        match PresentedChain::new(certificate, intermediates).verify(&self.authorities, purpose, now) {
            Ok(()) => Ok(()),
            // webpki has checked the times by then.
            Err(ChainError::Webpki(webpki::Error::CaUsedAsEndEntity)) if self.is_authority(certificate) => Ok(()),
            Err(ChainError::Webpki(webpki::Error::RequiredEkuNotFoundContext(_)))
                if matches!(purpose, Purpose::Server) =>
            {
                Err(refuse("its extended key usage lacks serverAuth"))
            }
            Err(ChainError::Webpki(error)) => Err(chain_error(error)),
            Err(ChainError::KeyUsage) => Err(refuse("the key usage of a CA in its chain lacks keyCertSign")),
            Err(ChainError::Name(error)) => Err(refuse(error.to_string())),
            Err(ChainError::Policy(error)) => Err(refuse(error.to_string())),
        }
    }

    /// True if subject and key are those of a trusted authority, which could issue itself any certificate.
    fn is_authority(&self, certificate: &CertificateDer<'_>) -> bool {
        webpki::anchor_from_trusted_cert(certificate).is_ok_and(|own| self.authorities.contains(&own.to_owned()))
    }

    fn check_revoked(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let certificate = for_webpki(certificate);
        let parsed = EndEntityCert::try_from(&certificate).map_err(chain_error)?;
        if self.revoked.iter().any(|list| list.contains(parsed.serial())) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(())
    }

    fn check_allowed(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let refusal = match &self.allowed {
            Allowed::Anyone => return Ok(()),
            Allowed::Names(names) => {
                let found = common_name(certificate).unwrap_or_default();
                if names.contains(&found) {
                    return Ok(());
                }
                format!("the common name {found:?} is not among those allowed")
            }
            Allowed::Hosts(hosts) => {
                if hosts.iter().any(|host| is_for_host(certificate, host)) {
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
