//! Computes the value that each key would have without the *chosen* changes, which are those selected for the undo. It
//! walks back through the key's history, and reverses them one by one. *Later* changes are newer than a chosen one.
//!
//! A user's later write is a conflict even if it leaves the same value, because that user wanted the value too. A later
//! write that an undo has already reversed is no conflict, so a key's changes can be undone one after another.
//!
//! If later writes have replaced the changes completely, the key is *spared* instead: there is nothing to undo.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use futures_util::future::try_join_all;
use objects::{FieldChange, ReadableValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::Value;

use super::chosen::ChosenKey;
use super::findings::KeyFinding;
use super::left_out::{LeftOutReason, LossReason};
use super::merge::{Scaler, reverse_edit};
use super::verdict::lease_of;
use crate::client::{READS_AT_ONCE, detached, if_permitted};
use crate::history::bookkeeping::{REPLICAS, is_bookkeeping, is_edit};
use crate::history::facts::ObjectFacts;
use crate::history::story::compared;
use crate::{ApiClient, ChangeStory, ClientError, RevisionSet, UndoKind, UndoPlan, UndoScope, is_secret, pb};

/// A conflict's message names at most `CONFLICTS_MAX` fields. It shows a field's old and new value only if together
/// they fit into `SHOWN_BYTES_MAX`.
const CONFLICTS_MAX: usize = 5;
const SHOWN_BYTES_MAX: usize = 160;
pub(super) const CREATED_ANEW: &str = "created it anew";

/// For more keys than this, one scan of the selection's deletions is cheaper than reading each key.
const SINGLE_READS_MAX: usize = 64;
/// A string longer than this is assumed to have parts that are edited separately, like a configuration file. A later
/// value of such a string may still contain an earlier edit (see `may_build_on`).
const WORD_BYTES_MAX: usize = 128;

pub(super) async fn each(
    client: &ApiClient,
    scope: &UndoScope,
    visit: &mut impl FnMut(KeyFinding),
) -> Result<(), ClientError> {
    let chosen = &scope.changes.keys;
    let done =
        if chosen.len() > SINGLE_READS_MAX { each_deletion(client, scope, visit).await? } else { HashSet::new() };
    for some in Vec::from_iter(chosen.iter().filter(|(key, _)| !done.contains(key))).chunks(READS_AT_ONCE) {
        let walks = Vec::from_iter(some.iter().map(|(key, chosen)| reverse_key(client, scope, key, chosen)));
        try_join_all(walks).await?.into_iter().for_each(&mut *visit);
    }
    Ok(())
}

/// Calls `visit` for keys whose only chosen change is a deletion, as most are in a large undo. This fast path reads one
/// stream for the keys that are still missing, and one for those that exist again. Returns the keys that it has
/// visited; the caller must walk the history of each other key.
async fn each_deletion<'a>(
    client: &ApiClient,
    scope: &'a UndoScope,
    visit: &mut impl FnMut(KeyFinding),
) -> Result<HashSet<&'a Bytes>, ClientError> {
    let mut done = HashSet::new();
    let keys = &scope.selection.keys;
    let Some((first, last)) = scope.changes.span() else { return Ok(done) };
    let Some(mut deletions) = if_permitted(client.deletions(keys, first, last).await)? else { return Ok(done) };

    let mut made_again = HashMap::new();
    while let Some(change) = deletions.next().await? {
        if let Some((key, chosen)) = scope.changes.keys.get_key_value(&change.key)
            && chosen.revisions == [change.moment.unwrap_or_default().revision]
            && let Some(deleted) = change.before.as_ref().filter(|_| !change.before_is_corrupt)
        {
            if change.is_made_again {
                made_again.insert(key, (chosen, deleted.mod_revision));
            } else {
                done.insert(key);
                visit(KeyFinding::Change(Box::new(change)));
            }
        }
    }
    if made_again.len() <= SINGLE_READS_MAX {
        return Ok(done);
    }

    let mut differences = client.differences_past_corruption(keys, first - 1, scope.now).await?;
    while let Some(mut change) = differences.next().await? {
        if let Some((key, (chosen, written))) = made_again.remove_entry(&change.key)
            && let Some(deleted) = change.before.as_ref().filter(|deleted| deleted.mod_revision == written)
            && let Some(living) = change.after.take().filter(|living| !change.after_is_corrupt && is_alive(living))
            && (is_same_object(deleted, &living)
                || (living.version == 1 && !ObjectFacts::of(&living.value).is_of_apiserver()))
        {
            let state = Some(living.clone());
            let mut reversal = KeyReversal { state, is_implied: chosen.is_implied, ..KeyReversal::default() };
            reversal.reverse(&change);
            done.insert(key);
            visit(reversal.finding(scope, key.clone(), Some(living), None));
        }
    }
    Ok(done)
}

