//! Plans an undo, and writes it in ordinary transactions that are guarded by the revisions of the plan.

use std::time::Duration;

use bytes::Bytes;
use objects::{FieldChange, ObjectEdit, ReadableValue, ValueChanges, edited, escaped_line};

use super::registry::{DEFINITIONS, KubeRegistry, NAMESPACES};
use super::relations::{self, ObjectFacts};
use super::{KeySelection, PastClient, PastError, one_key, pb};
use crate::wire::pb::etcdserverpb as etcd;
use crate::wire::pb::mvccpb::KeyValue;

/// The limits of one transaction. A larger value has a transaction of its own.
const TXN_KEYS: usize = 100;
const TXN_BYTES: usize = 1 << 20;
/// The bytes of a guard and a put, beside key and value.
const STEP_BYTES: usize = 48;

/// Kubernetes makes these in a namespace as soon as it is active, which would fail the guards of a later transaction.
const MADE_AT_ONCE: [(&str, &str); 2] = [("configmaps", "kube-root-ca.crt"), ("serviceaccounts", "default")];
/// The time that apiservers get to see that a namespace is no longer terminating; the store cannot tell when they have.
/// Until then they refuse new objects in it, and controllers do not try again after that refusal.
const HEAD_START: Duration = Duration::from_secs(2);

/// The request for an undo.
#[derive(Clone, Debug)]
pub(crate) struct UndoScope {
    pub(crate) selection: KeySelection,
    /// The revision to go back to, and the one that the plan starts from.
    pub(crate) to: i64,
    pub(crate) now: i64,
    /// Also put living keys back.
    pub(crate) changed: bool,
    /// Also delete keys that did not exist.
    pub(crate) delete_new: bool,
}

/// One write.
#[derive(Debug)]
pub(crate) struct UndoStep {
    pub(crate) key: Bytes,
    /// `None` deletes the key.
    pub(super) value: Option<Bytes>,
    pub(super) facts: ObjectFacts,
    /// The `mod_revision` that the key must still have; 0 if it must be missing.
    guard: i64,
    /// The step replaces a terminating object.
    stops_deletion: bool,
    stage: UndoStage,
    /// The changes to a living key.
    pub(crate) fields: Vec<FieldChange>,
}

/// The order of writes. Deletions come last, and their stages in reverse.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum UndoStage {
    /// A namespace and what it has of `MADE_AT_ONCE`, which share a transaction.
    Namespace(String),
    Definition,
    Content,
    ContentDeletion,
    DefinitionDeletion,
    NamespaceDeletion,
}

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

/// The writes of an undo, in order, and what the user should know about them.
#[derive(Debug, Default)]
pub(crate) struct UndoPlan {
    pub(crate) steps: Vec<UndoStep>,
    /// Keys, each with its reason.
    pub(crate) left_out: Vec<(Bytes, String)>,
    pub(crate) warnings: Vec<(Bytes, String)>,
    /// The numbers of keys that the scope spares.
    pub(crate) spared_changed: usize,
    pub(crate) spared_new: usize,
    /// The steps that are written.
    pub(crate) written: usize,
}

impl UndoPlan {
    pub(crate) async fn new(client: &PastClient, scope: &UndoScope) -> Result<UndoPlan, PastError> {
        let (mut plan, selection) = (UndoPlan::default(), &scope.selection);
        let mut differences = client.differences(&selection.keys, scope.to, scope.now).await?;
        // Read to the end first: a stream that waits could use up the connection's window, and block the calls below.
        let mut selected = Vec::new();
        while let Some(change) = differences.next().await? {
            selected.extend(selection.has(&change.key).then_some(change));
        }
        for change in selected {
            plan.add(client, scope, change).await?;
        }
        relations::leave_orphans_out(client, scope, &mut plan).await?;
        relations::warn_of_volumes(client, scope, &mut plan).await?;
        plan.steps.sort_by(|one, other| one.stage.cmp(&other.stage));
        Ok(plan)
    }

