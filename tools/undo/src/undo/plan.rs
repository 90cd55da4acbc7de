//! Plans an undo: builds an action for each key that needs a write, and then runs the safety checks on those actions.

use std::collections::HashSet;

use bytes::Bytes;
use objects::keys::{DEFINITIONS, KubeRegistry, NAMESPACES};
use objects::{FieldChange, escaped_line};

use super::findings::{self, KeyFinding};
use super::key_action::{KeyAction, UndoPlan, UndoStage};
use super::left_out::LeftOutReason;
use super::preview::legible;
use super::scope::{UndoKind, UndoScope};
use super::surroundings::Surroundings;
use super::values::{ActionValues, ValueFacts, ValueUse};
use super::verdict::{KeyVerdict, VersionPair, changed_fields};
use super::writing::HEAD_START;
use super::{claims, dependents, families, generations, late_owners, reversal, strays};
use crate::client::detached;
use crate::history::bookkeeping::is_bookkeeping;
use crate::history::facts::{ActionKind, MADE_AT_ONCE, ObjectFacts};
use crate::{ApiClient, ChosenChanges, ClientError, is_secret, pb};

/// A plan that reaches `LARGE_PLAN_ACTIONS` reserves capacity for `RESERVED_ACTIONS` more.
const LARGE_PLAN_ACTIONS: usize = 1 << 13;
const RESERVED_ACTIONS: usize = 1 << 20;

impl UndoStage {
    fn of(registry: &KubeRegistry, key: &[u8], facts: &ObjectFacts, deletes: bool) -> UndoStage {
        match (registry.parse(key).map(|object| (object.folder, object.namespace, object.name)), deletes) {
            (Some((NAMESPACES, ..)), true) => UndoStage::NamespaceDeletion,
            (Some((DEFINITIONS, ..)), true) => UndoStage::DefinitionDeletion,
            (_, true) => UndoStage::ContentDeletion,
            (Some((NAMESPACES, _, name)), _) => UndoStage::Namespace(name.to_owned()),
            (Some((DEFINITIONS, ..)), _) => UndoStage::Definition,
            (Some((folder, Some(namespace), name)), _)
                if MADE_AT_ONCE.contains(&(folder, name)) && facts.owners.is_empty() =>
            {
                UndoStage::Namespace(namespace.to_owned())
            }
            _ => UndoStage::Content,
        }
    }
}

impl UndoPlan {
    pub async fn new(client: &ApiClient, scope: &UndoScope) -> Result<UndoPlan, ClientError> {
        UndoPlan::with_progress(client, scope, |_| {}).await
    }

    /// Builds the plan, and calls `progress` with the number of keys compared so far.
    pub async fn with_progress(
        client: &ApiClient,
        scope: &UndoScope,
        mut progress: impl FnMut(usize),
    ) -> Result<UndoPlan, ClientError> {
        let mut plan = UndoPlan::default();
        let scope = &dependents::complete(client, scope, &mut plan).await?;
        let mut compared = 0;
        let mut add = |finding| {
            plan.add_finding(scope, finding);
            compared += 1;
            progress(compared);
        };
        match scope.kind {
            UndoKind::Changes => {
                reversal::each(client, scope, &mut add).await?;
                plan.add_unchosen(scope);
                strays::name_in_helm_runs(client, scope, &mut plan).await?;
            }
            UndoKind::Moment => {
                findings::each_difference(client, scope, &scope.selection, &mut add).await?;
                dependents::add_at_moment(client, scope, &mut plan).await?;
            }
        }
        plan.to = scope.to;
        plan.scope = Some(scope.clone());

        claims::add_scaled_down(client, scope, &mut plan).await?;
        plan.actions.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        generations::find_highest(client, scope, &mut plan.actions).await?;
        plan.review_revived(scope);
        reversal::find_earlier_lives(client, scope, &mut plan).await?;
        let surroundings = Surroundings::read(client, scope, &plan).await?;
        plan.withhold_harm(scope, surroundings);
        plan.warn_of_opaque_values();
        plan.prepare_writes(client, scope).await?;
        Ok(plan)
    }

