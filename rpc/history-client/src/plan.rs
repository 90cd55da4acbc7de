//! Plans an undo, and writes it in ordinary transactions that are guarded by the revisions of the plan.

use std::time::Duration;

use bytes::Bytes;
use objects::{FieldChange, ObjectEdit, ReadableValue, ValueChanges, edited, escaped_line};
use rpc_node::registry::{DEFINITIONS, KubeRegistry, NAMESPACES};
use rpc_wire::pb::etcdserverpb as etcd;
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;

use super::families::{self, StepGroup};
use super::findings::{self, KeyFinding};
use super::left_out::LeftOutReason;
use super::relations::{self, ObjectFacts, UndoAction};
use super::scope::{UndoKind, UndoScope};
use super::steps::{UndoPlan, UndoStage, UndoStep};
use super::{Dependents, PastClient, PastError, dependents, generations, is_secret, pb};

/// The limits of one transaction, unless the server has lower ones. A larger value has a transaction of its own.
const TXN_KEYS: usize = 100;
const TXN_BYTES: usize = 1 << 20;
/// The bytes of a guard and a put, beside key and value.
const STEP_BYTES: usize = 48;

/// Kubernetes makes these in a namespace as soon as it is active, which would fail the guards of a later transaction.
const MADE_AT_ONCE: [(&str, &str); 2] = [("configmaps", "kube-root-ca.crt"), ("serviceaccounts", "default")];
/// The time that apiservers get to see that a namespace is no longer terminating; the store cannot tell when they have.
/// Until then they refuse new objects in it, and controllers do not try again after that refusal.
const HEAD_START: Duration = Duration::from_secs(2);

