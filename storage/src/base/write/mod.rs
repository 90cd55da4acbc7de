//! Changes of base: flush, sweep, carry and recode, and how they fill the rows of `index` and `history`.

mod busy_gap;
pub(super) mod commit_size;
pub(super) mod deltas;
mod drop_plan;
pub(super) mod encoded_value;
pub(super) mod flush;
pub(super) mod flush_size;
mod gap_sweep;
pub(super) mod history_rows;
pub(super) mod index_rows;
pub(super) mod recode;
pub(super) mod relocation;
pub(super) mod sweep;
mod value_form;
