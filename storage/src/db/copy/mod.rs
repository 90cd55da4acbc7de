//! New database files, built row by row: for a defragmentation, an import, a restore, a salvage or another member.

pub(super) mod builder;
pub(super) mod defragmentation;
mod inlining;
mod needless_sweep;
pub(crate) mod transfer;
