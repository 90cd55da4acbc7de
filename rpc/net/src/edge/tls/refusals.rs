//! Logs failed handshakes.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use der::DateTime;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};
use tracing::{debug, warn};

use super::expiry::{self, CertificateExpiry};
use super::settings::TlsFlags;
use crate::meters::RareLine;

/// A refused client retries at once.
static REFUSED: RareLine = RareLine::new();
/// Its own limit, so that other refusals cannot hide an expiry.
static EXPIRED: RareLine = RareLine::new();

/// A TLS error in plain words.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
struct Disagreement {
    why: String,
    is_expiry: bool,
}

/// Puts the TLS error of a failed handshake into words; any other error stays as it is.
///
/// Go's clients send the same alert for every fault of a certificate, so the dates of the `loaded` ones are consulted.
pub(super) fn explained(error: io::Error, flags: &TlsFlags, loaded: &[CertificateExpiry]) -> io::Error {
    use AlertDescription::{BadCertificate, CertificateExpired, CertificateUnknown, UnknownCA};
    let Some(disagreement) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else {
        return error;
    };

    let is_about_own = matches!(
        disagreement,
        rustls::Error::AlertReceived(BadCertificate | CertificateExpired | CertificateUnknown | UnknownCA)
    );
    let now = UnixTime::now();
    let (mut why, expired) = if is_about_own && let Some(own) = expiry::expired_in_own_chain(loaded, flags.roles, now) {
        (format!("the {} refuses this server's certificate", flags.partner), vec![own])
    } else if *disagreement == CertificateError::Expired.into() {
        (reason(disagreement, flags), expiry::expired_cas(loaded, flags.roles, now))
    } else {
        (reason(disagreement, flags), Vec::new())
    };
    for CertificateExpiry { file, certificate, .. } in &expired {
        why += &format!("; {} in {} has expired on {}", certificate.subject, file.display(), certificate.not_after);
    }

    let is_expiry = !expired.is_empty() || names_expiry(disagreement);
    io::Error::new(error.kind(), Disagreement { why, is_expiry })
}

/// A refusal that follows the handshake, and is logged as its failure.
pub(super) fn refused(why: impl Display) -> io::Error {
    io::Error::other(Disagreement { why: why.to_string(), is_expiry: false })
}

pub(super) fn names_expiry(error: &rustls::Error) -> bool {
    matches!(
        error,
        rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })
            | rustls::Error::AlertReceived(AlertDescription::CertificateExpired)
    )
}

/// Logs why a handshake failed: a TLS error as a warning, a client that left only at DEBUG.
pub(in crate::edge) fn log_failure(error: &io::Error, from: impl Display) {
    let disagreement = error.get_ref().and_then(|inner| inner.downcast_ref::<Disagreement>());
    let line = disagreement.map(|disagreement| if disagreement.is_expiry { &EXPIRED } else { &REFUSED });
    match line.and_then(RareLine::is_due) {
        Some(unsaid) => warn!(%from, %error, unsaid, "TLS handshake failed"),
        None => debug!(%from, %error, "TLS handshake failed"),
    }
}

/// The reason for a TLS error in plain words.
pub(super) fn reason(error: &rustls::Error, flags: &TlsFlags) -> String {
    let partner = flags.partner;
    match error {
        rustls::Error::InvalidCertificate(error) => {
            format!("the {partner}'s certificate is refused: {}", certificate_flaw(error, flags))
        }
        rustls::Error::InvalidMessage(_) => format!("the {partner} does not speak TLS; it needs an https:// URL"),
        rustls::Error::PeerIncompatible(_) => {
            format!("the {partner} shares no TLS version, cipher suite or signature scheme with this server")
        }
        rustls::Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::BadCertificate) => {
            format!("the {partner} does not trust this server's certificate")
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => {
            format!("the {partner} says that this server's certificate or its CA has expired, or is not valid yet")
        }
        other => other.to_string(),
    }
}

pub(super) fn certificate_flaw(error: &CertificateError, flags: &TlsFlags) -> String {
    let why: &dyn Display = match error {
        CertificateError::ExpiredContext { not_after, .. } => &format!("it has expired on {}", date(*not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            &format!("it is not valid yet, but from {}", date(*not_before))
        }
        CertificateError::Expired => &format!("a CA in its chain or in --{} has expired", flags.trusted_ca_file),
        CertificateError::NotValidYet => {
            &format!("a CA in its chain or in --{} is not valid yet", flags.trusted_ca_file)
        }
        CertificateError::Revoked => &"it is revoked",
        CertificateError::UnknownIssuer => &format!("no CA in --{} issued it", flags.trusted_ca_file),
        CertificateError::BadSignature => &"a signature is wrong, or made with an RSA key below 2048 bits",
        CertificateError::InvalidPurpose => &"its extended key usage lacks clientAuth",
        CertificateError::NotValidForNameContext { expected, .. } => {
            &format!("its subjectAltName lacks {}", expected.to_str())
        }
        CertificateError::Other(why) => why,
        other => other,
    };
    why.to_string()
}

fn date(time: UnixTime) -> DateTime {
    DateTime::from_unix_duration(Duration::from_secs(time.as_secs())).unwrap_or(DateTime::INFINITY)
}
