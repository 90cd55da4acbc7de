//! Logs failed handshakes.

use std::fmt::Display;
use std::io;

use rustls::CertificateError;
use tracing::{debug, warn};

use crate::metrics::RareLine;

/// A refused client retries at once.
static REFUSED: RareLine = RareLine::new();

/// Logs why a handshake failed: a TLS error as a warning, a client that left only at DEBUG.
pub(in crate::edge) fn tell(error: &io::Error, from: impl Display) {
    let disagreement = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let error = disagreement.map_or_else(|| error.to_string(), reason);
    match disagreement.and_then(|_| REFUSED.is_due()) {
        Some(unsaid) => warn!(%from, %error, unsaid, "TLS handshake failed"),
        None => debug!(%from, %error, "TLS handshake failed"),
    }
}

/// The reason for a TLS error in plain words.
pub(super) fn reason(error: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(error) = error else { return error.to_string() };
    let why: &dyn Display = match error {
        CertificateError::Expired => &"it has expired",
        CertificateError::NotValidYet => &"it is not valid yet",
        CertificateError::Revoked => &"it is revoked",
        CertificateError::UnknownIssuer => &"no authority of --trusted-ca-file issued it",
        CertificateError::BadSignature => &"a signature is wrong, or made with an RSA key below 2048 bits",
        CertificateError::InvalidPurpose => &"its extended key usage lacks clientAuth",
        CertificateError::Other(why) => why,
        other => other,
    };
    format!("the client's certificate is refused: {why}")
}
