//! Whole copies of base: for a rewrite, a restore or another member.

pub(super) mod builder;
pub(super) mod rewrite;
pub(crate) mod sort;
pub(crate) mod transfer;
