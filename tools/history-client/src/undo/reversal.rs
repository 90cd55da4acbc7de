//! Finds what each key would be without some of its changes. It reverses them one by one, newest first.
//!
//! A user's later write is a conflict even if it leaves the same value: somebody has chosen that value again. Only the
//! writes that an undo has taken back do not count, so several batches of one key can be undone in turn.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use objects::{FieldChange, ReadableValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;

use super::findings::KeyFinding;
use super::left_out::{LeftOutReason, LossReason};
use super::merge::{Scaler, reverse_edit};
use super::verdict::lease_of;
use crate::client::{READS_AT_ONCE, detached, is_cheaper_in_order};
use crate::history::bookkeeping::{MANAGERS, REPLICAS, UNDO_MANAGER, is_bookkeeping, is_edit};
use crate::history::facts::{ObjectFacts, text};
use crate::history::story::compared;
use crate::{
    ApiClient, ChangeStory, ClientError, KeySelection, RevisionSet, UndoKind, UndoPlan, UndoScope, is_secret, pb,
};

/// A conflict names this many fields, and shows values up to this length.
const CONFLICTS_MAX: usize = 5;
const SHOWN_BYTES_MAX: usize = 160;

/// The revisions to reverse, by key, in order. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ChosenChanges(pub(super) Arc<BTreeMap<Bytes, Vec<i64>>>);

impl ChosenChanges {
    /// The changes that `history` lists for these keys and revisions.
    pub async fn find(
        client: &ApiClient,
        selection: &KeySelection,
        revisions: &RevisionSet,
    ) -> Result<ChosenChanges, ClientError> {
        let request = pb::VersionsRequest {
            keys: Some(selection.keys.clone()),
            from: revisions.first(),
            upto: revisions.last(),
            in_order: is_cheaper_in_order(&selection.keys, revisions.first(), revisions.last()),
            marks_corrupt: true,
            ..Default::default()
        };

        let mut chosen = ChosenChanges::default();
        let mut versions = client.versions(request).await?;
        while let Some(change) = versions.next().await? {
            if selection.has(&change.key) && revisions.contains(change.moment.unwrap_or_default().revision) {
                let story = ChangeStory::new(change);
                if story.is_by_user(client, selection).await? {
                    chosen.add(&story.change.key, story.revision());
                }
            }
        }
        Ok(chosen)
    }

