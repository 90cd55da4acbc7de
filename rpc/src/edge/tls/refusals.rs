//! Logs failed handshakes.

use std::fmt::Display;
use std::io;

use tracing::{debug, warn};

use crate::edge::rare_line::RareLine;

/// A refused client retries at once.
static REFUSED: RareLine = RareLine::new();

/// Logs why a handshake failed: a TLS error as a warning, a client that left only at DEBUG.
pub(in crate::edge) fn tell(error: &io::Error, from: impl Display) {
    let disagreement = error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>());
    match disagreement.then(|| REFUSED.is_due()).flatten() {
        Some(unsaid) => warn!(%from, %error, unsaid, "TLS handshake failed"),
        None => debug!(%from, %error, "TLS handshake failed"),
    }
}
