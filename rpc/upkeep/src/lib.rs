//! The server's periodic background tasks.

pub(crate) mod backup;
pub(crate) mod early_compaction;
pub(crate) mod full_store;
pub(crate) mod report;
pub(crate) mod retention;
pub(crate) mod rewrite;
pub(crate) mod scrub;
