//! Waits for the deletion of a namespace or a CustomResourceDefinition to finish, because stopping it is unreliable.
//!
//! An undo stops a deletion by writing the version without `deletionTimestamp`. But a controller that has begun to
//! delete objects goes on deleting. Also, the ReplicaSet controller keeps waiting for pods whose creation the
//! terminating namespace has refused. Once the deletion has finished, one undo restores everything. So the undo stops
//! only a deletion that is stuck, that removes objects which the undo does not cover, or that may destroy data outside
//! the store: a volume's, or what an operator's finalizer cleans up.

use std::time::Duration;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::key_action::KeyAction;
use crate::client::{detached, if_permitted};
use crate::history::facts::{CLAIMS, ObjectFacts, VOLUMES, text};
use crate::history::selection::with_prefix;
use crate::{ApiClient, Dependents, KeySelection, SuggestedRetry, UndoKind, UndoPlan, UndoScope};

/// The undo stops waiting for a deletion if the number of remaining objects does not fall for this long. The limit
/// exceeds the 30 seconds that pods get by default to shut down.
const PATIENCE: Duration = Duration::from_secs(45);
/// Replaces `PATIENCE` if no pod is left, and a finalizer blocks the deletion of an object.
const FINALIZER_PATIENCE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Why an undo does not wait, or stops waiting, for the deletion of a namespace or CustomResourceDefinition. The keys
/// are escaped for display.
#[derive(Debug, thiserror::Error)]
pub enum DeletionObstacle {
    #[error("it may delete the data of {0}")]
    Volume(String),
    #[error("a finalizer of {0} may delete something outside the cluster")]
    Cleanup(String),
    #[error("a finalizer holds {0}")]
    Finalizer(String),
    #[error("nothing was deleted for {} s", PATIENCE.as_secs())]
    Stalled,
    #[error("the undo does not cover its objects")]
    NotCovered,
}

impl UndoPlan {
    /// Returns the actions that stop a running deletion: they restore a terminating namespace or
    /// CustomResourceDefinition.
    pub fn stopping<'a>(&'a self, selection: &'a KeySelection) -> impl Iterator<Item = &'a KeyAction> {
        let stops =
            |action: &&KeyAction| action.revives.is_some() && action.guard != 0 && selection.is_container(&action.key);
        self.actions.iter().filter(stops)
    }

    /// Returns what the user must do after the undo has stopped the deletion of a namespace or definition: an
    /// instruction, and the commands that go with it. Returns `None` if the plan stops no such deletion.
    pub fn steps_after_stop(&self, selection: &KeySelection) -> Option<(&'static str, Vec<SuggestedRetry>)> {
        self.stopping(selection).next()?;
        let commands = self.stopping(selection).filter_map(|action| SuggestedRetry::rest(selection, action));
        let opening =
            "to finish, restart kube-controller-manager, and then list what it may still have deleted, with its undo:";
        Some((opening, commands.collect()))
    }

    /// Waits for the deletions that the plan would stop. Returns `None` once all have ended, or else the reason not to
    /// wait. `progress` gets the key of a namespace or definition, and the number of its remaining objects.
    pub async fn await_deletions(
        &self,
        client: &ApiClient,
        scope: &UndoScope,
        mut progress: impl FnMut(&[u8], usize),
    ) -> Result<Option<DeletionObstacle>, Status> {
        let selection = &scope.selection;
        let covers_all = (scope.kind == UndoKind::Changes && scope.dependents == Dependents::Restore)
            || selection.has_all_dependents();
        for KeyAction { key, .. } in self.stopping(selection) {
            if !covers_all && selection.container.as_ref() != Some(key) {
                return Ok(Some(DeletionObstacle::NotCovered));
            }
            match if_permitted(endangered_claim(client, selection, key).await)? {
                Some(None) => {}
                Some(Some(claim)) => return Ok(Some(DeletionObstacle::Volume(escaped_line(claim)))),
                None => return Ok(Some(DeletionObstacle::Volume("volumes that you may not read".to_owned()))),
            }
            if let Some(resource) = finalized_resource(client, selection, key).await? {
                return Ok(Some(DeletionObstacle::Cleanup(escaped_line(resource))));
            }
        }

        for KeyAction { key, .. } in self.stopping(selection) {
            if let Some(obstacle) = await_end(client, selection, key, &mut progress).await? {
                return Ok(Some(obstacle));
            }
        }
        Ok(None)
    }
}

