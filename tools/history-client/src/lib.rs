//! The client of the kept history, which the commands and the web UI share. It also plans and writes an undo.
//!
//! An undo is built from ordinary reads and transactions, as any client could build it. [`ApiClient`] makes the calls,
//! over a connection or within the process, so the caller's permissions apply.
//!
//! # Reading
//!
//! - `when.rs` parses points in time, and `naming.rs` finds the keys that kubectl's words mean.
//! - `user_changes.rs` decides which changes are listed: those of people and their tools, and not of controllers.
//! - `splice.rs` joins the old versions of a backup with the present of a server.
//!
//! # The path of an undo
//!
//! 1. An [`UndoScope`] says which keys to restore, and to which state.
//! 2. `findings.rs` finds the wanted and the living version of each key. To undo single edits of an object,
//!    `merge.rs` reverses them field by field.
//! 3. `verdict.rs` decides about one key: write it, or leave it out. Each write becomes a `KeyAction` of the
//!    [`UndoPlan`], and `left_out.rs` lists the reasons to leave a key out.
//! 4. `plan.rs` orders the passes that concern several keys. They add dependents, withhold what could harm a cluster,
//!    add warnings, and sort owners before their dependents.
//! 5. `writing.rs` writes the plan in transactions. Each write is guarded by the key's `mod_revision`.
//! 6. [`UndoCheck`] watches whether Kubernetes deletes or changes the written objects again.
//!
//! An object is *opaque* if it cannot be read, for example because it is encrypted.
//!
//! The crate is internal to Sternpost, and has no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod addresses;
mod batches;
mod bookkeeping;
mod claims;
mod client;
mod data_owners;
mod definitions;
mod deletion_start;
mod deletions;
mod dependents;
mod discovery;
mod encryption;
mod families;
mod findings;
mod generations;
mod helm;
mod key_action;
mod key_parts;
mod kubectl;
mod last_change;
mod last_values;
mod late_owners;
mod late_rollouts;
mod left_out;
mod local;
mod managers;
mod merge;
mod naming;
mod opaque;
mod own_revisions;
mod plan;
mod rebase;
mod relations;
mod reversal;
mod revision_set;
mod scope;
mod selection;
mod splice;
mod story;
mod teardowns;
#[cfg(test)]
mod tests;
mod top;
mod undo_command;
mod update;
mod user_changes;
mod validation;
mod verdict;
mod verification;
pub mod when;
mod writing;

pub use batches::{BatchEntry, ChangeBatches};
pub use client::{ApiClient, ClientError, one_key};
pub use deletions::{DeletedGroup, Deletions};
pub use key_action::UndoPlan;
pub use key_parts::KeyParts;
pub use last_change::{LastChange, LastChangeKind};
pub use naming::TypedName;
pub use reversal::ChosenChanges;
pub use revision_set::{RevisionSet, RevisionSetError};
pub use rpc_state::registry::{KubeRegistry, resource_name};
pub use rpc_wire::pb::sternpost::v1 as pb;
pub use scope::Dependents;
pub use scope::{UndoKind, UndoScope};
pub use selection::{HistoryExtent, KeySelection};
pub use splice::Splice;
pub use story::{ChangeStory, is_secret};
pub use top::top_json;
pub use undo_command::{SuggestedRetry, SuggestedUndo, UndoTarget, quoted};
pub use verification::{Relapse, UndoCheck};
