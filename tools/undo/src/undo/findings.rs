//! Finds the keys that an undo may write, and those that it cannot restore.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use rpc_wire::pb::mvccpb::KeyValue;

use super::chosen::ChosenKey;
use super::deletion::marked_at;
use super::left_out::{LeftOutReason, LossReason};
use super::{gaps, reversal};
use crate::client::detached;
use crate::history::facts::{ActionKind, ObjectFacts, is_made_again};
use crate::{ApiClient, ClientError, KeySelection, UndoScope, pb};

/// What the history says about one key.
pub(super) enum KeyFinding {
    /// The key may need a write: `before` is the value to go back to, and `after` is the present value.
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

/// Calls `visit` with a finding for each key of `selection` that was written after the revision `scope.to`. `selection`
/// is a parameter so that a caller can also search outside `scope.selection`, for deleted dependents.
pub(super) async fn each_difference(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
    visit: &mut impl FnMut(KeyFinding),
) -> Result<(), ClientError> {
    let gaps = gaps::of_moment(client, scope, selection).await?;
    let may_hide_keys = scope.to < scope.now && !gaps.is_empty();
    let mut terminating = Vec::new();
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
            let is_terminating = |kv: &KeyValue| ObjectFacts::of(&kv.value).is_terminating;
            let was_going =
                change.before.as_ref().is_some_and(is_terminating) && change.after.iter().all(is_terminating);
            if was_going && !is_made_again(selection.registry.folder(&key)) {
                terminating.push(key);
            } else {
                visit(KeyFinding::Change(Box::new(change)));
            }
            continue;
        }
        // The old or the current version cannot be read. Report the key as lost if it is missing, or if the user asked
        // to revert or delete it. Never delete it: a key that looks new may have had versions that are not kept.
        let looks_new = change.after.as_ref().is_some_and(|living| living.create_revision > scope.to);
        let is_wanted = (change.before.is_some() && scope.changed) || (looks_new && scope.delete_new);
        if (change.after.is_none() || is_wanted) && !selection.is_ephemeral(&key) {
            visit(KeyFinding::Lost(key, LossReason::of_unreadable(&change)));
        }
    }

    // Restore an object that was terminating at `scope.to` to its version from before that deletion began.
    for key in terminating {
        let floor = client.floor_of(&key).await?;
        visit(if let Some(began) = marked_at(client, &key, scope.to, floor).await? {
            reversal::reverse_key(client, scope, &key, &ChosenKey { revisions: vec![began], is_implied: false }).await?
        } else {
            let [before, after] = [client.get(key.clone(), scope.to).await?, client.get(key.clone(), scope.now).await?];
            KeyFinding::Change(Box::new(pb::Change { key, before, after, ..Default::default() }))
        });
    }

    if may_hide_keys {
        let hidden = hidden_keys(client, scope, selection, &seen).await?;
        let unnamed = gaps
            .iter()
            .filter(|gap| !gap.keeps_deletions && !hidden.contains_key(&gap.key) && !seen.contains(&gap.key));
        unnamed.map(gaps::loss).for_each(|(key, why)| visit(KeyFinding::Lost(key, why)));
        hidden.into_values().for_each(visit);
    }
    Ok(())
}

/// Finds the keys that existed at `scope.to` and were written since, but that a gap in the history hides from the
/// `Differences` call. `seen` has the keys which that call has returned.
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
