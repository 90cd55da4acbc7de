//! The tables of base, the bytes of their rows, and the transaction that keeps their sums.

pub(crate) mod access_rows;
pub(super) mod chunk_check;
pub(super) mod compression;
pub(super) mod features;
pub(super) mod kept_history;
pub(super) mod layout;
pub(super) mod meta;
pub(super) mod meta_rows;
pub(super) mod row_count;
pub(super) mod small_tables;
pub(super) mod tables;
pub(super) mod transaction;
pub(super) mod value_files;
