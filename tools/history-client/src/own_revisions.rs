//! Writes restored objects once more, each in a revision of its own, so that no controller misses one.
//!
//! An apiserver writes one object per revision, and its clients rely on that. It ends a watch that falls behind, and the
//! client resumes after the last revision that it has seen. If 50 ReplicaSets share that revision, the client never
//! learns of the rest, and they get no pods.

use std::collections::HashMap;

use futures_util::future::try_join_all;
use rpc_wire::pb::etcdserverpb::TxnResponse;

use super::client::READS_AT_ONCE;
use super::key_action::{UndoPlan, UndoStep};
use super::writing::guarded_put;
use super::{ApiClient, KeySelection, KubeRegistry, PastError};

impl UndoPlan {
    /// Adds the remedy to the message of an undo that ends before its rewrites do. A second undo does not make up for them.
    pub fn with_restart_advice(&self, selection: &KeySelection, failure: String) -> String {
        let registry = &selection.registry;
        let objects = self.steps.iter().take(self.written + self.in_doubt).filter(|step| step.is_object(registry));
        if sharing_a_revision(registry, objects).is_empty() {
            return failure;
        }
        format!("{failure}; controllers may have missed some objects, so restart kube-controller-manager at the end")
    }
}

/// The steps that share their revision with another of their type. Those in doubt share the revision 0.
fn sharing_a_revision<'a>(registry: &KubeRegistry, steps: impl Iterator<Item = &'a UndoStep>) -> Vec<&'a UndoStep> {
    let mut sharing = HashMap::<(i64, &str), Vec<&UndoStep>>::new();
    for step in steps {
        sharing.entry((step.written_at, registry.folder(&step.key))).or_default().push(step);
    }
    sharing.into_values().filter(|steps| steps.len() > 1).flatten().collect()
}

/// Repeats each put that shares its revision with another of its type. An object that was written since is left alone.
pub(super) async fn repeat_shared(
    client: &ApiClient,
    registry: &KubeRegistry,
    steps: &[&UndoStep],
    mut progress: impl FnMut(usize, usize),
) -> Result<(), PastError> {
    let shared = sharing_a_revision(registry, steps.iter().copied());
    let mut done = 0;
    for some in shared.chunks(READS_AT_ONCE) {
        let mut puts = Vec::new();
        for step in some {
            if let Some(value) = &step.value {
                let put = guarded_put(step.key.clone(), step.written_at, value.clone());
                puts.push(client.call::<_, TxnResponse>("/etcdserverpb.KV/Txn", put));
            }
        }
        try_join_all(puts).await?;

        done += some.len();
        progress(done, shared.len());
    }
    Ok(())
}
