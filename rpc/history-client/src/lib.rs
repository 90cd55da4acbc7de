//! A client of the history, for the commands and the page: times, names of objects, deletions, and plans that undo changes.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod bookkeeping;
mod client;
mod deletion_start;
mod deletions;
mod dependents;
mod encryption;
mod families;
mod findings;
mod generations;
mod key_place;
mod last_change;
mod last_values;
mod late_owners;
mod late_rollouts;
mod left_out;
mod local;
mod naming;
mod newer_status;
mod opaque;
mod own_revisions;
mod plan;
mod recent_changes;
mod relations;
mod scope;
mod selection;
mod services;
mod splice;
mod steps;
mod story;
mod teardowns;
mod top;
mod undo_command;
mod verification;
pub mod when;
mod writing;

pub use client::{ApiClient, PastError, one_key};
pub use deletions::{DeletedGroup, Deletions};
pub use last_change::{LastChange, LastChangeKind};
pub use naming::TypedName;
pub use recent_changes::{RecentChange, recent_changes};
pub use rpc_state::registry::{KubeRegistry, resource_name};
pub use rpc_wire::pb::sternpost::v1 as pb;
pub use scope::Dependents;
pub use scope::{UndoKind, UndoScope};
pub use selection::{HistoryExtent, KeySelection};
pub use splice::Splice;
pub use steps::UndoPlan;
pub use story::{ChangeStory, is_secret};
pub use top::top_json;
pub use undo_command::{SuggestedRetry, SuggestedUndo, UndoTarget, quoted};
pub use verification::{Relapse, UndoCheck};
