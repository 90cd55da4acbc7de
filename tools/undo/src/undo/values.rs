//! Bounds a plan's memory: it holds values up to `HELD_BYTES_MAX`, and rereads the others for each transaction.
//!
//! Safety rules that compare several keys use [`ValueFacts`], a summary that is always in memory. A value is reread in
//! the same way and at the same revisions as for the plan. So it is the same value, unless the server has dropped it.

use bytes::Bytes;
use futures_util::future::try_join_all;
use objects::{EncryptionKey, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;

use super::addresses::{UniqueAddress, addresses_in};
use super::findings::KeyFinding;
use super::key_action::{KeyAction, UndoPlan};
use super::references::named_by;
use super::update::ObjectUpdate;
use super::{generations, managers, reversal};
use crate::client::{READS_AT_ONCE, detached};
use crate::history::helm_records::is_unfinished;
use crate::{ApiClient, ClientError, KubeRegistry, RevisionSet, UndoScope, one_key, pb};

/// A plan stops keeping values in memory once they reach `HELD_BYTES_MAX`. `each_chosen` rereads the others in portions
/// of about `WINDOW_BYTES_MAX`.
const HELD_BYTES_MAX: usize = 8 << 20;
const WINDOW_BYTES_MAX: usize = 2 << 20;
/// The memory overhead of one action's `ActionValues`, in addition to the bytes of the two values.
const OVERHEAD_BYTES: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct ActionValues {
    /// The value to write; `None` deletes the key.
    pub(super) value: Option<Bytes>,
    pub(super) replaced: Option<Bytes>,
}

/// The purpose for which values are read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ValueUse {
    /// To show the plan. Values are read only for actions with `shows_values`, and do not get the undo's
    /// `managedFields` entry.
    Preview,
    Write,
}

/// What the safety rules need to know about one value, so that the plan need not keep the value in memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ValueFacts {
    pub(super) encryption: Option<EncryptionKey>,
    pub(super) addresses: Vec<UniqueAddress>,
    /// For a workload, the keys of the objects that it refers to.
    pub(super) named: Vec<Bytes>,
    /// True for a Helm release record that was written while Helm's operation was still in progress.
    pub(super) is_unfinished: bool,
}

impl ValueFacts {
    /// Extracts the facts of `value`. Returns `None` if all have their defaults, as for most values.
    pub(super) fn of(registry: &KubeRegistry, key: &[u8], value: &[u8]) -> Option<Box<ValueFacts>> {
        let facts = ValueFacts {
            encryption: EncryptionKey::of(value),
            addresses: addresses_in(registry.folder(key), value),
            named: Vec::from_iter(named_by(registry, key, value)),
            is_unfinished: is_unfinished(key, value),
        };
        (facts != ValueFacts::default()).then(|| Box::new(facts))
    }
}

impl KeyAction {
    fn values(&self) -> &ActionValues {
        self.values.as_deref().expect("the caller has loaded the values")
    }

    pub(super) fn value(&self) -> Option<&Bytes> {
        self.values().value.as_ref()
    }

    pub(super) fn replaced(&self) -> Option<&Bytes> {
        self.values().replaced.as_ref()
    }

    /// Replaces the value to write, if the plan holds this action's values in memory. Otherwise it does nothing, and
    /// the caller must make sure that `load` computes the same value.
    pub(super) fn set_value(&mut self, value: Bytes) {
        if let Some(values) = &mut self.values {
            values.value = Some(value);
        }
    }

    /// Makes the final edits to an object's value, once the plan is decided: adjusts a restored object's generation,
    /// and for a write adds the undo's `managedFields` entry. It must run exactly once each time the values are read.
    pub(super) fn finish_value(&mut self, registry: &KubeRegistry, purpose: ValueUse) -> Result<(), ClientError> {
        if self.facts.is_object
            && let Some(value) = self.value()
        {
            let value = generations::revived(registry, self, value.clone())?;
            self.set_value(if purpose == ValueUse::Write { managers::signed(value, self.replaced()) } else { value });
        }
        Ok(())
    }
}

