//! Writes restored objects once more, each in a revision of its own, so that no controller misses one.
//!
//! An apiserver writes one object per revision, and its clients rely on that. When the apiserver ends a slow watch, the
//! client resumes after the last revision that it has seen. If 50 ReplicaSets share that revision and the watch ended
//! after the first, the controller never learns of the other 49, and they get no pods.

use std::collections::HashMap;

use futures_util::future::try_join_all;
use rpc_wire::pb::etcdserverpb::TxnResponse;

use super::key_action::{KeyAction, UndoPlan};
use super::writing::guarded_put;
use crate::client::READS_AT_ONCE;
use crate::{ApiClient, ClientError, KeySelection, KubeRegistry};

impl UndoPlan {
    /// Returns the error message `failure`, with the advice to restart kube-controller-manager if written objects of
    /// one type may share a revision. Call it if the undo failed before `repeat_shared` finished: a second undo skips
    /// the objects that are restored already, so they would never get their own revisions.
    pub fn with_restart_advice(&self, selection: &KeySelection, failure: String) -> String {
        let registry = &selection.registry;
        let objects =
            self.actions.iter().take(self.written + self.in_doubt).filter(|action| action.is_object(registry));
        if sharing_a_revision(registry, objects).is_empty() {
            return failure;
        }
        format!("{failure}; controllers may have missed some objects, so restart kube-controller-manager at the end")
    }
}

/// Returns the actions that were written in the same revision as another action of the same resource type. Actions
/// whose transaction has an unknown outcome all count as revision 0.
fn sharing_a_revision<'a>(registry: &KubeRegistry, actions: impl Iterator<Item = &'a KeyAction>) -> Vec<&'a KeyAction> {
    let mut sharing = HashMap::<(i64, &str), Vec<&KeyAction>>::new();
    for action in actions {
        sharing.entry((action.written_at, registry.folder(&action.key))).or_default().push(action);
    }
    sharing.into_values().filter(|actions| actions.len() > 1).flatten().collect()
}

/// Puts each object again, in a transaction of its own, if it shares its revision with another object of its type.
/// Skips an object that was written since. `progress` gets the number of objects done, and their total.
pub(super) async fn repeat_shared(
    client: &ApiClient,
    registry: &KubeRegistry,
    actions: &[&KeyAction],
    mut progress: impl FnMut(usize, usize),
) -> Result<(), ClientError> {
    let shared = sharing_a_revision(registry, actions.iter().copied());
    let mut done = 0;
    for some in shared.chunks(READS_AT_ONCE) {
        let puts: Vec<_> = some.iter().map(|action| repeat(client, action)).collect();
        try_join_all(puts).await?;

        done += some.len();
        progress(done, shared.len());
    }
    Ok(())
}

async fn repeat(client: &ApiClient, action: &KeyAction) -> Result<(), ClientError> {
    if let Some(living) = client.get(action.key.clone(), 0).await?.filter(|kv| kv.mod_revision == action.written_at) {
        let put = guarded_put(action.key.clone(), action.written_at, living.value);
        client.call::<_, TxnResponse>("/etcdserverpb.KV/Txn", put).await?;
    }
    Ok(())
}