    /// Copies to the plan the keys that were already found to be left out or lost while the changes were selected.
    /// Skips a key that also has a change to reverse, because `reversal.rs` decides about that key.
    fn add_unchosen(&mut self, scope: &UndoScope) {
        let ChosenChanges { keys, left_out, lost, .. } = &*scope.changes;
        let left_out = left_out.iter().map(|(key, why)| KeyFinding::LeftOut(key.clone(), why.clone()));
        for finding in left_out.chain(lost.iter().map(|(key, why)| KeyFinding::Lost(key.clone(), *why))) {
            if !keys.contains_key(finding.key()) {
                self.add_finding(scope, finding);
            }
        }
    }

    /// Sorts the actions into write order, and makes the final edits to their values. `leave_orphans_out` and
    /// `late_rollouts::defer` must have run, because the sort uses the order and stages that they set.
    /// `late_owners::mark` comes last, because it copies the finished values.
    async fn prepare_writes(&mut self, client: &ApiClient, scope: &UndoScope) -> Result<(), ClientError> {
        families::sort(&scope.selection.registry, &mut self.actions);
        for action in self.actions.iter_mut().filter(|action| action.values.is_some()) {
            action.finish_value(&scope.selection.registry, ValueUse::Write)?;
        }
        late_owners::mark(client, scope, &mut self.actions).await
    }

    pub(super) fn keys(&self) -> HashSet<Bytes> {
        self.actions.iter().map(|action| action.key.clone()).collect()
    }

    /// Moves each action for which `objection` returns a reason to `left_out`, and drops the warnings about its key.
    pub(super) fn leave_out(&mut self, objection: impl Fn(&KeyAction) -> Option<LeftOutReason>) {
        let refusal = |action: &KeyAction| objection(action).map(|why| (action.key.clone(), why));
        let refused: Vec<_> = self.actions.iter().filter_map(refusal).collect();
        let keys: HashSet<&Bytes> = refused.iter().map(|(key, _)| key).collect();

        self.actions.retain(|action| !keys.contains(&action.key));
        self.warnings.retain(|(key, _)| !keys.contains(key));
        self.left_out.extend(refused);
    }

    fn warn_of_opaque_values(&mut self) {
        let count = self.actions.iter().filter(|action| action.facts.is_opaque).count();
        if count > 0 {
            let values = if count == 1 { "1 value".to_owned() } else { format!("{count} values") };
            self.notes
                .push(format!("{values} cannot be read (encrypted, or in an unknown encoding), so owners, generation and deletionTimestamp are not checked"));
        }
    }

    /// Checks each deleted object that the plan restores, in the version to be written, which may be older than
    /// `scope.to`. Leaves it out if Kubernetes maintains it and the user has not named it. Also leaves it out if the
    /// start of its deletion, and so the version to restore, is unknown. Adds a warning if that start was guessed, and
    /// for each Job or CronJob that may run again.
    pub(super) fn review_revived(&mut self, scope: &UndoScope) {
        // A recreated namespace or CRD needs no write, so it was left out as `Spared`. But if the start of its deletion
        // is unknown, the plan lacks the objects that were deleted with it, so report `UnknownStart` instead.
        for (key, why) in
            self.left_out.iter_mut().filter(|(key, why)| why.is_spared() && scope.selection.is_container(key))
        {
            if let Some(writes) = scope.changes.unknown_starts.get(key) {
                *why = LeftOutReason::UnknownStart(writes.clone());
            }
        }

        self.actions.retain(|action| {
            let folder = scope.selection.registry.folder(&action.key);
            if action.revives.is_none() {
                return true;
            }
            let upkeep = if scope.selection.names(&action.key) {
                None
            } else {
                action.facts.why_left_out(folder, ActionKind::Revive)
            };
            if let Some(why) = upkeep
                .or_else(|| scope.changes.unknown_starts.get(&action.key).cloned().map(LeftOutReason::UnknownStart))
            {
                self.warnings.retain(|(key, _)| *key != action.key);
                self.left_out.push((action.key.clone(), why));
                return false;
            }
            self.warnings
                .extend(scope.changes.guessed_starts.get(&action.key).map(|text| (action.key.clone(), text.clone())));
            let warning = match folder {
                "jobs" if action.facts.has_work_left => "the Job had not finished then, so it will run again",
                "cronjobs" if action.facts.has_work_left && action.guard == 0 => {
                    "if a run of the CronJob was due since then, it starts at once"
                }
                _ => return true,
            };
            self.warnings.push((action.key.clone(), warning.to_owned()));
            true
        });
    }