impl UndoPlan {
    /// Adds the `bytes` of a new action's values to the plan's total. Returns false if the total had already reached
    /// `HELD_BYTES_MAX`, so that the plan should not hold these values.
    pub(super) fn make_room(&mut self, bytes: usize) -> bool {
        let has_room = self.value_bytes < HELD_BYTES_MAX;
        self.value_bytes += OVERHEAD_BYTES + bytes;
        has_room
    }

    /// Returns copies of `actions`, with the values that `purpose` needs loaded.
    pub(super) async fn loaded(
        &self,
        client: &ApiClient,
        actions: &[&KeyAction],
        purpose: ValueUse,
    ) -> Result<Vec<KeyAction>, ClientError> {
        let mut copies = Vec::from_iter(actions.iter().copied().cloned());
        let scope = self.scope.as_ref().expect("a complete plan has its scope");
        load(client, scope, copies.iter_mut().collect(), purpose).await?;
        Ok(copies)
    }

    /// Visits the actions in order, each with its values.
    pub async fn each_action<E: From<ClientError>>(
        &self,
        client: &ApiClient,
        visit: impl FnMut(&KeyAction) -> Result<(), E>,
    ) -> Result<(), E> {
        self.each_chosen(client, |_| true, ValueUse::Write, visit).await
    }

    pub(super) async fn each_chosen<E: From<ClientError>>(
        &self,
        client: &ApiClient,
        is_chosen: fn(&KeyAction) -> bool,
        purpose: ValueUse,
        mut visit: impl FnMut(&KeyAction) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut window = Vec::new();
        let mut bytes = 0;
        for action in &self.actions {
            if is_chosen(action) {
                window.push(action);
                bytes += OVERHEAD_BYTES + action.value_bytes;
            }
            if bytes > WINDOW_BYTES_MAX {
                self.loaded(client, &window, purpose).await?.iter().try_for_each(&mut visit)?;
                window.clear();
                bytes = 0;
            }
        }
        self.loaded(client, &window, purpose).await?.iter().try_for_each(visit)
    }
}

/// Reads the values that `actions` do not have in memory and that `purpose` needs, and applies `finish_value` to them.
pub(super) async fn load(
    client: &ApiClient,
    scope: &UndoScope,
    mut actions: Vec<&mut KeyAction>,
    purpose: ValueUse,
) -> Result<(), ClientError> {
    actions.retain(|action| action.values.is_none() && (purpose == ValueUse::Write || action.shows_values()));
    let registry = &scope.selection.registry;
    // A run is a sequence of keys that one range request can read.
    let is_same_run = |one: &&mut KeyAction, next: &&mut KeyAction| {
        (one.as_of, registry.folder(&one.key)) == (next.as_of, registry.folder(&next.key))
            && one.key < next.key
            && !is_merged(one)
            && !is_merged(next)
    };
    let mut runs = Vec::from_iter(actions.chunk_by_mut(is_same_run));
    for some in runs.chunks_mut(READS_AT_ONCE) {
        let loads: Vec<_> = some.iter_mut().map(|run| load_run(client, scope, run)).collect();
        try_join_all(loads).await?;
    }
    actions.into_iter().try_for_each(|action| action.finish_value(registry, purpose))
}

/// True if the value to write may be the result of a three-way merge. Such a value may never have been stored, so it
/// must be recomputed instead of reread.
fn is_merged(action: &KeyAction) -> bool {
    let is_lone_deletion = |set: &RevisionSet| action.revives.is_some() && set.count() == 1;
    action.facts.is_object && action.reverses.as_ref().is_some_and(|set| !is_lone_deletion(set))
}

