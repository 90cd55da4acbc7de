//! Restores an object that has both an owner and dependents in two writes: first without its `ownerReferences`.
//!
//! The garbage collector remembers the uids of deleted owners, and an undo reuses them. Say a custom resource owns a
//! Deployment, which owns a ReplicaSet. If the collector sees the ReplicaSet before the Deployment, it looks the
//! Deployment up, finds its owner among the deleted, and deletes it. No order within a transaction prevents that,
//! because each type has its own watch. Once the collector has seen the Deployment, it no longer examines it.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use objects::{escaped_line, with_owners_of, without_owners};
use rpc_state::registry::DEFINITIONS;

use super::client::READS_AT_ONCE;
use super::key_action::UndoStep;
use super::managers::signed;
use super::relations::ObjectFacts;
use super::writing::guarded_put;
use super::{ApiClient, KeySelection, PastError, SuggestedRetry, UndoPlan};

/// The time that the collector gets to see the objects.
const DELAY: Duration = Duration::from_secs(2);
/// It looks for new types every 30 seconds.
const NEW_TYPE_DELAY: Duration = Duration::from_secs(35);
/// Controllers write the status of a restored object meanwhile.
const ATTEMPTS_MAX: usize = 20;
/// The workloads that `late_rollouts` does not protect.
const WORKLOADS: [&str; 2] = ["cronjobs", "statefulsets"];

/// The owners that a step adds after its first write.
#[derive(Debug)]
pub(super) struct LateOwners {
    /// The value of the first write.
    pub(super) ownerless: Bytes,
    pub(super) delay: Duration,
}

/// Marks the steps. An owner that lives counts too: an earlier undo may have restored it.
pub(super) fn mark(selection: &KeySelection, steps: &mut [UndoStep]) {
    let written = || steps.iter().filter(|step| step.value.is_some());
    let owners: HashSet<String> = written().flat_map(|step| step.facts.owner_uids()).map(str::to_owned).collect();
    let is_definition = |step: &&UndoStep| step.guard == 0 && selection.registry.folder(&step.key) == DEFINITIONS;
    let definitions: HashSet<Bytes> = written().filter(is_definition).map(|step| step.key.clone()).collect();
    // An opaque object hides its owners. Operators often make Secrets, so each custom resource may own it.
    let has_opaque = written().any(|step| step.guard == 0 && step.facts.is_sealed);
    let is_custom = |step: &UndoStep| selection.registry.parse(&step.key).is_some_and(|key| key.definition().is_some());

    for step in steps.iter_mut().filter(|step| step.guard == 0) {
        if !(owners.contains(&step.uid) || (has_opaque && is_custom(step))) {
            continue;
        }
        let Some(value) = &step.value else { continue };
        if ObjectFacts::of(value).owners.is_empty() {
            continue;
        }

        let is_of_new_type = selection.containers_of(&step.key).iter().any(|key| definitions.contains(key));
        let delay = if is_of_new_type { NEW_TYPE_DELAY } else { DELAY };
        step.late_owners = without_owners(value).map(|ownerless| LateOwners { ownerless: ownerless.into(), delay });
    }
}

impl UndoPlan {
    /// Warns if a workload that operators often own cannot get its owners late, because it is opaque.
    pub(super) fn note_opaque_workloads(&mut self, selection: &KeySelection) {
        let is_workload = |step: &UndoStep| WORKLOADS.contains(&selection.registry.folder(&step.key));
        if self.steps.iter().any(|step| step.guard == 0 && step.facts.is_sealed && is_workload(step)) {
            let note = "StatefulSets and CronJobs that cannot be read return in one write: if one has an owner, the \
                        garbage collector may delete it again, unless you restart kube-controller-manager before the undo";
            self.notes.push(note.to_owned());
        }
    }

    /// True if an object gets its owners in a second write, and does not have them yet.
    pub fn has_late_owners(&self) -> bool {
        self.steps.iter().any(|step| step.late_owners.is_some())
    }

    /// Waits, and gives the written objects their owners. Returns the revision of the last write, or 0 without one.
    /// It may be repeated, and may follow a write that was cancelled: it looks at each object first.
    pub async fn add_owners(&mut self, client: &ApiClient) -> Result<i64, PastError> {
        if !self.has_late_owners() {
            return Ok(0);
        }
        let delays = self.steps.iter().take(self.written).filter_map(|step| Some(step.late_owners.as_ref()?.delay));
        let delay = delays.max().unwrap_or(DELAY);
        tokio::time::sleep(delay).await;

        let to = self.to;
        let mut newest = 0;
        let mut waiting: Vec<_> = self.steps.iter_mut().filter(|step| step.late_owners.is_some()).collect();
        for some in waiting.chunks_mut(READS_AT_ONCE) {
            let writes: Vec<_> = some.iter_mut().map(|step| add_to_one(client, step, to)).collect();
            for revision in join_all(writes).await {
                newest = newest.max(revision?);
            }
        }
        Ok(newest)
    }

    /// A command for each object that may be written and still lacks its owners.
    pub fn ownerless(&self, selection: &KeySelection) -> Vec<SuggestedRetry> {
        let waiting = self.steps.iter().take(self.written + self.in_doubt).filter(|step| step.late_owners.is_some());
        waiting.filter_map(|step| SuggestedRetry::rewrite(&selection.registry, step)).collect()
    }
}

async fn add_to_one(client: &ApiClient, step: &mut UndoStep, to: i64) -> Result<i64, PastError> {
    let revision = write_owners(client, step, to).await?;
    step.late_owners = None;
    Ok(revision)
}

async fn write_owners(client: &ApiClient, step: &UndoStep, to: i64) -> Result<i64, PastError> {
    let whole = step.value.as_ref().expect("only a put has owners");
    let key = escaped_line(&step.key);
    for _ in 0..ATTEMPTS_MAX {
        // The check names an object that was deleted or replaced meanwhile.
        let Some(living) = client.get(step.key.clone(), 0).await? else { return Ok(0) };
        let facts = ObjectFacts::of(&living.value);
        let is_adopted = step.facts.owner_uids().all(|owner| facts.owner_uids().any(|known| known == owner));
        if facts.uid != step.uid || is_adopted {
            return Ok(0);
        }

        let value = if step.late_owners.as_ref().is_some_and(|late| late.ownerless == living.value) {
            whole.clone()
        } else {
            with_owners_of(&living.value, whole)
                .ok_or_else(|| format!("{key} is stored in another encoding now"))?
                .into()
        };
        let value = signed(value, Some(&living.value));
        let reply = client.undo(guarded_put(step.key.clone(), living.mod_revision, value), to).await?;
        if reply.succeeded {
            return Ok(reply.header.unwrap_or_default().revision);
        }
    }
    Err(format!("{key} changes too often to get its ownerReferences").into())
}
