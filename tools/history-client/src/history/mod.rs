//! Reads the kept history in the user's terms. It writes nothing.
//!
//! - `naming.rs` finds the keys that kubectl's words mean, and `selection.rs` is such a set of keys.
//! - `user_changes.rs` decides which changes are listed: those of people and their tools, and not of controllers.
//! - `batches.rs` groups them into the runs of a tool, and `change_list.rs` folds the chatter of add-ons.

pub(crate) mod batches;
pub(crate) mod bookkeeping;
pub(crate) mod change_list;
pub(crate) mod deletions;
mod discovery;
pub(crate) mod facts;
pub(crate) mod helm_records;
pub(crate) mod key_parts;
pub(crate) mod naming;
pub(crate) mod revision_set;
pub(crate) mod selection;
pub(crate) mod story;
#[cfg(test)]
mod tests;
mod user_changes;
