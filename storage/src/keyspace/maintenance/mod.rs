//! Maintenance of an open keyspace: status and metrics, flush, defragmentation, compression, scrubbing and erasure.
//!
//! `auto_compaction/` is the thread that compacts and defragments by itself, for the library and the server.

pub(crate) mod auto_compaction;
mod compression;
mod corruption;
mod database_file;
pub(crate) mod erasure;
mod status;
mod upkeep;