    async fn add(&mut self, client: &PastClient, scope: &UndoScope, change: pb::Change) -> Result<(), PastError> {
        let pb::Change { key, before, after, .. } = change;
        let [old, new] =
            [&before, &after].map(|side| side.as_ref().map(|kv| ObjectFacts::of(&kv.value)).unwrap_or_default());
        let folder = scope.selection.registry.parse(&key).map_or("", |object| object.folder);
        let living = after.as_ref().filter(|_| !(new.is_terminating && new.uid == old.uid));
        let value = match (&before, living, old.why_left_out(folder).or_else(|| new.why_left_out(folder))) {
            (.., Some(why)) => Err(why),
            (None, ..) => Ok(None),
            (Some(before), None, _) => Ok(Some(revived(client, scope, before, &old).await?)),
            (Some(before), Some(living), _) => reverted((before, &old), (living, &new), folder).map(Some),
        };
        let mut fields = Vec::new();
        if let (Ok(Some(value)), Some(after)) = (&value, &after) {
            fields = ValueChanges::between(Some(&ReadableValue::of(&after.value)), &ReadableValue::of(value)).fields;
            if fields.iter().all(|field| old.is_object && field.path == "metadata.generation") {
                return Ok(());
            }
        }
        match value {
            _ if before.is_none() && !scope.delete_new => self.spared_new += usize::from(value.is_ok()),
            _ if before.is_some() && living.is_some() && !scope.changed => {
                self.spared_changed += usize::from(value.is_ok())
            }
            Err(why) => self.left_out.push((key, why)),
            Ok(value) => {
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
                ];
                self.warnings.extend(
                    warnings.iter().filter(|(holds, _)| *holds).map(|(_, text)| (key.clone(), (*text).to_owned())),
                );
                self.steps.push(UndoStep {
                    stage: UndoStage::of(&scope.selection.registry, &key, &old, value.is_none()),
                    stops_deletion: new.is_terminating,
                    key,
                    value,
                    facts: old,
                    guard: after.map_or(0, |kv| kv.mod_revision),
                    fields,
                });
            }
        }
        Ok(())
    }

    /// Writes the steps until a transaction fails. Returns the revision of the last one.
    pub(crate) async fn write(&mut self, client: &PastClient) -> Result<i64, PastError> {
        let namespaces = self.steps.iter().take_while(|step| matches!(step.stage, UndoStage::Namespace(_)));
        let pause_at = namespaces.clone().any(|step| step.stops_deletion).then(|| namespaces.count());
        let mut revision = 0;
        while self.written < self.steps.len() {
            if pause_at == Some(self.written) {
                tokio::time::sleep(HEAD_START).await;
            }
            let end = pause_at.filter(|at| *at > self.written).unwrap_or(self.steps.len());
            let steps = first_txn(self.steps.get(self.written..end).unwrap_or_default());
            let (mut txn, count) = (etcd::TxnRequest::default(), steps.len());
            steps.iter().for_each(|step| step.add_to(&mut txn));
            let reply: etcd::TxnResponse = client.call("/etcdserverpb.KV/Txn", txn).await?;
            revision = reply.header.unwrap_or_default().revision;
            if !reply.succeeded {
                return Err(format!(
                    "{} has changed since the plan was made",
                    self.first_changed(client, revision).await?
                )
                .into());
            }
            self.written += count;
        }
        Ok(revision)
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

/// The first steps that fit into one transaction.
fn first_txn(steps: &[UndoStep]) -> &[UndoStep] {
    let (mut count, mut bytes) = (0, 0);
    for group in steps.chunk_by(|one, next| matches!(one.stage, UndoStage::Namespace(_)) && one.stage == next.stage) {
        bytes += group.iter().map(UndoStep::bytes).sum::<usize>();
        if count > 0 && (bytes > TXN_BYTES || count + group.len() > TXN_KEYS) {
            break;
        }
        count += group.len();
    }
    steps.get(..count).unwrap_or_default()
}

impl UndoStep {
    fn bytes(&self) -> usize {
        STEP_BYTES + 2 * self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    /// The step's line in a plan.
    pub(crate) fn line(&self) -> String {
        let key = escaped_line(&self.key);
        match (&self.value, self.guard) {
            (Some(_), 0) => format!("restore   {key}"),
            (Some(_), guard) => format!("put back  {key} (now at revision {guard})"),
            (None, guard) => format!("delete    {key} (now at revision {guard})"),
        }
    }

    /// True if the step overwrites a Kubernetes object.
    pub(crate) fn replaces_object(&self) -> bool {
        self.facts.is_object && self.guard != 0
    }

    fn add_to(&self, txn: &mut etcd::TxnRequest) {
        use etcd::compare::{CompareTarget, TargetUnion};
        use etcd::request_op::Request::{RequestDeleteRange, RequestPut};
        let (key, target_union) = (self.key.clone(), Some(TargetUnion::ModRevision(self.guard)));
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

/// The value for a deleted or terminating key. An object that was terminating already comes back as it was before that.
/// Its generation goes above every later one that a client may have seen.
async fn revived(
    client: &PastClient,
    scope: &UndoScope,
    old: &KeyValue,
    facts: &ObjectFacts,
) -> Result<Bytes, PastError> {
    if facts.generation == 0 && !facts.is_terminating {
        return Ok(old.value.clone());
    }
    let (mut value, mut generation, mut highest) = (old.value.clone(), facts.generation, 0);
    let mut versions = client.back_from(one_key(old.key.clone()), scope.now).await?;
    while let Some(change) = versions.next().await? {
        let Some(version) = change.after else { continue };
        let seen = ObjectFacts::of(&version.value);
        highest = highest.max(seen.generation);
        if version.mod_revision <= old.mod_revision
            && version.create_revision == old.create_revision
            && !seen.is_terminating
        {
            (value, generation) = (version.value, seen.generation);
            break;
        }
    }
    let edit = ObjectEdit { generation: (highest > generation).then_some(highest.saturating_add(1)), living: None };
    Ok(edited(&value, edit).ok_or_else(|| format!("{} cannot be edited", escaped_line(&old.key)))?.into())
}

/// The value for a living key, or the reason to leave the key out.
fn reverted(
    (old, was): (&KeyValue, &ObjectFacts),
    (living, is): (&KeyValue, &ObjectFacts),
    folder: &str,
) -> Result<Bytes, String> {
    // These two have neither generation nor status, and one life of a key has one uid.
    let needs_no_edit = ["secrets", "configmaps"].contains(&folder) && old.create_revision == living.create_revision;
    if (was.is_sealed || is.is_sealed) && !needs_no_edit {
        return Err("it cannot be read, so its uid, status and generation cannot be kept".to_owned());
    }
    if is.is_terminating {
        return Err("another object of this name is being deleted".to_owned());
    }
    if !was.is_object || !is.is_object {
        return Ok(old.value.clone());
    }
    let edit = ObjectEdit {
        generation: (is.generation > 0).then_some(is.generation.saturating_add(1)),
        living: Some(&living.value),
    };
    edited(&old.value, edit).map(Bytes::from).ok_or_else(|| "it is stored in another version now".to_owned())
}