    pub(super) fn add_finding(&mut self, scope: &UndoScope, finding: KeyFinding) {
        match finding {
            KeyFinding::Change(change) => self.add(scope, *change),
            _ if scope.except.contains(finding.key()) => {
                self.left_out.push((finding.key().clone(), LeftOutReason::Excepted))
            }
            KeyFinding::LeftOut(key, why) => self.left_out.push((key, why)),
            KeyFinding::Lost(key, why) => self.lost.push((key, why)),
        }
    }

    pub(super) fn add(&mut self, scope: &UndoScope, change: pb::Change) {
        let pair = VersionPair::of(scope, &change);
        let folder = scope.selection.registry.folder(&change.key);
        match (pair.kind, pair.verdict()) {
            (_, KeyVerdict::Same) => {}
            (_, KeyVerdict::SameInSubstance) => self.same_in_substance += 1,
            _ if scope.except.contains(&change.key) => {
                self.left_out.push((detached(&change.key), LeftOutReason::Excepted))
            }
            (ActionKind::Delete, verdict) if !scope.delete_new => {
                self.spared_new += usize::from(matches!(verdict, KeyVerdict::Write(_)))
            }
            (ActionKind::Revert, verdict) if !scope.changed => {
                self.spared_changed += usize::from(matches!(verdict, KeyVerdict::Write(_)));
                let [was, is] = [&change.before, &change.after].map(|side| side.as_ref().map(|kv| kv.create_revision));
                if was != is && pair.old.is_displaced_by(&pair.new, folder) {
                    self.left_out.push((detached(&change.key), pair.old.replacement(folder)));
                }
            }
            (_, KeyVerdict::LeftOut(why)) => self.left_out.push((detached(&change.key), why)),
            (_, KeyVerdict::Write(value)) => self.add_action(scope, change.clone(), pair, value),
        }
    }

