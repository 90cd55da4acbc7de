//! Reads the kept history in the user's terms. It writes nothing.
//!
//! - `naming.rs` finds the keys that kubectl's words mean, and `selection.rs` is such a set of keys.
//! - `user_changes.rs` decides which changes are listed: those of people and their tools, and not of controllers.
//! - `change_list.rs` groups them into `batches.rs`, by the evidence in `batch_entry.rs`,
//!   `helm_records.rs` and `series.rs`.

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
