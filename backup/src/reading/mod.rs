//! Restores and checks a backup.

mod chain;
pub(crate) mod check;
pub(crate) mod choice;
pub(crate) mod download;
pub(crate) mod import;
pub(crate) mod nameless_fs;
mod packed;
mod prefetch;
