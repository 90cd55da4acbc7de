//! Keeps a workload from starting without the data of its volume claims.
//!
//! A StatefulSet creates a new, empty claim in place of a missing one. So the undo of a scale-down also restores the
//! claims that it deleted. A workload is left out of the undo if it needs a claim that is gone and is not restored.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;
use tonic::Status;

use super::families::WORKLOADS;
use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use super::owners::last_change;
use crate::client::{detached, if_permitted};
use crate::history::facts::{CLAIMS, ObjectFacts, VOLUMES, text};
use crate::history::selection::with_prefix;
use crate::{ApiClient, Dependents, KubeRegistry, UndoKind, UndoPlan, UndoScope, pb};

/// A PersistentVolumeClaim that is deleted, terminating or recreated, but that `workload` needs after the undo.
pub(super) struct GoneClaim {
    pub(super) workload: Bytes,
    /// `before` is the claim at the revision that the workload goes back to, if that version is kept. `after` is the
    /// living claim.
    pub(super) claim: pb::Change,
    /// True if a pod owned the claim's last version, as after a scale-down with `whenScaled: Delete`.
    pub(super) went_with_pod: bool,
}

pub(super) async fn read_gone(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<Vec<GoneClaim>, Status> {
    let registry = &scope.selection.registry;
    let mut by_namespace = BTreeMap::<&str, Vec<&KeyAction>>::new();
    for action in actions.iter().filter(|action| !action.deletes()) {
        if let Some(object) = registry.parse(&action.key)
            && let Some(namespace) = object.namespace
            && (WORKLOADS.contains(&object.folder) || object.definition().is_some())
        {
            by_namespace.entry(namespace).or_default().push(action);
        }
    }

    let mut gone = Vec::new();
    for (namespace, workloads) in by_namespace {
        let known = client.known(with_prefix(registry.key(CLAIMS, &format!("{namespace}/")))).await;
        let Some(known) = if_permitted(known)? else { continue };
        let claims: Vec<Bytes> = known.all().await?.iter().map(|claim| detached(&claim.key)).collect();
        if claims.is_empty() {
            continue;
        }
        for workload in workloads {
            for claim in gained_claims(registry, workload, &claims) {
                gone.extend(read_if_gone(client, scope, workload, claim).await?);
            }
        }
    }
    Ok(gone)
}

/// True if the workload's claims cannot be read from it, because it is opaque or a custom resource.
fn hides_claims(registry: &KubeRegistry, workload: &KeyAction) -> bool {
    workload.facts.is_opaque || !WORKLOADS.contains(&registry.folder(&workload.key))
}

/// Returns those of `claims` that the workload uses after its action, but does not use now. If its claims cannot be
/// read from it, returns every claim whose name contains the workload's name as a dash-separated part.
fn gained_claims<'a>(registry: &KubeRegistry, workload: &KeyAction, claims: &'a [Bytes]) -> Vec<&'a Bytes> {
    if hides_claims(registry, workload) {
        let name_of = |key| format!("-{}-", registry.parse(key).map_or("", |object| object.name));
        let name = name_of(&workload.key);
        return claims.iter().filter(|claim| name_of(claim).contains(&name)).collect();
    }

    let wanted: HashSet<&Bytes> = workload.planned.iter().flat_map(|it| &it.named).collect();
    let mut present = HashSet::<&Bytes>::new();
    if workload.revives.is_none() {
        present.extend(workload.present.iter().flat_map(|it| &it.named));
    }
    claims.iter().filter(|claim| wanted.contains(*claim) && !present.contains(*claim)).collect()
}

async fn read_if_gone(
    client: &ApiClient,
    scope: &UndoScope,
    workload: &KeyAction,
    key: &Bytes,
) -> Result<Option<GoneClaim>, Status> {
    let Some(last) = last_change(client, key, scope.now).await? else { return Ok(None) };
    let before = match client.get(key.clone(), workload.as_of).await {
        Err(refusal) if status::oldest_retained_in(&refusal).is_some() => None,
        found => found?,
    };
    if before.is_none() && hides_claims(&scope.selection.registry, workload) {
        return Ok(None);
    }

    let facts_of = |version: &KeyValue| ObjectFacts::in_folder(CLAIMS, &version.value);
    let newest = last.after.as_ref().or(last.before.as_ref()).map(facts_of).unwrap_or_default();
    let is_anew = before.as_ref().is_some_and(|before| facts_of(before).uid != newest.uid);
    if last.after.is_some() && !newest.is_terminating && !is_anew {
        return Ok(None);
    }

    let moment = Some(pb::Moment { revision: workload.as_of + 1, time_ms: 0 });
    Ok(Some(GoneClaim {
        workload: workload.key.clone(),
        claim: pb::Change { key: key.clone(), before, after: last.after, moment, ..Default::default() },
        went_with_pod: !is_anew && newest.owners.iter().any(|owner| owner.kind == "Pod"),
    }))
}