/// Returns the key of a PersistentVolumeClaim whose volume the deletion of `container` may destroy, if there is one:
/// the reclaim policy is not `Retain`, or the claim is opaque. For a namespace, it checks the claims in that namespace.
/// For a CustomResourceDefinition, it checks every claim in the cluster that has an owner or is opaque.
async fn endangered_claim(
    client: &ApiClient,
    selection: &KeySelection,
    container: &Bytes,
) -> Result<Option<Bytes>, Status> {
    let registry = &selection.registry;
    let namespace = registry.parse(container).and_then(|object| object.own_namespace());
    let prefix = registry.key(CLAIMS, &namespace.map(|name| format!("{name}/")).unwrap_or_default());
    for claim in client.range(with_prefix(prefix), 0).await?.all().await? {
        let facts = ObjectFacts::in_folder(CLAIMS, &claim.after.unwrap_or_default().value);
        let name = facts.volume.unwrap_or_default();
        let is_taken = !name.is_empty() && (namespace.is_some() || !facts.owners.is_empty());
        let volume = if is_taken { client.get(registry.key(VOLUMES, &name), 0).await? } else { None };
        let is_kept =
            |volume: &[u8]| text(&ReadableValue::of(volume).json(), "/spec/persistentVolumeReclaimPolicy") == "Retain";
        if facts.is_opaque || volume.is_some_and(|volume| !is_kept(&volume.value)) {
            return Ok(Some(claim.key));
        }
    }
    Ok(None)
}

/// Returns the key of a custom resource, Service or Ingress left in `container` that has a finalizer or is opaque, if
/// there is one. Its finalizer may delete a database, a snapshot or a public address.
async fn finalized_resource(
    client: &ApiClient,
    selection: &KeySelection,
    container: &Bytes,
) -> Result<Option<Bytes>, Status> {
    let mut resources = objects_left(client, selection, container).await?;
    resources.retain(|(key, _)| {
        let folder = selection.registry.folder(key);
        folder.contains('.') || ["services/specs", "ingress"].contains(&folder)
    });

    let facts = client.read_each(&resources, |kv| ObjectFacts::of(&kv.value)).await?;
    let found = resources.into_iter().zip(facts).find(|(_, facts)| facts.has_finalizers || facts.is_opaque);
    Ok(found.map(|((key, _), _)| key))
}

/// Lists the keys that the deletion of `container`, a namespace or CRD, has yet to remove, except Kubernetes' events
/// and leases. Each is paired with revision 0, the current one, for `read_each`.
async fn objects_left(
    client: &ApiClient,
    selection: &KeySelection,
    container: &Bytes,
) -> Result<Vec<(Bytes, i64)>, Status> {
    let contents = KeySelection::key(selection.registry.clone(), container.clone()).with_contents();
    let living = client.living(contents.keys.clone(), 0).await?.all().await?;
    let keys = living.iter().map(|found| &found.key).filter(|key| *key != container);
    Ok(keys.filter(|key| contents.has(key) && !contents.is_ephemeral(key)).map(|key| (detached(key), 0)).collect())
}

async fn await_end(
    client: &ApiClient,
    selection: &KeySelection,
    container: &Bytes,
    progress: &mut impl FnMut(&[u8], usize),
) -> Result<Option<DeletionObstacle>, Status> {
    let mut fewest = usize::MAX;
    let mut moved = Instant::now();
    while client.get(container.clone(), 0).await?.is_some_and(|kv| ObjectFacts::of(&kv.value).is_terminating) {
        let left = objects_left(client, selection, container).await?;
        if left.len() < fewest {
            fewest = left.len();
            moved = Instant::now();
            progress(container, fewest);
        }

        if moved.elapsed() > FINALIZER_PATIENCE && left.iter().all(|(key, _)| selection.registry.folder(key) != "pods")
        {
            let facts = client.read_each(&left, |kv| ObjectFacts::of(&kv.value)).await?;
            if let Some(((key, _), _)) =
                left.iter().zip(facts).find(|(_, facts)| facts.is_terminating && facts.has_finalizers)
            {
                return Ok(Some(DeletionObstacle::Finalizer(escaped_line(key))));
            }
        }
        if moved.elapsed() > PATIENCE {
            return Ok(Some(DeletionObstacle::Stalled));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}
