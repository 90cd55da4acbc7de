//! New database files, built row by row: for a rewrite, an import, a restore, a salvage or another member.

pub(super) mod builder;
mod inlining;
pub(super) mod rewrite;
pub(crate) mod transfer;
