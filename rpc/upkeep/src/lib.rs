//! The server's periodic background tasks.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod backup;
pub mod early_compaction;
pub mod full_store;
pub mod report;
pub mod retention;
pub mod rewrite;
pub mod scrub;
