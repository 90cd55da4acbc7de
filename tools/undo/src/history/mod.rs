//! Reads the store's history as objects, changes and their authors. It writes nothing.
//!
//! - `naming.rs` resolves kubectl-style arguments such as `cm/conf` to a set of keys, which `selection.rs` defines.
//! - `user_changes.rs` decides which changes are listed: those of people and their tools, and not of controllers.
//! - `change_list.rs` groups those changes into batches (`batches.rs`) that each seem to have one author. The hints
//!   about authors come from `batch_entry.rs`, `helm_records.rs` and `series.rs`.

pub(crate) mod batch_entry;
pub(crate) mod batches;
pub(crate) mod bookkeeping;
pub(crate) mod change_list;
pub(crate) mod clusters;
pub(crate) mod deletions;
pub(crate) mod facts;
pub(crate) mod helm_records;
pub(crate) mod key_parts;
pub(crate) mod naming;
pub(crate) mod nearby;
pub(crate) mod revision_set;
pub(crate) mod selection;
mod series;
pub(crate) mod story;
#[cfg(test)]
mod tests;
mod user_changes;