pub(super) async fn reverse_key(
    client: &ApiClient,
    scope: &UndoScope,
    key: &Bytes,
    chosen: &ChosenKey,
) -> Result<KeyFinding, ClientError> {
    let revisions = &chosen.revisions;
    let lost = |why| Ok(KeyFinding::Lost(key.clone(), why));
    let mut walk = client.back_from(key.clone(), scope.now);
    let Some(mut change) = walk.next().await? else { return lost(LossReason::NotKept) };
    if change.after_is_corrupt {
        return lost(LossReason::of_unreadable(&change));
    }

    let living = change.after.clone();
    let mut reversal = KeyReversal { state: living.clone(), is_implied: chosen.is_implied, ..KeyReversal::default() };
    let alone = scope.selection.of_key(key.clone());
    let mut left = revisions.len();
    // Stays true if the chosen changes only set the replicas, and an autoscaler has set them since. There is then
    // nothing to undo.
    let mut is_overtaken = true;
    let moment = loop {
        if revisions.binary_search(&change.moment.unwrap_or_default().revision).is_ok() {
            reversal.reverse(&change);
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
        return Ok(KeyFinding::LeftOut(
            key.clone(),
            LeftOutReason::Spared("of an autoscaler has scaled it".to_owned()),
        ));
    }
    Ok(reversal.finding(scope, key.clone(), living, moment))
}

fn only_scales(change: &pb::Change) -> bool {
    let Some((before, after)) = change.before.as_ref().zip(change.after.as_ref()) else { return false };
    compared(&before.value, &after.value).fields.iter().all(|field| field.path == REPLICAS || is_bookkeeping(field))
}

/// Adds a warning for each key that the plan deletes and that had been deleted and recreated before, if the version
/// before that earlier deletion is kept. Sets `with_earlier_life` to the revisions whose undo would restore that
/// version.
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

            let chosen = scope.changes.keys.get(&action.key).into_iter().flat_map(|chosen| &chosen.revisions);
            action.with_earlier_life =
                RevisionSet::of([&deleted.revision].into_iter().chain(chosen).copied()).map(Box::new);
        }
    }
    Ok(())
}

/// The state of the walk through one key's changes, from the newest to the oldest chosen one.
#[derive(Default)]
pub(super) struct KeyReversal {
    /// The key's version without the changes reversed so far; `None` if the key would not exist. A conflict is resolved
    /// as `--force` would.
    pub(super) state: Option<KeyValue>,
    /// True if the user has not selected a change of this key, and the undo added it, for example as a dependent.
    pub(super) is_implied: bool,
    /// True if a user has made a later change that is not chosen.
    pub(super) has_other_changes: bool,
    /// Like `has_other_changes`, but undos and the writes that they have reversed do not count.
    pub(super) has_lasting_write: bool,
    /// One entry for each undo that the walk has passed, with the value that it wrote back. The entry is removed when
    /// the walk reaches the write that this undo reversed, which is the write that had overwritten that value.
    pub(super) restored: Vec<Restored>,
    pub(super) scaler: Option<Scaler>,
    /// Descriptions of the conflicting later writes, such as `deleted it`.
    pub(super) conflicts: Vec<String>,
    /// Maps the path of each field that a later write has changed to the newest such change. The entry is `None` if a
    /// controller or an undo made that change, and not a user.
    pub(super) later_fields: BTreeMap<String, Option<FieldChange>>,
    /// A description of the newest later edit made while the object was terminating, if any. Reversing the deletion
    /// would drop that edit, so it becomes a conflict.
    pub(super) edit_in_deletion: Option<String>,
    /// Whether an undo made the key's latest recreation; `None` if the walk has passed no recreation.
    pub(super) is_restored: Option<bool>,
    /// Two versions of the key: before the oldest chosen change reversed so far, and after the newest chosen change.
    pub(super) chosen_sides: Option<[Option<KeyValue>; 2]>,
    /// The reason why `state` could not be computed, such as a corrupt version; `None` if `state` is valid.
    pub(super) loss: Option<LossReason>,
}

pub(super) struct Restored {
    /// The value that the undo wrote; `None` if it deleted the key.
    value: Option<Bytes>,
    /// True if this undo is one of two consecutive undos, of which the second wrote back the value that the first had
    /// replaced. Together they change nothing, so `is_undo_open` ignores both.
    may_cancel_out: bool,
}

