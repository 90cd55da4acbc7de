//! Changes of base: flush, sweep and carry, and how they fill the rows of `index` and `history`.

pub(super) mod carry;
pub(super) mod commit_size;
pub(super) mod flush;
pub(super) mod history_rows;
pub(super) mod index_rows;
pub(super) mod sweep;
