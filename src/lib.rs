//! Sternpost's keyspace as a library: every item of [`storage`], whose first page has a complete program.
//!
//! With `default-features = false`, cargo leaves out the server and its dependencies.

pub use storage::*;

#[cfg(doctest)]
#[doc = include_str!("../docs/simulated-disk.md")]
#[doc = include_str!("../docs/history-checker.md")]
struct ProgramsInDocs;
