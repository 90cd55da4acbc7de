//! Finds the keys that an undo may write, and those that it cannot restore.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use super::left_out::{LeftOutReason, LossReason};
use super::{gaps, last_values, reversal};
use crate::client::detached;
use crate::history::facts::{ActionKind, ObjectFacts};
use crate::{ApiClient, ClientError, KeySelection, UndoKind, UndoScope, pb};

/// What the history says about one key.
pub(super) enum KeyFinding {
    /// The value to go back to, and the present one.
    Change(Box<pb::Change>),
    LeftOut(Bytes, LeftOutReason),
    Lost(Bytes, LossReason),
}

impl KeyFinding {
    pub(super) fn key(&self) -> &Bytes {
        match self {
            KeyFinding::Change(change) => &change.key,
            KeyFinding::LeftOut(key, _) | KeyFinding::Lost(key, _) => key,
        }
    }
}

/// Visits each key of `selection` at most once. That may be another selection than the scope's.
pub(super) async fn each(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
    mut visit: impl FnMut(KeyFinding),
) -> Result<(), ClientError> {
    match scope.kind {
        UndoKind::Changes => reversal::each(client, scope, &mut visit).await,
        UndoKind::Deletions => last_values::each(client, scope, selection, &mut visit).await,
        UndoKind::Moment => each_difference(client, scope, selection, &mut visit).await,
    }
}

async fn each_difference(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
    visit: &mut impl FnMut(KeyFinding),
) -> Result<(), ClientError> {
    let gaps = gaps::hiding(client, scope, selection).await?;
    let may_hide_keys = scope.to < scope.now && selection.notable_gaps(&gaps, scope.to).next().is_some();
    let mut seen = HashSet::new();
    let mut differences = client.differences_past_corruption(&selection.keys, scope.to, scope.now).await?;
    while let Some(change) = differences.next().await? {
        if !selection.has(&change.key) {
            continue;
        }
        let key = detached(&change.key);
        if may_hide_keys {
            seen.insert(key.clone());
        }
        if !change.before_is_corrupt && !change.after_is_corrupt {
            visit(KeyFinding::Change(Box::new(change)));
            continue;
        }
        let is_wanted = if change.before.is_some() { scope.changed } else { scope.delete_new };
        if (change.after.is_none() || is_wanted) && !selection.is_ephemeral(&key) {
            visit(KeyFinding::Lost(key, LossReason::of_unreadable(&change)));
        }
    }

    if may_hide_keys {
        hidden_keys(client, scope, selection, &seen).await?.into_values().for_each(visit);
    }
    Ok(())
}

/// The keys that existed at the moment and were written since, but that a gap hides from the `Differences` call.
async fn hidden_keys(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
    seen: &HashSet<Bytes>,
) -> Result<BTreeMap<Bytes, KeyFinding>, ClientError> {
    let is_hidden = |key: &Bytes| selection.has(key) && !seen.contains(key) && !selection.is_ephemeral(key);
    let mut hidden = BTreeMap::new();

    let mut deletions = client.deletions(&selection.keys, scope.to + 1, scope.now).await?;
    while let Some(deletion) = deletions.next().await? {
        let existed = deletion.before.as_ref().is_none_or(|last| last.create_revision <= scope.to);
        if deletion.after.is_some() || !existed || !is_hidden(&deletion.key) {
            continue;
        }
        let key = detached(&deletion.key);
        let finding = match deletion.before.filter(|_| !deletion.before_is_corrupt) {
            None => KeyFinding::Lost(key.clone(), LossReason::NotKept),
            Some(last) => {
                let folder = selection.registry.folder(&key);
                match ObjectFacts::of(&last.value).why_left_out(folder, ActionKind::Revive) {
                    Some(why) if !scope.selection.names(&key) => KeyFinding::LeftOut(key.clone(), why),
                    _ => KeyFinding::Lost(key.clone(), LossReason::OnlyLastKept(scope.to)),
                }
            }
        };
        hidden.insert(key, finding);
    }

    let mut living = client.living(selection.keys.clone(), scope.now).await?;
    while let Some(pb::Change { key, after, .. }) = living.next().await? {
        let was_changed = after.is_some_and(|kv| kv.create_revision <= scope.to && kv.mod_revision > scope.to);
        let was_replaced = hidden.remove(&key).is_some_and(|finding| matches!(finding, KeyFinding::Lost(..)));
        if scope.changed && (was_changed || was_replaced) && is_hidden(&key) {
            hidden.insert(detached(&key), KeyFinding::Lost(detached(&key), LossReason::NotKept));
        }
    }
    Ok(hidden)
}
