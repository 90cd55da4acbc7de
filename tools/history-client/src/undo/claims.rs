//! Warns of the data of volumes that an undo does not bring back.

use std::collections::BTreeSet;

use objects::{ReadableValue, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;

use super::key_action::KeyAction;
use crate::client::detached;
use crate::history::facts::{CLAIMS, ObjectFacts, VOLUMES, text};
use crate::history::selection::with_prefix;
use crate::{ApiClient, ClientError, UndoPlan, UndoScope, pb};

/// The claims in the namespaces of the workloads and custom resources among some actions.
fn nearby<'a>(scope: &UndoScope, actions: impl Iterator<Item = &'a KeyAction>) -> Vec<pb::Keys> {
    let registry = &scope.selection.registry;
    let namespaces: BTreeSet<&str> = actions
        .filter_map(|action| registry.parse(&action.key))
        .filter(|object| {
            ["statefulsets", "deployments", "pods"].contains(&object.folder) || object.definition().is_some()
        })
        .filter_map(|object| object.namespace)
        .collect();
    namespaces.into_iter().map(|name| with_prefix(registry.key(CLAIMS, &format!("{name}/")))).collect()
}

/// Warns of the claims that were deleted since the undone change, as a StatefulSet may do when it scales down.
pub(super) async fn name_missing(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let mut named = plan.keys();
    named.extend(plan.warnings.iter().map(|(key, _)| key.clone()));
    named.extend(plan.left_out.iter().map(|(key, _)| key.clone()));

    for keys in nearby(scope, plan.actions.iter().filter(|action| action.value.is_some())) {
        let mut claims = match client.differences_past_corruption(&keys, scope.to, scope.now).await {
            Err(refusal) if status::denies_permission(&refusal) || status::oldest_retained_in(&refusal).is_some() => {
                continue;
            }
            claims => claims?,
        };
        while let Some(pb::Change { key, before, after, .. }) = claims.next().await? {
            let [old, new] = [before, after].map(|side| side.map(|version| ObjectFacts::of(&version.value)));
            let is_gone = old.is_some_and(|old| new.is_none_or(|new| new.is_terminating || new.uid != old.uid));
            if is_gone && !named.contains(&key) {
                let warning =
                    "this volume claim was deleted since, and does not return; undo it first if a pod needs its data";
                plan.warnings.push((detached(&key), warning.to_owned()));
            }
        }
    }
    Ok(())
}

/// Warns of each volume, restored or claimed again, that was to be deleted with its claim.
pub(super) async fn warn_of_volumes(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let restored = plan.actions.iter().filter(|action| !action.replaces_object());
    let volumes: Vec<(&KeyAction, &String)> =
        restored.filter_map(|action| Some((action, action.facts.volume.as_ref()?))).collect();
    let keys: Vec<_> =
        volumes.iter().map(|(action, name)| (scope.selection.registry.key(VOLUMES, name), action.as_of)).collect();
    let is_deleted = |volume: &KeyValue| {
        text(&ReadableValue::of(&volume.value).json(), "/spec/persistentVolumeReclaimPolicy") == "Delete"
    };
    let verdicts = client.read_each(&keys, is_deleted).await?;
    for ((action, name), is_deleted) in volumes.into_iter().zip(verdicts) {
        if is_deleted {
            let warning =
                format!("the volume {} had the reclaim policy Delete: its data does not come back", escaped_line(name));
            plan.warnings.push((action.key.clone(), warning));
        }
    }
    Ok(())
}
