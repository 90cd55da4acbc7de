//! The client of the kept history, which the commands and the web UI share. It also plans and writes an undo.
//!
//! An undo is built from ordinary reads and transactions, as any client could build it. [`ApiClient`] makes the calls,
//! over a connection or within the process, so the caller's permissions apply.
//!
//! Each module uses only those before it:
//!
//! 1. `client` calls a server, or a server joined with a backup.
//! 2. `history` selects keys, tells the changes of people from those of controllers, and groups them into batches.
//! 3. `undo` plans, writes and checks an undo.
//!
//! An object is *opaque* if it cannot be read, for example because it is encrypted. A *registry* is a cluster's key
//! prefix, such as `/registry/`. An object's *folder* is the part of its key that names the resource, such as `pods`.
//!
//! The crate is internal to Sternpost, and has no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod client;
mod history;
#[cfg(test)]
mod tests;
mod undo;

pub use client::splice::Splice;
pub use client::top::top_json;
pub use client::{ApiClient, ClientError, dial, one_key, when};
pub use history::batch_entry::BatchEntry;
pub use history::batches::ChangeBatch;
pub use history::change_list::ChangeList;
pub use history::clusters::SeveralClusters;
pub use history::deletions::{DeletedGroup, Deletions};
pub use history::key_parts::KeyParts;
pub use history::naming::TypedName;
pub use history::nearby::NearbyChanges;
pub use history::revision_set::{RevisionSet, RevisionSetError};
pub use history::selection::{HistoryExtent, KeySelection};
pub use history::story::{ChangeStory, is_secret};
pub use objects::keys::{KubeRegistry, resource_name};
pub use rpc_wire::pb::sternpost::v1 as pb;
pub use undo::chosen::ChosenChanges;
pub use undo::key_action::UndoPlan;
pub use undo::last_change::{LastChange, LastChangeKind};
pub use undo::leased::{LeaseObjection, LeasedKeys};
pub use undo::left_out::Explanation;
pub use undo::preview::{PlanCounts, legible};
pub use undo::reversal::ChangeFate;
pub use undo::scope::{Dependents, UndoKind, UndoScope};
pub use undo::undo_command::{SuggestedRetry, SuggestedUndo, UndoTarget};
pub use undo::verification::{Relapse, UndoCheck};