pub(super) const REPLACED: &str = "it was deleted and made anew; the new one stays";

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
    pub async fn new(client: &PastClient, scope: &UndoScope) -> Result<UndoPlan, PastError> {
        UndoPlan::with_progress(client, scope, |_| {}).await
    }

    /// Tells `progress` how many keys it has compared.
    pub async fn with_progress(
        client: &PastClient,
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
        generations::revive(client, scope, &mut plan.steps).await?;
        plan.review_revived(scope);
        relations::leave_orphans_out(client, scope, &mut plan).await?;
        plan.steps.retain(UndoStep::changes_something);
        relations::warn_of_volumes(client, scope, &mut plan).await?;
        families::sort(&scope.selection.registry, &mut plan.steps);
        Ok(plan)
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
                _ if step.facts.has_node_port && step.guard == 0 => {
                    "its node port is not reserved until the apiserver's next repair, within minutes: check that no \
                     other Service has it"
                }
                "statefulsets" if scope.dependents == Dependents::Unchecked => {
                    "claims that were deleted with it do not come back: `sternpost undo` restores both"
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
            KeyFinding::Replaced(key) => self.warnings.push((key, REPLACED.to_owned())),
        }
    }

    pub(super) fn add(&mut self, scope: &UndoScope, change: pb::Change) {
        let pb::Change { key, before, after, moment, .. } = change;
        let as_of = match scope.kind {
            UndoKind::Moment => scope.to,
            UndoKind::Deletions => moment.map_or(scope.now, |deleted| deleted.revision - 1),
        };
        let [old, new] =
            [&before, &after].map(|side| side.as_ref().map(|kv| ObjectFacts::of(&kv.value)).unwrap_or_default());
        let folder = scope.selection.registry.folder(&key);
        let living = after.as_ref().filter(|_| !(new.is_terminating && new.uid == old.uid));
        let (action, value) = match (&before, living) {
            (None, _) => (UndoAction::Delete, Ok(None)),
            (Some(before), None) => (UndoAction::Revive, Ok(Some(before.value.clone()))),
            (Some(before), Some(living)) => {
                (UndoAction::Revert, reverted((before, &old), (living, &new), folder).map(Some))
            }
        };
        let objection = old.why_left_out(folder, action).or_else(|| new.why_left_out(folder, action));
        let value = match &objection {
            Some(why) if !scope.selection.names(&key) => Err(why.clone()),
            _ => value,
        };
        if let (Ok(Some(value)), Some(living)) = (&value, living)
            && changed_fields(&living.value, value, &old).is_none()
        {
            return;
        }
        match (action, value) {
            (UndoAction::Delete, value) if !scope.delete_new => self.spared_new += usize::from(value.is_ok()),
            (UndoAction::Revert, value) if !scope.changed => {
                self.spared_changed += usize::from(value.is_ok());
                if relations::holds_data(folder) && old.uid != new.uid {
                    self.warnings.push((key, REPLACED.to_owned()));
                }
            }
            (_, Err(why)) => self.left_out.push((key, why)),
            (_, Ok(value)) => {
                let revives = before.as_ref().filter(|_| action == UndoAction::Revive).map(|kv| kv.create_revision);
                let warnings = [
                    (
                        after.is_none() && before.is_some_and(|kv| kv.lease != 0),
                        "it had a lease, and comes back without one",
                    ),
                    (
                        after.is_none() && old.is_sealed,
                        "it cannot be read, so its owners, generation and deletionTimestamp are not checked",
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
                    stops_deletion: new.is_terminating,
                    uid: if action == UndoAction::Revert { new.uid } else { old.uid.clone() },
                    revives,
                    as_of,
                    key,
                    value,
                    facts: old,
                    guard: after.as_ref().map_or(0, |kv| kv.mod_revision),
                    replaced: after.map(|kv| kv.value),
                });
            }
        }
    }

    /// Writes the steps until a transaction fails. Returns the revision of the last one.
    pub async fn write(&mut self, client: &PastClient) -> Result<i64, PastError> {
        self.write_with_progress(client, |_| {}).await
    }

    /// Tells `progress` how many keys it has written.
    pub async fn write_with_progress(
        &mut self,
        client: &PastClient,
        mut progress: impl FnMut(usize),
    ) -> Result<i64, PastError> {
        let namespaces = self.steps.iter().take_while(|step| matches!(step.stage, UndoStage::Namespace(_)));
        let pause_at = namespaces.clone().any(|step| step.stops_deletion).then(|| namespaces.count());
        let mut revision = 0;
        let mut keys_max = TXN_KEYS;
        while self.written < self.steps.len() {
            if pause_at == Some(self.written) {
                tokio::time::sleep(HEAD_START).await;
            }
            let end = pause_at.filter(|at| *at > self.written).unwrap_or(self.steps.len());
            let steps = first_txn(self.steps.get(self.written..end).unwrap_or_default(), keys_max);
            let mut txn = etcd::TxnRequest::default();
            let count = steps.len();
            steps.iter().for_each(|step| step.add_to(&mut txn));
            let reply = match client.undo(txn, self.to).await {
                Err(refusal) if count > 1 && (is_too_large(&refusal) || has_too_many_keys(&refusal)) => {
                    keys_max = count / 2;
                    continue;
                }
                Err(refusal) if is_too_large(&refusal) => {
                    if self.skip_too_large() {
                        continue;
                    }
                    break;
                }
                reply => reply?,
            };
            revision = reply.header.unwrap_or_default().revision;
            if !reply.succeeded {
                return Err(format!(
                    "{} has changed since the plan was made",
                    self.first_changed(client, revision).await?
                )
                .into());
            }
            self.written += count;
            progress(self.written);
        }
        if self.too_large.is_empty() {
            return Ok(revision);
        }
        Err(format!(
            "too large for a guarded write: {}; raise the server's --max-request-bytes",
            escaped_line(self.too_large.join(&b", "[..]))
        )
        .into())
    }

    /// Notes that the next step cannot be written, and drops it. False if later steps need it.
    fn skip_too_large(&mut self) -> bool {
        let Some([step, later @ ..]) = self.steps.get(self.written..) else { return false };
        self.too_large.push(step.key.clone());
        let is_owner = later.iter().flat_map(|later| later.facts.owner_uids()).any(|owner| owner == step.uid);
        let is_needed = is_owner || step.stage != UndoStage::Content || step.branch.has_data();
        if !is_needed {
            self.steps.remove(self.written);
        }
        !is_needed
    }

    async fn first_changed(&self, client: &PastClient, revision: i64) -> Result<String, PastError> {
        for step in self.steps.iter().skip(self.written).take(TXN_KEYS) {
            if client.get(step.key.clone(), revision).await?.map_or(0, |kv| kv.mod_revision) != step.guard {
                return Ok(escaped_line(&step.key));
            }
        }
        Ok("a key".to_owned())
    }
}

