//! The format of the objects: their names, their contents, and the compression and encryption around them.

pub(crate) mod claim;
pub(crate) mod envelope;
pub(crate) mod incremental;
mod incremental_bytes;
#[cfg_attr(not(feature = "backup"), path = "no_keys.rs")]
pub(crate) mod keys;
pub(crate) mod name;
pub(crate) mod point;
pub(crate) mod timeline;

/// The number of the format. It names the folder of all objects, and stands in each incremental.
pub(crate) const FORMAT: u32 = 1;