async fn load_run(client: &ApiClient, scope: &UndoScope, run: &mut [&mut KeyAction]) -> Result<(), ClientError> {
    let keys = Vec::from_iter(run.iter().map(|action| action.key.clone()));
    let Some(first) = run.first() else { return Ok(()) };
    if is_merged(first) {
        let chosen = scope.changes.keys.get(&first.key).expect("it reverses chosen changes");
        let change = match reversal::reverse_key(client, scope, &first.key, chosen).await? {
            KeyFinding::Change(change) => *change,
            KeyFinding::LeftOut(..) | KeyFinding::Lost(..) => pb::Change::default(),
        };
        return run.first_mut().expect("it has a first action").take_versions(change);
    }

    let wanted = versions_at(client, &keys, first.as_of).await;
    let has_living = run.iter().any(|action| action.guard != 0);
    let living = if has_living { versions_at(client, &keys, scope.now).await } else { vec![None; keys.len()] };
    for ((action, mut before), mut after) in run.iter_mut().zip(wanted).zip(living) {
        // The range may lack the version to restore: for a frequently written key, the history may keep that version
        // only as the previous value of the deletion that followed. In that case, read it from that deletion.
        if !action.deletes() && before.as_ref().is_none_or(|kv| kv.mod_revision != action.mod_revision) {
            let next = client.back_from(action.key.clone(), action.as_of + 1).next().await?;
            before = next.and_then(|change| if change.before_is_corrupt { None } else { change.before });
            before.take_if(|kv| kv.mod_revision != action.mod_revision);
        }
        if action.guard != 0 && after.is_none() {
            after = client.get(action.key.clone(), scope.now).await?;
        }
        let key = action.key.clone();
        action.take_versions(pb::Change { key, before, after, ..Default::default() })?;
    }
    Ok(())
}

/// Reads the version of each of the sorted `keys` at `revision`, with one range request. A key gets `None` if it is
/// missing or could not be read: the range may be forbidden, corrupt or no longer kept. The caller then reads that key
/// by itself, and gets its own error.
async fn versions_at(client: &ApiClient, keys: &[Bytes], revision: i64) -> Vec<Option<KeyValue>> {
    let mut versions = vec![None; keys.len()];
    let Some((first, last)) = keys.first().zip(keys.last()) else { return versions };
    let range_end = if first == last { Bytes::new() } else { [last.as_ref(), &[0]].concat().into() };

    let Ok(mut range) = client.range(pb::Keys { range_end, ..one_key(first.clone()) }, revision).await else {
        return versions;
    };
    while let Ok(Some(found)) = range.next().await {
        if !found.after_is_not_kept
            && let Some(version) = keys.binary_search(&found.key).ok().and_then(|nth| versions.get_mut(nth))
        {
            *version = found.after.map(|kv| KeyValue { key: Bytes::new(), value: detached(&kv.value), ..kv });
        }
    }
    versions
}

impl KeyAction {
    /// Sets the action's values from `change`, whose `before` is the version to restore and whose `after` is the living
    /// one. Fails if a version that the plan used is no longer kept.
    fn take_versions(&mut self, change: pb::Change) -> Result<(), ClientError> {
        let value = match (&change.before, self.updated_generation) {
            _ if self.deletes() => None,
            (Some(old), Some(generation)) => {
                let update = |living: &KeyValue| ObjectUpdate::back_to(&old.value, &living.value, generation);
                change.after.as_ref().and_then(update).map(|update| update.value)
            }
            (wanted, _) => wanted.as_ref().map(|kv| detached(&kv.value)),
        };
        let living_revision = change.after.as_ref().map_or(0, |kv| kv.mod_revision);
        if value.is_none() != self.deletes() || living_revision != self.guard {
            return Err(format!("the old value of {} is no longer kept", escaped_line(&self.key)).into());
        }

        self.values = Some(Box::new(ActionValues { value, replaced: change.after.map(|kv| detached(&kv.value)) }));
        Ok(())
    }
}
