//! The version and the commit of this program.

use std::sync::OnceLock;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Set by `main`, so that a new commit does not rebuild this crate.
pub static COMMIT: OnceLock<&str> = OnceLock::new();

pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}
