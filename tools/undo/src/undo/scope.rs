//! The request for an undo.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use objects::keys::{DEFINITIONS, NAMESPACES};

use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ChosenChanges, ClientError, KeySelection, LeasedKeys, RevisionSet};

/// The request for an undo.
#[derive(Clone, Debug)]
pub struct UndoScope {
    pub selection: KeySelection,
    pub kind: UndoKind,
    /// The changes to reverse, which are all later than `to`. Empty if `kind` is `Moment`.
    pub changes: Arc<ChosenChanges>,
    /// `to` is the revision that the undo goes back to, and `now` the revision at which the plan is made.
    pub to: i64,
    pub now: i64,
    /// If true, the undo also reverts keys that still exist and have changed since `to`.
    pub changed: bool,
    /// Also delete keys that did not exist at `to`.
    pub delete_new: bool,
    pub dependents: Dependents,
    /// If true (`--force`), the undo also makes writes that may harm a running cluster, or whose safety cannot be
    /// checked.
    pub force: bool,
    pub leased: LeasedKeys,
    /// The keys that the user has excluded from the undo.
    pub except: HashSet<Bytes>,
}

/// Which values an undo writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoKind {
    /// The current values, with the changes in `UndoScope::changes` reversed.
    Changes,
    /// The values at the revision `to`.
    Moment,
}

/// What an undo does about the dependents that were deleted with a restored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependents {
    Restore,
    /// Restores none, and warns of those that contain data.
    Warn,
}

impl UndoScope {
    /// Builds the request to restore the keys that existed at the revision `to` and are missing at `now`.
    pub fn of_moment(selection: KeySelection, to: i64, now: i64) -> UndoScope {
        UndoScope {
            selection,
            kind: UndoKind::Moment,
            changes: Arc::default(),
            to,
            now,
            changed: false,
            delete_new: false,
            dependents: Dependents::Restore,
            force: false,
            leased: LeasedKeys::Withhold,
            except: HashSet::new(),
        }
    }

    /// Builds the request to reverse `changes`, which are all later than the revision `to`. Fails if their keys belong
    /// to several Kubernetes clusters.
    pub fn of_changes(
        selection: &KeySelection,
        changes: ChosenChanges,
        to: i64,
        now: i64,
    ) -> Result<UndoScope, ClientError> {
        let selection = selection.for_keys(changes.keys()).map_err(|several| several.to_string())?;
        let moment = UndoScope::of_moment(selection, to, now);
        Ok(UndoScope { kind: UndoKind::Changes, changes: changes.into(), changed: true, delete_new: true, ..moment })
    }

    /// Builds the request to reverse the changes that `sternpost history` lists for `revisions`. Only the keys that one
    /// of `parts` selects are covered. `parts` must not be empty.
    pub async fn of_revisions(
        client: &ApiClient,
        parts: &[KeySelection],
        revisions: &RevisionSet,
        to: i64,
        now: i64,
    ) -> Result<UndoScope, ClientError> {
        let selection = match parts {
            [only] => only.clone(),
            _ => parts.first().expect("there is a part").of_all_objects(),
        };
        let changes = ChosenChanges::of_revisions(client, &selection, parts, revisions).await?;
        // If the changes touch only one key, select just that key, as if the user had named it.
        let selection = match Vec::from_iter(changes.keys().take(2)).as_slice() {
            [key] if !selection.names(key) => selection.of_key((*key).clone()),
            _ => selection,
        };
        UndoScope::of_changes(&selection, changes, to, now)
    }

    /// Returns the last revision before the deletion of the selected key, namespace or CRD began. Returns `None` if
    /// that key is neither deleted nor terminating, or if it was intact at `to`. Also returns `None` for an encrypted
    /// or otherwise unreadable namespace or CRD, because the write that set its `deletionTimestamp` is unknown.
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
