//! Plans an undo: decides for each key what to write, or why not.

use std::collections::HashSet;

use bytes::Bytes;
use objects::{FieldChange, ObjectEdit, ReadableValue, ValueChanges, edited, escaped_line};
use rpc_state::registry::{DEFINITIONS, KubeRegistry, NAMESPACES};
use rpc_wire::pb::mvccpb::KeyValue;

use super::bookkeeping::is_bookkeeping;
use super::families::{self, StepGroup};
use super::findings::{self, KeyFinding};
use super::left_out::LeftOutReason;
use super::relations::{self, ObjectFacts, UndoAction};
use super::scope::{UndoKind, UndoScope};
use super::steps::{UndoPlan, UndoStage, UndoStep};
use super::writing::HEAD_START;
use super::{
    ApiClient, Dependents, PastError, deletion_start, dependents, encryption, generations, is_secret, late_owners,
    late_rollouts, opaque, pb, services,
};

/// Kubernetes makes these in a namespace as soon as it is active, which would fail the guards of a later transaction.
const MADE_AT_ONCE: [(&str, &str); 2] = [("configmaps", "kube-root-ca.crt"), ("serviceaccounts", "default")];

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
    pub async fn new(client: &ApiClient, scope: &UndoScope) -> Result<UndoPlan, PastError> {
        UndoPlan::with_progress(client, scope, |_| {}).await
    }

    /// Tells `progress` how many keys it has compared.
    pub async fn with_progress(
        client: &ApiClient,
        scope: &UndoScope,
        mut progress: impl FnMut(usize),
    ) -> Result<UndoPlan, PastError> {
        let mut plan = UndoPlan { to: scope.to, ..UndoPlan::default() };
        let mut compared = 0;
        findings::each(client, scope, &scope.selection, |finding| {
            plan.add_finding(scope, finding);
            compared += 1;
            progress(compared);
        })
        .await?;

        dependents::add(client, scope, &mut plan).await?;
        plan.steps.sort_by(|one, other| one.key.cmp(&other.key));
        deletion_start::rewind(client, scope, &mut plan).await?;
        generations::revive(client, scope, &mut plan.steps).await?;
        plan.review_revived(scope);

        if !scope.force {
            encryption::leave_stale_out(client, scope, &mut plan).await?;
            relations::spare_claimed_volumes(client, scope, &mut plan).await?;
            opaque::name_doubtful_namespaces(client, scope, &mut plan).await?;
        }
        services::withhold_clashes(client, scope, &mut plan).await?;
        opaque::forget_restored(client, scope, &mut plan).await?;
        relations::leave_orphans_out(client, scope, &mut plan).await?;
        plan.steps.retain(UndoStep::changes_something);
        late_rollouts::defer(client, scope, &mut plan).await?;

        relations::warn_of_volumes(client, scope, &mut plan).await?;
        plan.note_opaque_values();
        plan.note_opaque_workloads(&scope.selection);
        families::sort(&scope.selection.registry, &mut plan.steps);
        late_owners::mark(&scope.selection, &mut plan.steps);
        Ok(plan)
    }

    /// Drops the steps that meet an objection, with their warnings.
    pub(super) fn leave_out(&mut self, objection: impl Fn(&UndoStep) -> Option<LeftOutReason>) {
        let refused: Vec<_> = self.steps.iter().filter_map(|step| Some((step.key.clone(), objection(step)?))).collect();
        let keys: HashSet<&Bytes> = refused.iter().map(|(key, _)| key).collect();

        self.steps.retain(|step| !keys.contains(&step.key));
        self.warnings.retain(|(key, _)| !keys.contains(key));
        self.left_out.extend(refused);
    }

    fn note_opaque_values(&mut self) {
        let count = self.steps.iter().filter(|step| step.facts.is_sealed).count();
        if count > 0 {
            let values = if count == 1 { "1 value".to_owned() } else { format!("{count} values") };
            self.notes
                .push(format!("{values} cannot be read, so owners, generation and deletionTimestamp are not checked"));
        }
    }

    /// Judges the objects that come back by the version that is written, which may be earlier than `scope.to`.
    fn review_revived(&mut self, scope: &UndoScope) {
        self.steps.retain(|step| {
            let folder = scope.selection.registry.folder(&step.key);
            if step.revives.is_none() {
                return true;
            }
            if let Some(why) = step.facts.why_left_out(folder, UndoAction::Revive)
                && !scope.selection.names(&step.key)
            {
                self.warnings.retain(|(key, _)| *key != step.key);
                self.left_out.push((step.key.clone(), why));
                return false;
            }
            let warning = match folder {
                "jobs" if step.facts.has_work_left => "the Job had not finished then, so it will run again",
                "cronjobs" if step.facts.has_work_left && step.guard == 0 => {
                    "if a run of the CronJob was due since then, it starts at once"
                }
                "statefulsets" if scope.dependents == Dependents::Unchecked => {
                    "claims that were deleted with it do not come back: `sternpost undo` restores both"
                }
                _ if scope.dependents == Dependents::Unchecked && often_has_dependents(folder) => {
                    "objects that were deleted with it do not come back: `sternpost undo TYPE/NAME` restores both"
                }
                _ => return true,
            };
            self.warnings.push((step.key.clone(), warning.to_owned()));
            true
        });
    }

    pub(super) fn add_finding(&mut self, scope: &UndoScope, finding: KeyFinding) {
        match finding {
            KeyFinding::Change(change) => self.add(scope, *change),
            KeyFinding::LeftOut(key, why) => self.left_out.push((key, why)),
            KeyFinding::Lost(key, why) => self.lost.push((key, why)),
        }
    }

    pub(super) fn add(&mut self, scope: &UndoScope, change: pb::Change) {
        let pb::Change { key, before, after, moment, .. } = change;
        let (as_of, deleted) = match scope.kind {
            UndoKind::Moment => (scope.to, None),
            UndoKind::Deletions => (moment.map_or(scope.now, |deleted| deleted.revision - 1), moment),
        };
        let folder = scope.selection.registry.folder(&key);
        let facts_of = |kv: &KeyValue| ObjectFacts::in_folder(folder, &kv.value);
        let [old, new] = [&before, &after].map(|side| side.as_ref().map(facts_of).unwrap_or_default());
        let living = after.as_ref().filter(|_| !(new.is_terminating && new.uid == old.uid));
        let is_same_life =
            before.as_ref().zip(living).is_some_and(|(was, is)| was.create_revision == is.create_revision);
        let (action, value) = match (&before, living) {
            (None, _) => (UndoAction::Delete, Ok(None)),
            (Some(_), None) if old.may_be_routine(folder) && !scope.force && !scope.selection.names(&key) => {
                (UndoAction::Revive, Err(LeftOutReason::MayBeRoutine))
            }
            (Some(before), None) => (UndoAction::Revive, Ok(Some(before.value.clone()))),
            (Some(before), Some(living)) if before.value == living.value => return,
            (Some(before), Some(living)) => {
                (UndoAction::Revert, reverted(scope, folder, (before, &old), (living, &new)).map(Some))
            }
        };
        let objection = old.why_left_out(folder, action).or_else(|| new.why_left_out(folder, action));
        let value = match &objection {
            Some(why) if !scope.selection.names(&key) => Err(why.clone()),
            _ => value,
        };
        if let (Ok(Some(value)), Some(living)) = (&value, living) {
            let Some(fields) = changed_fields(&living.value, value, &old) else { return };
            if old.is_object && !scope.force && fields.iter().all(is_bookkeeping) {
                self.same_in_substance += 1;
                return;
            }
        }
        match (action, value) {
            (UndoAction::Delete, value) if !scope.delete_new => self.spared_new += usize::from(value.is_ok()),
            (UndoAction::Revert, value) if !scope.changed => {
                self.spared_changed += usize::from(value.is_ok());
                if !is_same_life && old.is_displaced_by(&new, folder) {
                    self.left_out.push((key.clone(), old.replacement(folder)));
                }
            }
            (_, Err(why)) => self.left_out.push((key, why)),
            (_, Ok(value)) => {
                let revives = before.as_ref().filter(|_| action == UndoAction::Revive).map(|kv| kv.create_revision);
                let mod_revision = before.as_ref().map_or(0, |kv| kv.mod_revision);
                let warnings = [
                    (
                        after.is_none() && before.is_some_and(|kv| kv.lease != 0),
                        "it had a lease, and comes back without one",
                    ),
                    (
                        value.is_some() && new.is_terminating,
                        "a controller is still deleting it: run the undo once more afterwards",
                    ),
                    (value.is_none() && new.has_finalizers, "its finalizers do not run"),
                    (objection.is_some(), "Kubernetes maintains it, and may change it again"),
                ];
                self.warnings.extend(
                    warnings.iter().filter(|(holds, _)| *holds).map(|(_, text)| (key.clone(), (*text).to_owned())),
                );
                self.steps.push(UndoStep {
                    stage: UndoStage::of(&scope.selection.registry, &key, &old, value.is_none()),
                    family: StepGroup::default(),
                    branch: StepGroup::default(),
                    stops_deletion: new.is_terminating || new.is_sealed,
                    uid: if action == UndoAction::Revert { new.uid } else { old.uid.clone() },
                    revives,
                    as_of,
                    held_at: as_of,
                    mod_revision,
                    deleted,
                    skipped_writes: 0,
                    highest_generation: old.generation,
                    written_at: 0,
                    key,
                    value,
                    facts: old,
                    guard: after.as_ref().map_or(0, |kv| kv.mod_revision),
                    replaced: after.map(|kv| kv.value),
                    late_owners: None,
                });
            }
        }
    }
}

