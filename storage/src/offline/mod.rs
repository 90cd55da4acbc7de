//! Tools for a closed data directory: import, verify and salvage.

pub(crate) mod downgrade;
pub(crate) mod import;
mod part_compressor;
mod part_writer;
pub(crate) mod salvage;
pub(crate) mod snapshot;
pub(crate) mod verify;
