//! The error of a test server that does not start.

use std::fmt;

/// Why a test server did not start. The text names the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the test server did not start: {reason}")]
pub struct ServerError {
    reason: String,
}

impl ServerError {
    pub(super) fn new(reason: impl fmt::Display) -> ServerError {
        ServerError { reason: reason.to_string() }
    }
}