    pub fn add(&mut self, key: &[u8], revision: i64) {
        let revisions = Arc::make_mut(&mut self.0).entry(detached(key)).or_insert_with(|| Vec::with_capacity(1));
        if let Err(place) = revisions.binary_search(&revision) {
            revisions.insert(place, revision);
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.0.keys()
    }

    pub fn count(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    pub fn revisions_of(&self, key: &[u8]) -> Option<RevisionSet> {
        let mut revisions = self.0.get(key)?.iter().copied();
        let first = revisions.next()?;
        let mut set = RevisionSet::span(first, first);
        revisions.for_each(|revision| set.push(revision - 1, revision));
        Some(set)
    }
}

pub(super) async fn each(
    client: &ApiClient,
    scope: &UndoScope,
    visit: &mut impl FnMut(KeyFinding),
) -> Result<(), ClientError> {
    for some in Vec::from_iter(scope.changes.0.iter()).chunks(READS_AT_ONCE) {
        let walks: Vec<_> = some.iter().map(|(key, revisions)| reverse_key(client, scope, key, revisions)).collect();
        try_join_all(walks).await?.into_iter().for_each(&mut *visit);
    }
    Ok(())
}

pub(super) async fn reverse_key(
    client: &ApiClient,
    scope: &UndoScope,
    key: &Bytes,
    revisions: &[i64],
) -> Result<KeyFinding, ClientError> {
    let lost = |why| Ok(KeyFinding::Lost(key.clone(), why));
    let mut walk = client.back_from(key.clone(), scope.now);
    let Some(mut change) = walk.next().await? else { return lost(LossReason::NotKept) };
    if change.after_is_corrupt {
        return lost(LossReason::of_unreadable(&change));
    }

    let living = change.after.clone();
    let mut reversal = KeyReversal { state: living.clone(), ..KeyReversal::default() };
    let alone = KeySelection::key(scope.selection.registry.clone(), key.clone());
    let mut left = revisions.len();
    // The changes only scaled the object, and an autoscaler has done so since.
    let mut is_overtaken = true;
    let moment = loop {
        if revisions.binary_search(&change.moment.unwrap_or_default().revision).is_ok() {
            if let Err(why) = reversal.reverse(&change) {
                return lost(why);
            }
            is_overtaken &= reversal.scaler == Some(Scaler::Autoscaler) && only_scales(&change);
            left -= 1;
            if left == 0 {
                break change.moment;
            }
        } else {
            let story = ChangeStory::new(change);
            let is_by_user = story.is_by_user(client, &alone).await?;
            let scaler = Scaler::of(&story.changes).map(|scaler| if is_by_user { scaler } else { Scaler::Autoscaler });
            reversal.has_other_changes |= is_by_user;
            reversal.count_write(&story.change, is_by_user);
            reversal.scaler = reversal.scaler.or(scaler);
            reversal.pass(story, is_by_user);
        }

        let Some(earlier) = walk.next().await? else { return lost(LossReason::NotKept) };
        change = earlier;
    };

    if is_overtaken {
        return Ok(KeyFinding::LeftOut(key.clone(), LeftOutReason::Controlled("an autoscaler".to_owned())));
    }
    Ok(reversal.finding(scope, key.clone(), living, moment))
}

fn only_scales(change: &pb::Change) -> bool {
    let Some((before, after)) = change.before.as_ref().zip(change.after.as_ref()) else { return false };
    compared(&before.value, &after.value).fields.iter().all(|field| field.path == REPLICAS || is_bookkeeping(field))
}

/// Warns of each key that the plan deletes although its earlier life is kept: the end of that life is not chosen.
pub(super) async fn find_earlier_lives(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    if scope.kind != UndoKind::Changes {
        return Ok(());
    }

    for action in plan.actions.iter_mut().filter(|action| action.deletes()) {
        if let Some(pb::Change { before: Some(_), moment: Some(deleted), .. }) =
            client.back_from(action.key.clone(), action.as_of).next().await?
        {
            let warning =
                format!("to get its earlier life back instead, also undo its deletion, revision {}", deleted.revision);
            plan.warnings.push((action.key.clone(), warning));

            let mut both = ChosenChanges::default();
            let chosen = scope.changes.0.get(&action.key).into_iter().flatten();
            chosen.chain([&deleted.revision]).for_each(|revision| both.add(&action.key, *revision));
            action.with_earlier_life = both.revisions_of(&action.key).map(Box::new);
        }
    }
    Ok(())
}

/// One key on its way back.
#[derive(Default)]
pub(super) struct KeyReversal {
    /// The key without the changes that are reversed so far. A conflict is resolved as `--force` would.
    pub(super) state: Option<KeyValue>,
    /// A user has made a later change that stays.
    pub(super) has_other_changes: bool,
    /// The same, without undos and what they took back.
    pub(super) has_lasting_write: bool,
    /// The state that a later undo wrote, until the walk reaches the write that had replaced it.
    pub(super) restored: Option<Restored>,
    pub(super) scaler: Option<Scaler>,
    /// What later writes did, as in `deleted it`.
    pub(super) conflicts: Vec<String>,
    /// By path, the newest later change of each field. `None` unless it is known to be a user's own choice.
    pub(super) later_fields: BTreeMap<String, Option<FieldChange>>,
    /// What the newest later edit of the terminating object did.
    pub(super) edit_in_deletion: Option<String>,
}

/// A value, or `None` for a missing key.
pub(super) struct Restored(Option<Bytes>);

impl KeyReversal {
    /// Takes each later change that stays, newest first.
    fn count_write(&mut self, change: &pb::Change, is_by_user: bool) {
        if self.restored.is_none() && change.is_by_undo {
            self.restored = Some(Restored(change.after.as_ref().map(|kv| detached(&kv.value))));
            return;
        }

        match &self.restored {
            Some(Restored(value)) if value.as_ref() == change.before.as_ref().map(|kv| &kv.value) => {
                self.restored = None
            }
            Some(_) => {}
            None => self.has_lasting_write |= is_by_user,
        }
    }

    /// An undo that went back to no state since the chosen change is a write like any other.
    fn was_written_again(&self) -> bool {
        self.has_lasting_write || self.restored.is_some()
    }

    /// Takes a later change that stays. An undo's write is no new choice, and only an object's managers tell it apart.
    fn pass(&mut self, story: ChangeStory, is_by_user: bool) {
        let Some(object) = story.value.as_ref().and_then(ReadableValue::object) else { return };
        if story.change.before.is_none() {
            return;
        }
        if self.edit_in_deletion.is_none() {
            self.edit_in_deletion = edit_in_deletion(&story);
        }

        let is_choice = is_by_user && object.pointer(MANAGERS).is_some() && story.changes.authors != [UNDO_MANAGER];
        for field in story.changes.fields.into_iter().filter(|field| !is_bookkeeping(field)) {
            self.later_fields.entry(field.path.clone()).or_insert(is_choice.then_some(field));
        }
    }

    /// The later changes that gave a field the edit's value once more. A merge of three versions cannot see them.
    fn chosen_again(&self, before: &KeyValue, after: &KeyValue) -> Vec<FieldChange> {
        if self.later_fields.is_empty() {
            return Vec::new();
        }
        let again = |field: FieldChange| self.later_fields.get(&field.path)?.clone().filter(|it| it.new == field.new);
        compared(&before.value, &after.value).fields.into_iter().filter_map(again).collect()
    }

    pub(super) fn reverse(&mut self, change: &pb::Change) -> Result<(), LossReason> {
        if change.before_is_corrupt || change.after_is_corrupt {
            return Err(LossReason::of_unreadable(change));
        }
        let state = self.state.take().filter(is_alive);
        self.state =
            change.before.as_ref().map(|kv| KeyValue { key: Bytes::new(), value: detached(&kv.value), ..kv.clone() });

        match (&change.before, change.after.clone().filter(is_alive), state) {
            (None, Some(created), state) if created.version == 1 => {
                if let Some(state) = state {
                    self.record_other_changes(&change.key, &created, &state);
                }
            }
            (None, ..) => return Err(LossReason::NotKept),
            (Some(_), None, None) if self.was_written_again() => {
                self.conflicts.push("created it anew, and another deleted it".to_owned())
            }
            (Some(_), None, None) => self.conflicts.extend(self.edit_in_deletion.take()),
            (Some(deleted), None, Some(state))
                if is_same_object(deleted, &state) || is_container_again(deleted, &state) =>
            {
                self.state = Some(state)
            }
            (Some(_), None, Some(_)) => self.conflicts.push("created it anew".to_owned()),
            (Some(_), Some(_), None) => self.conflicts.push("deleted it".to_owned()),
            (Some(before), Some(after), Some(state)) => {
                match reverse_edit(&before.value, &after.value, &state.value, self.scaler) {
                    Some(reversed) => {
                        self.record_conflicts(&change.key, &reversed.conflicts, &after);
                        self.record_conflicts(&change.key, &self.chosen_again(before, &after), &after);
                        self.state = Some(KeyValue { value: reversed.value.into(), ..state });
                    }
                    None => self.record_other_changes(&change.key, &after, &state),
                }
            }
        }
        Ok(())
    }

    /// `moment` is that of the oldest reversed change.
    pub(super) fn finding(
        mut self,
        scope: &UndoScope,
        key: Bytes,
        living: Option<KeyValue>,
        moment: Option<pb::Moment>,
    ) -> KeyFinding {
        let is_undone = self.state.as_ref().map(|kv| &kv.value) == living.as_ref().map(|kv| &kv.value);
        // The verdict names the lease, which `--force` does not override.
        let is_leased = scope.leased.objection(lease_of(self.state.as_ref()), lease_of(living.as_ref())).is_some();
        if self.conflicts.is_empty() || is_undone || is_leased || scope.force {
            let change = pb::Change { key, before: self.state, after: living, moment, ..Default::default() };
            return KeyFinding::Change(Box::new(change));
        }

        self.conflicts.dedup();
        self.conflicts.truncate(CONFLICTS_MAX);
        KeyFinding::LeftOut(key, LeftOutReason::Conflict(self.conflicts.join(", ")))
    }

    /// For a value that goes back as a whole, every later edit is a conflict.
    fn record_other_changes(&mut self, key: &[u8], written: &KeyValue, state: &KeyValue) {
        if !self.has_other_changes {
            return;
        }
        if written.value == state.value {
            // An apiserver never writes the same bytes twice.
            if self.was_written_again() && !ObjectFacts::of(&state.value).is_of_apiserver() {
                self.conflicts.push("chose this value again".to_owned());
            }
            return;
        }

        let mut later = compared(&written.value, &state.value).fields;
        if ObjectFacts::of(&state.value).is_object {
            later.retain(|field| !is_bookkeeping(field));
        } else if later.is_empty() {
            self.conflicts.push("changed the value".to_owned());
        }
        self.record_conflicts(key, &later, written);
    }

    fn record_conflicts(&mut self, key: &[u8], later: &[FieldChange], written: &KeyValue) {
        for field in later.iter().take(CONFLICTS_MAX) {
            self.conflicts.push(conflict_words(field, is_secret(key, Some(&ReadableValue::of(&written.value)))));
        }
    }
}

/// What a write did to an object that was terminating already, if it is an edit. The undo of the deletion would drop it.
pub(super) fn edit_in_deletion(story: &ChangeStory) -> Option<String> {
    let fields = story.edits_in_deletion().into_iter().take(CONFLICTS_MAX);
    let words: Vec<String> = fields.map(|field| conflict_words(field, story.is_of_secret())).collect();
    if words.is_empty() { None } else { Some(words.join(", ")) }
}

fn conflict_words(field: &FieldChange, hides_values: bool) -> String {
    let path = if field.path.is_empty() { "the value".to_owned() } else { escaped_line(&field.path) };
    let values = field.sides().join(" -> ");
    if hides_values || values.len() > SHOWN_BYTES_MAX {
        format!("changed {path}")
    } else {
        format!("changed {path} ({values})")
    }
}

fn is_alive(version: &KeyValue) -> bool {
    !ObjectFacts::of(&version.value).is_terminating
}

/// True if reversing these changes of one key, oldest first, would leave its living version as it is.
pub fn is_undone(changes: &[pb::Change], living: Option<KeyValue>) -> bool {
    let living = living.filter(is_alive);
    let mut reversal = KeyReversal { state: living.clone(), ..KeyReversal::default() };
    changes.iter().rev().all(|change| reversal.reverse(change).is_ok())
        && match (reversal.state, living) {
            (Some(old), Some(new)) if ObjectFacts::of(&new.value).is_object => {
                !is_edit(&compared(&old.value, &new.value))
            }
            (old, new) => old.map(|kv| kv.value) == new.map(|kv| kv.value),
        }
}

/// True for a namespace or a definition that a tool has made again with all its fields. Its objects do not need its uid.
fn is_container_again(deleted: &KeyValue, later: &KeyValue) -> bool {
    let is_lost = |field: &FieldChange| {
        field.old.is_some()
            && !is_bookkeeping(field)
            && !["metadata.uid", "metadata.creationTimestamp"].contains(&&*field.path)
    };
    ["Namespace", "CustomResourceDefinition"].contains(&text(&ReadableValue::of(&later.value).json(), "/kind"))
        && !compared(&deleted.value, &later.value).fields.iter().any(is_lost)
}

/// True if a later life of a key is the restored earlier one.
pub(super) fn is_same_object(earlier: &KeyValue, later: &KeyValue) -> bool {
    let uid = ObjectFacts::of(&earlier.value).uid;
    earlier.value == later.value || (!uid.is_empty() && uid == ObjectFacts::of(&later.value).uid)
}
