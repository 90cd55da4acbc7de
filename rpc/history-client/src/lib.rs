//! A client of the history, for the commands and the page: times, names of objects, deletions, and plans that undo changes.

mod client;
mod deletions;
mod dependents;
mod families;
mod findings;
mod generations;
mod key_place;
mod last_values;
mod left_out;
mod local;
mod naming;
mod plan;
mod recent_changes;
mod relations;
mod selection;
mod splice;
mod story;
mod teardowns;
mod top;
mod undo_command;
pub(crate) mod when;

pub(crate) use crate::registry::KubeRegistry;
pub(crate) use crate::wire::pb::sternpost::v1 as pb;
pub(crate) use client::{PastClient, PastError, one_key};
pub(crate) use deletions::{DeletedGroup, Deletions};
pub(crate) use dependents::Dependents;
pub(crate) use naming::TypedName;
pub(crate) use plan::{UndoKind, UndoPlan, UndoScope};
pub(crate) use recent_changes::{RecentChange, recent_changes};
pub(crate) use selection::KeySelection;
pub(crate) use splice::Splice;
pub(crate) use story::{ChangeStory, is_secret};
pub(crate) use top::top_json;
pub(crate) use undo_command::{SuggestedUndo, UndoTarget, quoted};