/// True for namespaces, definitions, custom resources, and the workloads that own their rollouts.
fn often_has_dependents(folder: &str) -> bool {
    [NAMESPACES, "deployments", "daemonsets"].contains(&folder) || folder.contains('.')
}

/// The fields that a write changes; `None` if it would only raise an object's generation.
fn changed_fields(now: &[u8], written: &[u8], facts: &ObjectFacts) -> Option<Vec<FieldChange>> {
    let fields = ValueChanges::between(Some(&ReadableValue::of(now)), &ReadableValue::of(written)).fields;
    fields.iter().any(|field| !facts.is_object || field.path != "metadata.generation").then_some(fields)
}

impl UndoStep {
    /// Only an object can have been edited since `add` compared it.
    fn changes_something(&self) -> bool {
        let values = self.replaced.as_ref().zip(self.value.as_ref()).filter(|_| self.facts.is_object);
        values.is_none_or(|(now, written)| changed_fields(now, written, &self.facts).is_some())
    }

    /// The changes to a living key. A plan does not keep them: they can be far larger than the values.
    pub fn fields(&self) -> Vec<FieldChange> {
        let values = self.replaced.as_ref().zip(self.value.as_ref());
        let mut fields =
            values.and_then(|(now, written)| changed_fields(now, written, &self.facts)).unwrap_or_default();

        if self.facts.is_object && !fields.iter().all(is_bookkeeping) {
            fields.retain(|field| !is_bookkeeping(field));
        }
        fields
    }

