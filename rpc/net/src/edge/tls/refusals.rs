//! Logs failed handshakes.

use std::fmt::Display;
use std::io;

use rustls::{AlertDescription, CertificateError};
use tracing::{debug, warn};

use super::settings::TlsFlags;
use crate::meters::RareLine;

/// A refused client retries at once.
static REFUSED: RareLine = RareLine::new();

/// A TLS error in plain words.
#[derive(Debug)]
struct Disagreement(String);

impl Display for Disagreement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Disagreement {}

/// Puts the TLS error of a failed handshake into words; any other error stays as it is.
pub(super) fn explained(error: io::Error, flags: &TlsFlags) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(disagreement) => io::Error::new(error.kind(), Disagreement(reason(disagreement, flags))),
        None => error,
    }
}

/// Logs why a handshake failed: a TLS error as a warning, a client that left only at DEBUG.
pub(in crate::edge) fn tell(error: &io::Error, from: impl Display) {
    let disagreement = error.get_ref().filter(|inner| inner.is::<Disagreement>());
    match disagreement.and_then(|_| REFUSED.is_due()) {
        Some(unsaid) => warn!(%from, %error, unsaid, "TLS handshake failed"),
        None => debug!(%from, %error, "TLS handshake failed"),
    }
}

/// The reason for a TLS error in plain words.
pub(super) fn reason(error: &rustls::Error, flags: &TlsFlags) -> String {
    let partner = flags.partner;
    match error {
        rustls::Error::InvalidCertificate(error) => refused_certificate(error, flags),
        rustls::Error::InvalidMessage(_) => format!("the {partner} does not speak TLS; it needs an https:// URL"),
        rustls::Error::PeerIncompatible(_) => {
            format!("the {partner} shares no TLS version, cipher suite or signature scheme with this server")
        }
        rustls::Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::BadCertificate) => {
            format!("the {partner} does not trust this server's certificate")
        }
        other => other.to_string(),
    }
}

fn refused_certificate(error: &CertificateError, flags: &TlsFlags) -> String {
    let why: &dyn Display = match error {
        CertificateError::Expired => &"it has expired",
        CertificateError::NotValidYet => &"it is not valid yet",
        CertificateError::Revoked => &"it is revoked",
        CertificateError::UnknownIssuer => &format!("no authority of --{} issued it", flags.trusted_ca_file),
        CertificateError::BadSignature => &"a signature is wrong, or made with an RSA key below 2048 bits",
        CertificateError::InvalidPurpose => &"its extended key usage lacks clientAuth",
        CertificateError::NotValidForNameContext { expected, .. } => {
            &format!("its subjectAltName lacks {}", expected.to_str())
        }
        CertificateError::Other(why) => why,
        other => other,
    };
    format!("the {}'s certificate is refused: {why}", flags.partner)
}
