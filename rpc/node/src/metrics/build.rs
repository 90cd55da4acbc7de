//! The version and the commit of this program.

use std::sync::OnceLock;

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Set by `main`, so that a new commit does not rebuild this crate.
pub(crate) static COMMIT: OnceLock<&str> = OnceLock::new();

pub(crate) fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}
