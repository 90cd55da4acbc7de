//! The request for an undo.

use objects::keys::{DEFINITIONS, NAMESPACES};

use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ChosenChanges, ClientError, KeySelection, LeasedKeys};

/// The request for an undo.
#[derive(Clone, Debug)]
pub struct UndoScope {
    pub selection: KeySelection,
    pub kind: UndoKind,
    /// Empty unless the kind is `Changes`. All are later than `to`.
    pub changes: ChosenChanges,
    /// The revision of the moment, and the one that the plan starts from.
    pub to: i64,
    pub now: i64,
    /// Also put living keys back.
    pub changed: bool,
    /// Also delete keys that did not exist.
    pub delete_new: bool,
    pub dependents: Dependents,
    /// Also write what may harm a running cluster, or cannot be checked.
    pub force: bool,
    pub leased: LeasedKeys,
}

/// The values that an undo writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoKind {
    /// The living ones without the chosen changes.
    Changes,
    /// Those at the moment.
    Moment,
    /// The last ones of the keys that were deleted since the moment.
    Deletions,
}

/// What an undo does about the dependents that were deleted with a restored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependents {
    Restore,
    /// Warns of those that contain data.
    Warn,
    /// Does not look for them, which reads a whole namespace.
    Unchecked,
}

impl UndoScope {
    /// The last revision at which the selection was whole, if it is deleted and `to` misses its life. `None` also for
    /// an opaque namespace or definition, whose last version is from the end of its deletion.
    pub async fn before_deletion(&self, client: &ApiClient) -> Result<Option<i64>, ClientError> {
        let key = self.selection.container.as_ref().unwrap_or(&self.selection.keys.key);
        let mut versions = client.back_from(key.clone(), self.now);
        let mut whole = None;
        while let Some(change) = versions.next().await? {
            if let Some(sound) = change.after.filter(|kv| !ObjectFacts::of(&kv.value).is_terminating) {
                let folder = self.selection.registry.folder(key);
                if [NAMESPACES, DEFINITIONS].contains(&folder) && ObjectFacts::of(&sound.value).is_opaque {
                    return Ok(None);
                }
                return Ok(whole.filter(|whole| sound.create_revision > self.to || *whole < self.to));
            }
            whole = change.moment.map(|moment| moment.revision - 1);
        }
        Ok(None)
    }
}