fn is_too_large(refusal: &tonic::Status) -> bool {
    refusal.message() == status::of(&storage::Error::RequestTooLarge { size: 0, limit: 0 }).message()
        || refusal.message().starts_with("grpc: received message larger than max")
}

fn has_too_many_keys(refusal: &tonic::Status) -> bool {
    refusal.message() == status::of(&storage::Error::TooManyOps { found: 0, limit: 0 }).message()
}

/// The first steps that fit into one transaction. Steps that belong together are parted only if they alone are too many.
fn first_txn(steps: &[UndoStep], keys_max: usize) -> &[UndoStep] {
    let mut bytes = 0;
    let fits = |step: &&UndoStep| {
        bytes += step.bytes();
        bytes <= TXN_BYTES
    };
    let fitting = steps.iter().take(keys_max).take_while(fits).count().max(1);
    let parts_nothing = |end: &usize| match steps.get(end - 1..=*end) {
        Some([last, next]) if last.stage == next.stage => {
            !matches!(last.stage, UndoStage::Namespace(_)) && last.family != next.family
        }
        _ => true,
    };
    let parts_no_branch =
        |end: &usize| !matches!(steps.get(end - 1..=*end), Some([last, next]) if last.branch == next.branch);
    let end = (1..=fitting).rfind(parts_nothing).or_else(|| (1..=fitting).rfind(parts_no_branch));
    steps.get(..end.unwrap_or(fitting)).unwrap_or_default()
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
        values.and_then(|(now, written)| changed_fields(now, written, &self.facts)).unwrap_or_default()
    }

    /// True if the fields are those of a Secret.
    pub fn is_secret(&self) -> bool {
        [&self.value, &self.replaced]
            .into_iter()
            .flatten()
            .any(|value| is_secret(&self.key, Some(&ReadableValue::of(value))))
    }

    fn bytes(&self) -> usize {
        STEP_BYTES + 2 * self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    /// The step's line in a plan.
    pub fn line(&self) -> String {
        let key = escaped_line(&self.key);
        match (&self.value, self.guard) {
            (Some(_), 0) => format!("restore   {key}"),
            (Some(_), guard) => format!("put back  {key} (now at revision {guard})"),
            (None, guard) => format!("delete    {key} (now at revision {guard})"),
        }
    }

    /// True if the step overwrites a Kubernetes object.
    pub fn replaces_object(&self) -> bool {
        self.facts.is_object && self.guard != 0
    }

    fn add_to(&self, txn: &mut etcd::TxnRequest) {
        use etcd::compare::{CompareTarget, TargetUnion};
        use etcd::request_op::Request::{RequestDeleteRange, RequestPut};
        let key = self.key.clone();
        let target_union = Some(TargetUnion::ModRevision(self.guard));
        txn.compare.push(etcd::Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            target_union,
            ..Default::default()
        });
        let request = match self.value.clone() {
            // A living key keeps the lease that it has now.
            Some(value) => {
                RequestPut(etcd::PutRequest { key, value, ignore_lease: self.guard != 0, ..Default::default() })
            }
            None => RequestDeleteRange(etcd::DeleteRangeRequest { key, ..Default::default() }),
        };
        txn.success.push(etcd::RequestOp { request: Some(request) });
    }
}

/// The value for a living key, or the reason to leave the key out.
fn reverted(
    (old, was): (&KeyValue, &ObjectFacts),
    (living, is): (&KeyValue, &ObjectFacts),
    folder: &str,
) -> Result<Bytes, LeftOutReason> {
    // These two have neither generation nor status, and one life of a key has one uid.
    let needs_no_edit = ["secrets", "configmaps"].contains(&folder) && old.create_revision == living.create_revision;
    if (was.is_sealed || is.is_sealed) && !needs_no_edit {
        return Err(LeftOutReason::Unreadable);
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
