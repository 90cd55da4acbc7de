//! Tools for a closed data directory: import, verify and salvage.

pub(crate) mod import;
pub(crate) mod salvage;
pub(crate) mod verify;