/// Adds the claims that Kubernetes has deleted because a chosen change scaled a StatefulSet down.
pub(super) async fn add_scaled_down(client: &ApiClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), Status> {
    let is_set = |key: &Bytes| scope.selection.registry.folder(key) == "statefulsets";
    let has_set = plan.actions.iter().any(|action| action.replaces_object() && is_set(&action.key));
    if scope.kind != UndoKind::Changes || scope.dependents != Dependents::Restore || !has_set {
        return Ok(());
    }

    let mut planned = plan.keys();
    for GoneClaim { workload, claim, went_with_pod } in read_gone(client, scope, &plan.actions).await? {
        if went_with_pod && is_set(&workload) && claim.before.is_some() && planned.insert(claim.key.clone()) {
            plan.add(scope, claim);
        }
    }
    Ok(())
}

pub(super) fn withhold_workloads(plan: &mut UndoPlan, gone: &[GoneClaim]) {
    let planned = plan.keys();
    let missing = gone.iter().filter(|gone| !planned.contains(&gone.claim.key));
    let claims: HashMap<&Bytes, &Bytes> = missing.map(|gone| (&gone.workload, &gone.claim.key)).collect();
    plan.leave_out(|action| claims.get(&action.key).map(|claim| LeftOutReason::ClaimGone((*claim).clone())));
}

/// A volume or claim that the plan restores, but whose data may be gone: the volume had the reclaim policy `Delete`.
pub(super) struct DoomedVolume {
    /// The key of the object that the plan restores: either the claim or the volume.
    pub(super) key: Bytes,
    pub(super) name: String,
    /// True if the plan restores the claim, and its volume no longer exists. The provisioner is then assumed to have
    /// deleted the data.
    pub(super) is_reclaimed: bool,
}

pub(super) async fn read_doomed(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<Vec<DoomedVolume>, Status> {
    let registry = &scope.selection.registry;
    let restored = actions.iter().filter(|action| !action.replaces_object());
    let volumes: Vec<(&KeyAction, &String)> =
        restored.filter_map(|action| Some((action, action.facts.volume.as_ref()?))).collect();
    let keys: Vec<_> = volumes.iter().map(|(action, name)| (registry.key(VOLUMES, name), action.as_of)).collect();
    let is_deleted = |volume: &KeyValue| {
        text(&ReadableValue::of(&volume.value).json(), "/spec/persistentVolumeReclaimPolicy") == "Delete"
    };
    let verdicts = client.read_each(&keys, is_deleted).await?;

    let claimed = volumes.iter().filter(|(action, _)| registry.folder(&action.key) == CLAIMS);
    let claimed: HashSet<&String> = claimed.map(|(_, name)| *name).collect();
    let mut doomed = Vec::new();
    for ((action, name), _) in volumes.iter().zip(verdicts).filter(|(_, is_deleted)| *is_deleted) {
        let is_reclaimed =
            claimed.contains(name) && client.get(registry.key(VOLUMES, name), scope.now).await?.is_none();
        doomed.push(DoomedVolume { key: action.key.clone(), name: escaped_line(name), is_reclaimed });
    }
    Ok(doomed)
}

/// Leaves out each claim and volume whose data the provisioner has deleted. The provisioner would delete the restored
/// volume again, and the claim would stay `Lost`. The other entries of `doomed` are restored with a warning. With
/// `force`, all entries are.
pub(super) fn withhold_reclaimed(scope: &UndoScope, plan: &mut UndoPlan, doomed: Vec<DoomedVolume>) {
    let mut reclaimed = HashMap::new();
    for DoomedVolume { key, name, is_reclaimed } in doomed {
        if is_reclaimed && !scope.force {
            reclaimed.insert(key, name);
        } else {
            let warning = format!("the volume {name} had the reclaim policy Delete: its data does not come back");
            plan.warnings.push((key, warning));
        }
    }
    plan.leave_out(|action| reclaimed.get(&action.key).cloned().map(LeftOutReason::Reclaimed));
}