impl KeyReversal {
    /// Updates `restored`, `is_restored` and `has_lasting_write` for a later change that is not chosen. Must be called
    /// for the changes in order, newest first.
    fn count_write(&mut self, change: &pb::Change, is_by_user: bool) {
        if change.after.as_ref().is_some_and(|created| created.version == 1) {
            self.is_restored.get_or_insert(change.is_by_undo);
        }
        let replaces = |restored: &Restored| restored.value.as_ref() == change.before.as_ref().map(|kv| &kv.value);
        if change.is_by_undo {
            let mut undone_by = self.restored.last_mut().filter(|later| replaces(later));
            undone_by.iter_mut().for_each(|later| later.may_cancel_out = true);
            let may_cancel_out = undone_by.is_some();
            self.restored.push(Restored { value: change.after.as_ref().map(|kv| detached(&kv.value)), may_cancel_out });
        } else if let Some(undone) = self.restored.iter().rposition(replaces) {
            self.restored.truncate(undone);
        } else if !self.is_undo_open() {
            self.has_lasting_write |= is_by_user;
        }
    }

    /// True if the walk has passed an undo, but has not yet reached the write that this undo reversed.
    fn is_undo_open(&self) -> bool {
        self.restored.iter().any(|restored| !restored.may_cancel_out)
    }

    /// True if a user's later write still has an effect. A later undo also counts as such a write if the walk has not
    /// found the write that it reversed.
    fn was_written_again(&self) -> bool {
        self.has_lasting_write || self.is_undo_open()
    }

    /// Records in `later_fields` and `edit_in_deletion` what a later, unchosen change of an object has edited. An
    /// undo's write does not count as a user's choice.
    fn pass(&mut self, story: ChangeStory, is_by_user: bool) {
        if story.value.as_ref().and_then(ReadableValue::object).is_none() || story.change.before.is_none() {
            return;
        }
        if self.edit_in_deletion.is_none() {
            self.edit_in_deletion = edit_in_deletion(&story);
        }

        let is_choice = is_by_user && !story.change.is_by_undo;
        for field in story.changes.fields.into_iter().filter(|field| !is_bookkeeping(field)) {
            self.later_fields.entry(field.path.clone()).or_insert(is_choice.then_some(field));
        }
    }

    /// Returns the later changes by users that set a field to the same value as the edit from `before` to `after`. They
    /// are conflicts, but a three-way merge cannot detect them.
    fn chosen_again(&self, before: &KeyValue, after: &KeyValue) -> Vec<FieldChange> {
        if self.later_fields.is_empty() {
            return Vec::new();
        }
        let again = |field: FieldChange| self.later_fields.get(&field.path)?.clone().filter(|it| it.new == field.new);
        compared(&before.value, &after.value).fields.into_iter().filter_map(again).collect()
    }

