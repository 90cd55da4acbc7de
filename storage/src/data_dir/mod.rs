//! The data directory.

mod directory;

pub(crate) use directory::{Directory, Identity};
