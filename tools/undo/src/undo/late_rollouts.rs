//! Delays the ReplicaSets or ControllerRevisions (*rollouts*) of a restored Deployment or DaemonSet that is *opaque*:
//! unreadable, usually because it is encrypted.
//!
//! The garbage collector deletes a restored workload with a restored owner if it sees one of the workload's dependents
//! first (see `late_owners`). The `ownerReferences` of an opaque workload cannot be removed for a first write, so its
//! rollouts are written later instead. They are opaque too, but their names show the owner: the ReplicaSet
//! `web-7fc574699b` belongs to the Deployment `web`. Meanwhile the workload's controller may recreate the current
//! rollout from its template, and the undo then keeps that new rollout.
//!
//! The rollouts of a StatefulSet do not wait. Without them, its controller would ignore the partition of an unfinished
//! update, and start every pod from the new template.
//!
//! The rollouts wait for 2 seconds, and only if a custom resource may own the workload. For example, an operator's
//! custom resource and its encrypted Deployment were deleted. The ReplicaSets wait if that custom resource is restored
//! by the same undo, or has been restored before.

use std::collections::HashMap;

use bytes::Bytes;
use objects::escaped_line;
use tonic::Status;

use super::key_action::{KeyAction, UndoStage};
use super::left_out::LeftOutReason;
use crate::client::if_permitted;
use crate::history::selection::containing;
use crate::{ApiClient, KubeRegistry, UndoPlan, UndoScope};

const REPLICA_SETS: &str = "replicasets";

/// The highest `create_revision` among the custom resources of each namespace. The empty name stands for cluster-scoped
/// ones.
#[derive(Default)]
pub(super) struct PossibleOwners(HashMap<String, i64>);

impl PossibleOwners {
    /// Reads the `create_revision` of the existing custom resources: a recent one may be a workload's owner that an
    /// earlier undo has restored. Reads nothing unless `actions` restore a rollout of an opaque workload.
    pub(super) async fn read(client: &ApiClient, scope: &UndoScope, actions: &[KeyAction]) -> Result<Self, Status> {
        let registry = &scope.selection.registry;
        let mut owners = PossibleOwners::default();
        if opaque_rollouts(registry, actions).is_empty() {
            return Ok(owners);
        }

        let living = client.living(containing(registry, ""), scope.now).await;
        let Some(mut living) = if_permitted(living)? else { return Ok(owners) };
        while let Some(found) = living.next().await? {
            owners.add(registry, &found.key, found.after.as_ref().map_or(0, |version| version.create_revision));
        }
        Ok(owners)
    }

    fn add(&mut self, registry: &KubeRegistry, key: &[u8], created: i64) {
        if let Some(object) = registry.parse(key).filter(|object| object.definition().is_some()) {
            let newest = self.0.entry(object.namespace.unwrap_or_default().to_owned()).or_default();
            *newest = created.max(*newest);
        }
    }

    /// True if a custom resource in the namespace of `key`, or a cluster-scoped one, was created after the revision
    /// `since`. Such a resource may be the restored owner of the workload.
    fn have_returned(&self, registry: &KubeRegistry, key: &[u8], since: i64) -> bool {
        let namespace = registry.parse(key).and_then(|object| object.namespace).unwrap_or_default();
        [namespace, ""].into_iter().any(|name| self.0.get(name).is_some_and(|created| *created > since))
    }
}

/// Moves a ReplicaSet or ControllerRevision to the later stage `UndoStage::Rollout` if its opaque workload is restored
/// too, and a restored custom resource may own that workload.
pub(super) fn defer(scope: &UndoScope, plan: &mut UndoPlan, mut owners: PossibleOwners) {
    let registry = &scope.selection.registry;
    for action in plan.actions.iter().filter(|action| action.revives.is_some()) {
        owners.add(registry, &action.key, i64::MAX);
    }

    let mut rollouts = opaque_rollouts(registry, &plan.actions);
    rollouts.retain(|key, as_of| owners.have_returned(registry, key, *as_of));
    for action in &mut plan.actions {
        if rollouts.contains_key(&action.key) {
            action.stage = UndoStage::Rollout;
        }
    }

    // Leave out the pods of these rollouts, which only `--force` puts in the plan. They would be written before their
    // ReplicaSets, which a controller may meanwhile recreate with other uids.
    plan.leave_out(|action| {
        if registry.folder(&action.key) != "pods" || action.guard != 0 || scope.selection.names(&action.key) {
            return None;
        }
        let set = named_after(registry, &action.key, REPLICA_SETS).filter(|set| rollouts.contains_key(set))?;
        let name = escaped_line(registry.parse(&set)?.name);
        Some(LeftOutReason::Controlled(format!("ReplicaSet {name}")))
    });
}

/// Returns the keys of the deleted rollouts that `actions` restore together with their opaque workload. Each maps to
/// the revision at which the undo reads that workload's old value.
fn opaque_rollouts(registry: &KubeRegistry, actions: &[KeyAction]) -> HashMap<Bytes, i64> {
    let missing = || actions.iter().filter(|action| action.guard == 0);
    let opaque: HashMap<&Bytes, i64> =
        missing().filter(|action| action.facts.is_opaque).map(|action| (&action.key, action.as_of)).collect();

    let mut rollouts = HashMap::new();
    for action in missing() {
        let folder = match registry.folder(&action.key) {
            REPLICA_SETS => "deployments",
            "controllerrevisions" => "daemonsets",
            _ => continue,
        };
        if let Some(workload) = named_after(registry, &action.key, folder)
            && let Some(as_of) = opaque.get(&workload)
        {
            rollouts.insert(action.key.clone(), *as_of);
        }
    }
    rollouts
}

/// Returns the keys of the workloads that may own the ReplicaSet or ControllerRevision at `key`, judging by its name.
/// The list is empty for other types.
pub(super) fn workloads_of(registry: &KubeRegistry, key: &[u8]) -> Vec<Bytes> {
    let folders = match registry.folder(key) {
        REPLICA_SETS => ["deployments"].as_slice(),
        "controllerrevisions" => &["daemonsets", "statefulsets"],
        _ => &[],
    };
    folders.iter().filter_map(|folder| named_after(registry, key, folder)).collect()
}

/// Builds the key in `folder`, in the same namespace, whose name is that of `key` up to its last dash. For example,
/// `web-7fc574699b` gives `web`.
fn named_after(registry: &KubeRegistry, key: &[u8], folder: &str) -> Option<Bytes> {
    let object = registry.parse(key)?;
    let (name, _) = object.name.rsplit_once('-')?;
    Some(registry.key(folder, &format!("{}/{name}", object.namespace?)))
}
