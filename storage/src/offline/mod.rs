//! Tools for a closed data directory: snapshots, import, verify and salvage.

pub(crate) mod import;
pub(crate) mod salvage;
pub(crate) mod snapshot;
pub(crate) mod verify;
