//! Tools for a closed data directory: import, verify and salvage.

pub(crate) mod import;
mod memtable_compressor;
mod memtable_writer;
pub(crate) mod salvage;
pub(crate) mod snapshot;
pub(crate) mod verify;
