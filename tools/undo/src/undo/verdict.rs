//! Decides from two versions of one key, the wanted and the living one, what an undo does about that key.

use bytes::Bytes;
use objects::FieldChange;
use objects::keys::NAMESPACES;
use rpc_wire::pb::mvccpb::KeyValue;

use super::data_owners::PROTECTED;
use super::left_out::LeftOutReason;
use super::update::ObjectUpdate;
use crate::history::bookkeeping::is_bookkeeping;
use crate::history::facts::{ActionKind, ObjectFacts, has_status};
use crate::history::story::compared;
use crate::{UndoKind, UndoScope, pb};

#[derive(Debug, PartialEq)]
pub(super) enum KeyVerdict {
    Same,
    /// The versions differ only in fields that controllers maintain, so nothing is written.
    SameInSubstance,
    LeftOut(LeftOutReason),
    /// Write this value; `None` deletes the key.
    Write(Option<Bytes>),
}

/// The two versions of a key. The change's `before` is the version to go back to, and `old` has its facts. The change's
/// `after` is the living version, and `new` has its facts.
pub(super) struct VersionPair<'a> {
    scope: &'a UndoScope,
    change: &'a pb::Change,
    folder: &'a str,
    pub(super) old: ObjectFacts,
    pub(super) new: ObjectFacts,
    pub(super) kind: ActionKind,
}

impl<'a> VersionPair<'a> {
    pub(super) fn of(scope: &'a UndoScope, change: &'a pb::Change) -> VersionPair<'a> {
        let folder = scope.selection.registry.folder(&change.key);
        let facts_of = |kv: &KeyValue| ObjectFacts::in_folder(folder, &kv.value).at(&change.key);
        let [old, new] = [&change.before, &change.after].map(|side| side.as_ref().map(facts_of).unwrap_or_default());

        let kind = match (&change.before, &change.after) {
            (None, _) => ActionKind::Delete,
            (_, Some(_)) if !(new.is_terminating && new.uid == old.uid) => ActionKind::Revert,
            _ => ActionKind::Revive,
        };
        VersionPair { scope, change, folder, old, new, kind }
    }

    /// Returns the reason why the key should be left to Kubernetes, if any. `verdict` applies that reason only in an
    /// undo to a point in time, and only if the user has not named the key.
    pub(super) fn objection(&self) -> Option<LeftOutReason> {
        self.old.why_left_out(self.folder, self.kind).or_else(|| self.new.why_left_out(self.folder, self.kind))
    }

    /// Returns the generation of the living object if the undo reverts one object to an older version, and else `None`.
    pub(super) fn updated_generation(&self) -> Option<i64> {
        (self.kind == ActionKind::Revert && self.old.is_object && self.new.is_object).then_some(self.new.generation)
    }

    pub(super) fn verdict(&self) -> KeyVerdict {
        let pb::Change { key, before, after, .. } = self.change;
        let is_same = before.as_ref().map(|kv| &kv.value) == after.as_ref().map(|kv| &kv.value);
        if is_same && self.kind != ActionKind::Revive {
            return KeyVerdict::Same;
        }

        let is_named = self.scope.selection.names(key);
        let is_chosen = is_named || self.scope.kind == UndoKind::Changes;
        if !is_chosen && let Some(why) = self.objection() {
            return KeyVerdict::LeftOut(why);
        }

        if let Some(why) = self.scope.leased.objection(lease_of(before.as_ref()), lease_of(after.as_ref())) {
            return KeyVerdict::LeftOut(LeftOutReason::Leased(why));
        }

        let force = self.scope.force;
        let is_change = self.scope.kind == UndoKind::Changes;
        // An apiserver's object outside this cluster's key prefix belongs to another cluster, so its type and
        // dependents are unknown. It may contain data, so deleting it needs `force`.
        let is_foreign = is_change && self.folder.is_empty() && self.new.is_of_apiserver();
        match (before, after) {
            (None, _) if (PROTECTED.contains(&self.folder) || is_foreign) && !force => {
                KeyVerdict::LeftOut(LeftOutReason::ContainsData)
            }
            // The object is being deleted already, so let its finalizers finish.
            (None, _) if self.new.is_terminating && !force => KeyVerdict::Same,
            (None, _) => KeyVerdict::Write(None),
            (Some(old), Some(living)) if self.kind == ActionKind::Revert => {
                self.reverted(old, living).unwrap_or_else(KeyVerdict::LeftOut)
            }
            _ if self.old.may_be_routine(self.folder) && !force && !is_named => {
                KeyVerdict::LeftOut(LeftOutReason::MayBeRoutine)
            }
            (Some(old), _) => KeyVerdict::Write(Some(old.value.clone())),
        }
    }

    fn reverted(&self, old: &KeyValue, living: &KeyValue) -> Result<KeyVerdict, LeftOutReason> {
        let force = self.scope.force;
        // If a Namespace object is opaque, a write that set `deletionTimestamp` looks like any other edit. Reverting
        // that write would not stop the deletion, so leave the namespace out.
        if self.folder == NAMESPACES && self.new.is_opaque && self.scope.kind == UndoKind::Changes && !force {
            return Err(LeftOutReason::MayBeTerminating);
        }

        // An opaque old value can be written unchanged if the key was not recreated, so that the uid is the same, and
        // it is a Namespace, or a Secret or ConfigMap, which have no generation or status to preserve.
        let needs_no_edit =
            (!has_status(self.folder) || self.folder == NAMESPACES) && old.create_revision == living.create_revision;
        if (self.old.is_opaque || self.new.is_opaque) && !needs_no_edit && !force {
            return Err(LeftOutReason::Unreadable);
        }
        if !force && let Some(why) = self.old.binding_objection(&self.new, self.folder) {
            return Err(why);
        }
        if self.new.is_terminating {
            return Err(LeftOutReason::NameTaken);
        }
        let Some(generation) = self.updated_generation() else { return Ok(KeyVerdict::Write(Some(old.value.clone()))) };

        let update = ObjectUpdate::back_to(&old.value, &living.value, generation).ok_or(LeftOutReason::OtherVersion)?;
        match (changed_fields(&living.value, &update.value, &self.old), update.refusal) {
            (None, _) => Ok(KeyVerdict::Same),
            (Some(fields), _) if !force && fields.iter().all(is_bookkeeping) => Ok(KeyVerdict::SameInSubstance),
            (_, Some(refusal)) if !force => Err(LeftOutReason::Refused(refusal)),
            _ => Ok(KeyVerdict::Write(Some(update.value))),
        }
    }
}

/// The lease id of a version; 0 without a lease, and for a missing key.
pub(super) fn lease_of(version: Option<&KeyValue>) -> i64 {
    version.map_or(0, |version| version.lease)
}

/// Returns the fields that differ between the living value `now` and the value to write, `written`. Returns `None` if
/// none differs, apart from an object's `metadata.generation`.
pub(super) fn changed_fields(now: &[u8], written: &[u8], facts: &ObjectFacts) -> Option<Vec<FieldChange>> {
    let fields = compared(now, written).fields;
    fields.iter().any(|field| !facts.is_object || field.path != "metadata.generation").then_some(fields)
}
