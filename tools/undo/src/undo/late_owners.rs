//! Restores an object that has both an owner and dependents in two writes: first without its `ownerReferences`.
//!
//! The garbage collector remembers the uids of deleted owners, and an undo restores objects with their old uids. Say a
//! custom resource owns a Deployment, which owns a ReplicaSet. If the collector's watches deliver the ReplicaSet first,
//! the collector fetches the Deployment, remembers the custom resource as deleted, and deletes the Deployment. No order
//! within a transaction prevents that, because each type has its own watch. Once the Deployment's own watch event has
//! arrived, the collector no longer makes that check, so the `ownerReferences` can be added.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use objects::keys::DEFINITIONS;
use objects::{escaped_line, with_owners_of, without_owners};

use super::key_action::KeyAction;
use super::managers::signed;
use super::values;
use super::writing::guarded_put;
use crate::client::READS_AT_ONCE;
use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ClientError, KeySelection, SuggestedRetry, UndoPlan, UndoScope};

/// The time that the garbage collector gets to see the restored objects.
const DELAY: Duration = Duration::from_secs(2);
/// The delay for an object whose CustomResourceDefinition is restored too. It is longer because the garbage collector
/// looks for new types only every 30 seconds.
const NEW_TYPE_DELAY: Duration = Duration::from_secs(35);
/// The most attempts to add an object's `ownerReferences`. An attempt fails its compare if a controller writes the
/// object's status between the read and the put.
const ATTEMPTS_MAX: usize = 20;

/// The state of an action that adds the object's `ownerReferences` in a second write.
#[derive(Clone, Debug)]
pub(super) struct LateOwners {
    /// The value of the first write: the object without its `ownerReferences`.
    pub(super) ownerless: Bytes,
    pub(super) delay: Duration,
}

/// Sets `late_owners` in each action that recreates an object with both owners and dependents. The object's owner need
/// not be in the plan: a living owner counts too, because an earlier undo may have restored it.
pub(super) async fn mark(client: &ApiClient, scope: &UndoScope, actions: &mut [KeyAction]) -> Result<(), ClientError> {
    let selection = &scope.selection;
    let written = || actions.iter().filter(|action| !action.deletes());
    let owners: HashSet<String> = written().flat_map(|action| action.facts.owner_uids()).map(str::to_owned).collect();
    let is_definition =
        |action: &&KeyAction| action.guard == 0 && selection.registry.folder(&action.key) == DEFINITIONS;
    let definitions: HashSet<Bytes> = written().filter(is_definition).map(|action| action.key.clone()).collect();
    // The owner references of an opaque (unreadable) object are unknown, and an encrypted Secret often belongs to a
    // custom resource. So if the plan restores an opaque object, every custom resource counts as having dependents.
    let has_opaque = written().any(|action| action.guard == 0 && action.facts.is_opaque);
    let is_custom =
        |action: &KeyAction| selection.registry.parse(&action.key).is_some_and(|key| key.definition().is_some());

    for action in actions {
        let has_dependents = owners.contains(&action.uid) || (has_opaque && is_custom(action));
        if action.guard != 0 || action.facts.owners.is_empty() || !has_dependents {
            continue;
        }

        values::load(client, scope, vec![&mut *action], values::ValueUse::Write).await?;
        let is_of_new_type = selection.containers_of(&action.key).iter().any(|key| definitions.contains(key));
        let delay = if is_of_new_type { NEW_TYPE_DELAY } else { DELAY };
        let ownerless = action.value().and_then(|value| without_owners(value));
        action.late_owners = ownerless.map(|value| Box::new(LateOwners { ownerless: value.into(), delay }));
    }
    Ok(())
}

impl UndoPlan {
    /// True if some action still needs the second write that adds its object's `ownerReferences`.
    pub fn has_late_owners(&self) -> bool {
        self.actions.iter().any(|action| action.late_owners.is_some())
    }

    /// Waits for the garbage collector to see the written objects, and then adds their `ownerReferences`. Returns the
    /// revision of the last write, or 0 if nothing was written. Each object is read first, so the call is safe to
    /// repeat, and to make after a cancelled write.
    pub async fn add_owners(&mut self, client: &ApiClient) -> Result<i64, ClientError> {
        if !self.has_late_owners() {
            return Ok(0);
        }
        let delays =
            self.actions.iter().take(self.written).filter_map(|action| Some(action.late_owners.as_ref()?.delay));
        let delay = delays.max().unwrap_or(DELAY);
        tokio::time::sleep(delay).await;

        let to = self.to;
        let mut newest = 0;
        let mut waiting: Vec<_> = self.actions.iter_mut().filter(|action| action.late_owners.is_some()).collect();
        for some in waiting.chunks_mut(READS_AT_ONCE) {
            let writes: Vec<_> = some.iter_mut().map(|action| add_to_one(client, action, to)).collect();
            for revision in join_all(writes).await {
                newest = newest.max(revision?);
            }
        }
        Ok(newest)
    }

    /// Returns a command that repeats the undo, for each object that may have been written without `ownerReferences`.
    pub fn ownerless(&self, selection: &KeySelection) -> Vec<SuggestedRetry> {
        let waiting =
            self.actions.iter().take(self.written + self.in_doubt).filter(|action| action.late_owners.is_some());
        waiting.filter_map(|action| SuggestedRetry::rewrite(selection, action, action.written_at)).collect()
    }
}

async fn add_to_one(client: &ApiClient, action: &mut KeyAction, to: i64) -> Result<i64, ClientError> {
    let revision = write_owners(client, action, to).await?;
    action.late_owners = None;
    Ok(revision)
}

async fn write_owners(client: &ApiClient, action: &KeyAction, to: i64) -> Result<i64, ClientError> {
    let whole = action.value().expect("only a put has owners");
    let key = escaped_line(&action.key);
    for _ in 0..ATTEMPTS_MAX {
        // Skip an object that was deleted or replaced meanwhile. The verification after the undo reports it.
        let Some(living) = client.get(action.key.clone(), 0).await? else { return Ok(0) };
        let facts = ObjectFacts::of(&living.value);
        let is_adopted = action.facts.owner_uids().all(|owner| facts.owner_uids().any(|known| known == owner));
        if facts.uid != action.uid || is_adopted {
            return Ok(0);
        }

        let value = if action.late_owners.as_ref().is_some_and(|late| late.ownerless == living.value) {
            whole.clone()
        } else {
            with_owners_of(&living.value, whole)
                .ok_or_else(|| format!("{key} is stored in another encoding now"))?
                .into()
        };
        let value = signed(value, Some(&living.value));
        let reply = client.undo(guarded_put(action.key.clone(), living.mod_revision, value), to).await?;
        if reply.succeeded {
            return Ok(reply.header.unwrap_or_default().revision);
        }
    }
    Err(format!("{key} changes too often to get its ownerReferences").into())
}
