//! Automatic compaction, compression, scrubbing and erasure.

pub(crate) mod auto_compaction;
mod compression;
mod corruption;
pub(crate) mod erasure;
mod upkeep;