    /// True if the fields are those of a Secret.
    pub fn is_secret(&self) -> bool {
        [&self.value, &self.replaced]
            .into_iter()
            .flatten()
            .any(|value| is_secret(&self.key, Some(&ReadableValue::of(value))))
    }

    /// The step's line in a plan.
    pub fn line(&self) -> String {
        let key = escaped_line(&self.key);
        let skipped = match self.skipped_writes {
            0 => String::new(),
            1 => " (skips 1 write of its deletion)".to_owned(),
            count => format!(" (skips {count} writes of its deletion)"),
        };
        let owners = match &self.late_owners {
            Some(late) => format!(" (gets its ownerReferences {} s later)", late.delay.as_secs()),
            None if self.stage == UndoStage::Rollout => {
                format!(" ({} s later, unless its controller makes it first)", HEAD_START.as_secs())
            }
            None => String::new(),
        };
        match (&self.value, self.guard) {
            (Some(_), 0) => format!("restore   {key}{skipped}{owners}"),
            (Some(_), guard) => format!("put back  {key} (now at revision {guard}){skipped}"),
            (None, guard) => format!("delete    {key} (now at revision {guard})"),
        }
    }

    /// True if the step overwrites a Kubernetes object.
    pub fn replaces_object(&self) -> bool {
        self.facts.is_object && self.guard != 0
    }
}

/// The value for a living key, or the reason to leave the key out.
fn reverted(
    scope: &UndoScope,
    folder: &str,
    (old, was): (&KeyValue, &ObjectFacts),
    (living, is): (&KeyValue, &ObjectFacts),
) -> Result<Bytes, LeftOutReason> {
    // One life of a key has one uid. A namespace has no generation, and its status only tells of its deletion.
    let needs_no_edit =
        (!relations::has_status(folder) || folder == NAMESPACES) && old.create_revision == living.create_revision;
    if (was.is_sealed || is.is_sealed) && !needs_no_edit && !scope.force {
        return Err(LeftOutReason::Unreadable);
    }
    if let Some(why) = was.binding_objection(is, folder).filter(|_| !scope.force) {
        return Err(why);
    }
    if is.is_terminating {
        return Err(LeftOutReason::NameTaken);
    }
    if !was.is_object || !is.is_object {
        return Ok(old.value.clone());
    }
    let edit = ObjectEdit {
        generation: (is.generation > 0).then_some(is.generation.saturating_add(1)),
        living: Some(&living.value),
    };
    edited(&old.value, edit).map(Bytes::from).ok_or(LeftOutReason::OtherVersion)
}
