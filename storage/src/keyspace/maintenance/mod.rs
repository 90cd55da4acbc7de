//! Automatic compaction, compression, scrubbing and erasure.

pub(crate) mod auto_compaction;
mod compression;
mod corruption;
mod database_file;
pub(crate) mod erasure;
mod status;
mod upkeep;