    pub(super) fn reverse(&mut self, change: &pb::Change) {
        let state = self.state.take().filter(is_alive);
        let own = |kv: &KeyValue| KeyValue { key: Bytes::new(), value: detached(&kv.value), ..kv.clone() };
        self.state = change.before.as_ref().map(own);
        let newest = self.chosen_sides.take().map_or_else(|| change.after.as_ref().map(own), |[_, after]| after);
        self.chosen_sides = Some([self.state.clone(), newest]);

        // Reversing a creation needs no old value.
        let is_creation = change.before.is_none() && change.after.as_ref().is_some_and(|created| created.version == 1);
        if change.before_is_corrupt || change.after_is_corrupt || (change.before.is_none() && !is_creation) {
            self.loss = if is_creation { None } else { Some(LossReason::of_unreadable(change)) };
            match state {
                Some(_) if change.after.is_none() => self.conflicts.push(CREATED_ANEW.to_owned()),
                Some(_) if self.has_lasting_write => self.conflicts.push("changed it".to_owned()),
                _ => {}
            }
            return;
        }

        match (&change.before, change.after.clone().filter(is_alive), state) {
            (None, Some(created), Some(state)) => self.record_other_changes(&change.key, &created, &state),
            (None, ..) => {}
            (Some(_), None, None) if self.has_lasting_write => {
                self.conflicts.push("created it anew, and another deleted it".to_owned())
            }
            (Some(_), None, None) => self.conflicts.extend(self.edit_in_deletion.take()),
            (Some(deleted), None, Some(state))
                if self.is_restored == Some(true)
                    || is_same_object(deleted, &state)
                    || is_made_alike(deleted, &state) =>
            {
                self.state = Some(state)
            }
            (Some(deleted), None, Some(state)) if is_blank_account(deleted, &state) => {}
            (Some(_), None, Some(_)) => self.conflicts.push(CREATED_ANEW.to_owned()),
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
        self.loss = None;
    }

    /// Builds the result of the walk: the change to write, or the reason why the key is left out or lost. `moment` is
    /// the revision and time of the oldest reversed change.
    pub(super) fn finding(
        mut self,
        scope: &UndoScope,
        key: Bytes,
        living: Option<KeyValue>,
        moment: Option<pb::Moment>,
    ) -> KeyFinding {
        self.conflicts.dedup();
        self.conflicts.truncate(CONFLICTS_MAX);
        let later = self.conflicts.join(", ");
        let [before, after] = self.chosen_sides.unwrap_or_default().map(|side| side.filter(is_alive));
        let is_replaced = !later.is_empty() && is_replaced(before.as_ref(), after.as_ref(), living.as_ref());
        if let Some(why) = self.loss {
            let is_spared = is_replaced && after.is_none();
            return if is_spared {
                KeyFinding::LeftOut(key, LeftOutReason::Spared(later))
            } else {
                KeyFinding::Lost(key, why)
            };
        }

        let is_undone = self.state.as_ref().map(|kv| &kv.value) == living.as_ref().map(|kv| &kv.value);
        // For a key with a lease, ignore the conflict here, so that `verdict.rs` leaves the key out for its lease. The
        // advice for a conflict is `--force`, which would not write such a key.
        let is_leased = scope.leased.objection(lease_of(self.state.as_ref()), lease_of(living.as_ref())).is_some();
        let is_forced = scope.force && !(self.is_implied && is_replaced);
        if later.is_empty() || is_undone || (is_leased && !is_replaced) || is_forced {
            let change = pb::Change { key, before: self.state, after: living, moment, ..Default::default() };
            return KeyFinding::Change(Box::new(change));
        }

        let folder = scope.selection.registry.folder(&key);
        // The user did not select this key, and since then it was recreated, not by an undo, and deleted again. So do
        // not restore it, and report no conflict.
        let is_unwanted = self.is_implied && living.is_none() && self.is_restored == Some(false);
        let why = match before {
            Some(deleted) if is_replaced && after.is_none() => ObjectFacts::of(&deleted.value).replacement(folder),
            _ if is_replaced || is_unwanted => LeftOutReason::Spared(later),
            _ => LeftOutReason::Conflict(later),
        };
        KeyFinding::LeftOut(key, why)
    }

    /// Records the conflicts for a chosen creation, or a chosen edit that cannot be merged field by field. `written` is
    /// the version that it wrote. If a user has changed the key since, every difference from `state` is a conflict,
    /// except in an object's bookkeeping fields: its status, its generation and the annotations that record changes.
    fn record_other_changes(&mut self, key: &[u8], written: &KeyValue, state: &KeyValue) {
        if !self.has_other_changes {
            return;
        }
        if written.value == state.value {
            // Writing the same value again is a conflict, but not for a Kubernetes object: an apiserver skips an update
            // that changes nothing, so equal bytes do not show a user's choice.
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

/// True if later writes have replaced a change completely: the deleted key exists again, the written key is gone, or
/// each written field has a value that cannot be based on the change.
fn is_replaced(before: Option<&KeyValue>, after: Option<&KeyValue>, living: Option<&KeyValue>) -> bool {
    let living = living.filter(|living| is_alive(living));
    let (after, living) = match (after, living) {
        (Some(after), Some(living)) => (after, living),
        (None, Some(living)) => return !before.is_some_and(|deleted| is_blank_account(deleted, living)),
        // The key is gone. If the change attached a lease to an existing key, the lease's expiry may have deleted it.
        // The deletion is then an effect of the change, and does not replace it.
        (Some(after), None) => return after.lease == 0 || before.is_none_or(|before| before.lease == after.lease),
        (None, None) => return false,
    };
    let is_object = ObjectFacts::of(&after.value).is_of_apiserver();
    if matches!(ReadableValue::of(&living.value), ReadableValue::Opaque(_)) || (is_object && before.is_none()) {
        return false;
    }

    let later = compared(&after.value, &living.value).fields;
    let mut own = compared(before.map_or(&[], |before| &before.value), &after.value).fields;
    own.retain(|field| !(is_object && is_bookkeeping(field)));
    let has_new_value =
        |own: &FieldChange| later.iter().any(|it| it.path == own.path && !may_build_on(own, it.new.as_ref()));
    !own.is_empty() && own.iter().all(|own| !is_in_list(&own.path) && has_new_value(own))
}

/// True if the field `path` has a list index. Such a field never counts as replaced: the later value at that index may
/// belong to another item.
fn is_in_list(path: &str) -> bool {
    path.split('[').skip(1).any(|rest| rest.split_once(']').is_some_and(|(index, _)| index.parse::<usize>().is_ok()))
}

/// True if the field's `later` value may still contain the effect of `change`. That holds for a list, a map, and a text
/// that is long or has separators. It also holds for a number strictly between the change's old and new value, which
/// reverts the change only in part.
fn may_build_on(change: &FieldChange, later: Option<&Value>) -> bool {
    let number =
        |value: Option<&Value>| value.and_then(|value| value.as_f64().or_else(|| value.as_str()?.parse().ok()));
    if let [Some(old), Some(new), Some(later)] = [change.old.as_ref(), change.new.as_ref(), later].map(number) {
        return old.min(new) < later && later < old.max(new);
    }
    match later {
        Some(Value::String(text)) => {
            text.len() > WORD_BYTES_MAX || text.trim_end().contains(['\n', ',', ';', '&', '=', '{'])
        }
        other => other.is_some_and(|value| value.is_array() || value.is_object()),
    }
}

/// Describes the fields that a write edited while the object was terminating; `None` if there are none. Undoing the
/// deletion would drop that edit.
fn edit_in_deletion(story: &ChangeStory) -> Option<String> {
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

/// Whether a set of changes to one key still has an effect on the key's current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeFate {
    InForce,
    /// The changes are undone: reversing them would not alter the key's current value.
    Undone,
    /// Later writes have replaced the changes completely.
    Replaced,
    /// Taken together, the changes left the value as it was, apart from an object's bookkeeping fields.
    Idle,
}

impl ChangeFate {
    /// Determines whether one key's `changes`, given oldest first, still affect its current version `living`.
    pub fn of(changes: &[pb::Change], living: Option<KeyValue>) -> ChangeFate {
        let living = living.filter(is_alive);
        let mut reversal = KeyReversal { state: living.clone(), ..KeyReversal::default() };
        changes.iter().rev().for_each(|change| reversal.reverse(change));
        let [before, after] = reversal.chosen_sides.unwrap_or_default().map(|side| side.filter(is_alive));
        let is_known = reversal.loss.is_none();

        let is_same = |old: &Option<KeyValue>, new: &Option<KeyValue>| match (old, new) {
            (Some(old), Some(new)) if ObjectFacts::of(&new.value).is_object => {
                !is_edit(&compared(&old.value, &new.value))
            }
            (old, new) => old.as_ref().map(|kv| &kv.value) == new.as_ref().map(|kv| &kv.value),
        };
        if is_known && before.is_some() && is_same(&before, &after) {
            ChangeFate::Idle
        } else if is_known && is_same(&reversal.state, &living) {
            ChangeFate::Undone
        } else if is_replaced(before.as_ref(), after.as_ref(), living.as_ref()) {
            ChangeFate::Replaced
        } else {
            ChangeFate::InForce
        }
    }
}

/// True if `later` is a newly created, uncustomized ServiceAccount `default`, while a user had customized `deleted`.
/// Kubernetes creates such an account by itself, so overwriting it is no conflict.
fn is_blank_account(deleted: &KeyValue, later: &KeyValue) -> bool {
    let is_custom = |version: &KeyValue| ObjectFacts::of(&version.value).is_custom_account;
    later.version == 1 && is_custom(later) == Some(false) && is_custom(deleted) == Some(true)
}

/// True if the recreated object `later` has every field of `deleted` with the same value, apart from the uid, the
/// creation time and bookkeeping fields.
fn is_made_alike(deleted: &KeyValue, later: &KeyValue) -> bool {
    let is_lost = |field: &FieldChange| {
        field.old.is_some()
            && !is_bookkeeping(field)
            && !["metadata.uid", "metadata.creationTimestamp"].contains(&&*field.path)
    };
    [deleted, later].iter().all(|version| ObjectFacts::of(&version.value).is_object)
        && !compared(&deleted.value, &later.value).fields.iter().any(is_lost)
}

/// True if a recreated key is the earlier one restored: it has the same bytes or the same uid.
pub(super) fn is_same_object(earlier: &KeyValue, later: &KeyValue) -> bool {
    let uid = ObjectFacts::of(&earlier.value).uid;
    earlier.value == later.value || (!uid.is_empty() && uid == ObjectFacts::of(&later.value).uid)
}