    fn add_action(&mut self, scope: &UndoScope, change: pb::Change, pair: VersionPair<'_>, value: Option<Bytes>) {
        let pb::Change { key, before, after, moment, .. } = change;
        let key = scope.changes.keys.get_key_value(&key).map_or_else(|| detached(&key), |(chosen, _)| chosen.clone());
        let is_container = scope.selection.is_container(&key);
        for (applies, text) in [
            (
                after.is_none() && before.as_ref().is_some_and(|kv| kv.lease != 0),
                "it had a lease, and comes back without one",
            ),
            (
                value.is_some() && pair.new.is_terminating && is_container,
                "it is still being deleted: stopping that needs further steps",
            ),
            (
                value.is_some() && pair.new.is_terminating && !is_container,
                "a controller is still deleting it: run the undo once more afterwards",
            ),
            (value.is_none() && pair.new.has_finalizers, "its finalizers do not run"),
            (value.is_none() && is_container, "its objects stay in the store, unless this plan deletes them"),
            (pair.objection().is_some(), "Kubernetes maintains it, and may change it again"),
        ] {
            if applies {
                self.warnings.push((key.clone(), text.to_owned()));
            }
        }

        let as_of = moment.map_or(scope.to, |moment| moment.revision - 1);
        let reverses = scope.changes.revisions_of(&key);
        let updated_generation = pair.updated_generation();
        let VersionPair { mut old, new, kind, .. } = pair;
        let old_uid = std::mem::take(&mut old.uid);
        let folder = scope.selection.registry.folder(&key);
        let replaced = after.as_ref().map(|kv| &kv.value);
        let value_bytes = value.iter().chain(replaced).map(Bytes::len).sum();
        // Keep these values in memory even above the plan's limit, because `settle_orphan` may edit their owner
        // references.
        let may_be_edited = scope.selection.names(&key) || (kind == ActionKind::Revert && old.owners != new.owners);
        let values = (self.make_room(value_bytes) || may_be_edited).then(|| {
            Box::new(ActionValues { value: value.as_deref().map(detached), replaced: replaced.map(|it| detached(it)) })
        });
        let facts_of = |value: &Bytes| ValueFacts::of(&scope.selection.registry, &key, value);
        let action = KeyAction {
            stage: UndoStage::of(&scope.selection.registry, &key, &old, value.is_none()),
            returns_binding: kind == ActionKind::Revive && ["rolebindings", "clusterrolebindings"].contains(&folder),
            stops_deletion: new.is_terminating || new.is_opaque,
            replaces_secret: new.is_secret,
            updated_generation,
            uid: if kind == ActionKind::Revert { new.uid } else { old_uid },
            revives: if kind == ActionKind::Revive { before.as_ref().map(|kv| kv.create_revision) } else { None },
            reverses,
            as_of,
            mod_revision: before.as_ref().map_or(0, |kv| kv.mod_revision),
            deleted: if kind == ActionKind::Revive { moment } else { None },
            highest_generation: old.generation,
            is_deletion: value.is_none(),
            values,
            value_bytes,
            planned: value.as_ref().and_then(facts_of),
            present: replaced.and_then(facts_of),
            key,
            facts: old,
            guard: after.as_ref().map_or(0, |kv| kv.mod_revision),
            ..KeyAction::default()
        };
        // Reserve early: a `Vec` that doubles needs both copies in memory, while unused capacity costs only address
        // space. If the reservation fails, the `Vec` keeps doubling.
        if self.actions.len() == LARGE_PLAN_ACTIONS {
            drop(self.actions.try_reserve(RESERVED_ACTIONS));
        }
        self.actions.push(action);
    }
}

impl KeyAction {
    /// Computes the fields that the action changes in a living key. They can be far larger than the values, so no plan
    /// stores them.
    pub fn fields(&self) -> Vec<FieldChange> {
        if self.values.is_none() && !self.shows_values() {
            return Vec::new();
        }

        let values = self.replaced().zip(self.value());
        let changed = values.and_then(|(now, written)| changed_fields(&legible(now), &legible(written), &self.facts));
        let mut fields = changed.unwrap_or_default();

        if self.facts.is_object && !fields.iter().all(is_bookkeeping) {
            fields.retain(|field| !is_bookkeeping(field));
        }
        fields
    }

    /// True if the action writes or replaces a Secret, so that `fields` may contain secret data.
    pub fn is_secret(&self) -> bool {
        self.facts.is_secret || self.replaces_secret || is_secret(&self.key, None)
    }

    /// Formats the action as one line of the plan's preview, such as `restore   KEY`.
    pub fn line(&self) -> String {
        let key = escaped_line(&self.key);
        let owners = match &self.late_owners {
            Some(late) => format!(" (gets its ownerReferences {} s later)", late.delay.as_secs()),
            None if self.stage == UndoStage::Rollout => {
                format!(" ({} s later, unless its controller makes it first)", HEAD_START.as_secs())
            }
            None => String::new(),
        };
        match (self.deletes(), self.guard) {
            (false, 0) => format!("restore   {key}{}{owners}", self.grant()),
            (false, guard) => format!("put back  {key} (now at revision {guard}){}", self.grant()),
            (true, guard) => format!("delete    {key} (now at revision {guard})"),
        }
    }

    pub fn deletes(&self) -> bool {
        self.is_deletion
    }

    /// True if the action overwrites a Kubernetes object.
    pub fn replaces_object(&self) -> bool {
        self.facts.is_object && self.guard != 0
    }
}
