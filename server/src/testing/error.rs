//! The error of a test server that does not start.

use std::fmt;

/// Why a test server did not start. The text names the cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerError {
    reason: String,
}

impl ServerError {
    pub(super) fn new(reason: impl fmt::Display) -> ServerError {
        ServerError { reason: reason.to_string() }
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the test server did not start: {}", self.reason)
    }
}

impl std::error::Error for ServerError {}
