//! Watches the objects that an undo has written, and finds those that Kubernetes has deleted or changed again.
//!
//! The planning rules cannot know every controller, so only this check shows whether the undo has lasted.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use objects::{FieldChange, ReadableValue, ValueChanges, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use tokio::time::{Instant, sleep};

use super::key_action::KeyAction;
use super::own_revisions;
use super::values::ValueUse;
use crate::client::READS_AT_ONCE;
use crate::history::batch_entry::folder;
use crate::history::bookkeeping::{
    MANAGERS, REPLICAS, has_autoscaler, is_aggregated, is_bookkeeping, is_manual, is_taint, manual_taints,
};
use crate::history::facts::{ObjectFacts, has_status, items, text};
use crate::{ApiClient, ClientError, KeySelection, KubeRegistry, SuggestedRetry, UndoPlan, pb};

const WATCH_TIME: Duration = Duration::from_secs(5);
/// Replaces `WATCH_TIME` if a written object is unreadable. It may be a namespace that is terminating unnoticed, and
/// the namespace controller waits 5 seconds before it deletes the contents.
const OPAQUE_WATCH_TIME: Duration = Duration::from_secs(10);
/// Each newly found `Relapse` extends the polling to at least `QUIET_TIME` from then, because the controller that
/// caused it may still be working through its queue. The extensions stop after `WATCH_TIME_MAX`.
const QUIET_TIME: Duration = Duration::from_secs(3);
const WATCH_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What has become of a key since the undo wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RelapseKind {
    Deleted,
    Terminating,
    MadeAnew,
    Overwritten,
    /// An opaque value was written again. It cannot be read, so the write may have changed only its metadata.
    Rewritten,
}

/// A key that was deleted, recreated or changed again after the undo wrote it. It prints as one line.
#[derive(Debug)]
pub struct Relapse {
    key: Bytes,
    kind: RelapseKind,
    /// The store's revision when the polling ended. The suggested retry does not undo writes after this revision.
    until: i64,
}

impl Relapse {
    /// True if the object is deleted again, or terminating.
    fn is_deletion(&self) -> bool {
        matches!(self.kind, RelapseKind::Deleted | RelapseKind::Terminating)
    }

    /// Returns the advice on what the user must do before running the commands of `UndoPlan::retries`.
    pub fn remedy(relapses: &[Relapse]) -> &'static str {
        if relapses.iter().any(Relapse::is_deletion) {
            "restart kube-controller-manager, whose garbage collector remembers deleted owners, and pause any operator \
             of these objects"
        } else {
            "pause the controller or tool that writes these objects"
        }
    }
}

impl UndoPlan {
    /// Builds the commands that write the keys of `relapses` again, owners first. Repeating the original command would
    /// not work: it leaves out an object that was deleted while its owner exists. Also, a command without a time or
    /// revision reverses the key's last change, which may now be the undo itself.
    pub fn retries(&self, selection: &KeySelection, relapses: &[Relapse]) -> Vec<SuggestedRetry> {
        let relapses: HashMap<&Bytes, &Relapse> = relapses.iter().map(|relapse| (&relapse.key, relapse)).collect();
        let is_deleted = |key: &Bytes| relapses.get(key).is_some_and(|relapse| relapse.is_deletion());

        let mut returning = HashSet::new();
        let mut retries = Vec::new();
        for action in &self.actions {
            let Some(relapse) = relapses.get(&action.key) else { continue };
            if !relapse.is_deletion() {
                retries.extend(SuggestedRetry::reverse(selection, action, relapse.until));
                continue;
            }

            let returns_with_other = action.facts.owner_uids().any(|owner| returning.contains(owner))
                || selection.containers_of(&action.key).iter().any(is_deleted);
            if !returns_with_other {
                retries.extend(SuggestedRetry::revive(selection, action, relapse.until));
            }
            if !action.facts.is_opaque {
                returning.insert(action.uid.as_str());
            }
        }
        retries
    }
}

impl fmt::Display for Relapse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            RelapseKind::Deleted => "it was deleted again",
            RelapseKind::Terminating => "it is being deleted again",
            RelapseKind::MadeAnew => "it was made anew",
            RelapseKind::Overwritten => "it was overwritten",
            RelapseKind::Rewritten => "it was written again, and cannot be read; compare its data with kubectl",
        };
        write!(f, "{}: {what}", escaped_line(&self.key))
    }
}

/// Polls the objects that one undo has written, to find those that are deleted or changed again.
pub struct UndoCheck<'a> {
    plan: &'a UndoPlan,
    registry: &'a KubeRegistry,
    /// The Kubernetes objects that the undo wrote or deleted, in key order.
    objects: Vec<WatchedObject<'a>>,
}

struct WatchedObject<'a> {
    action: &'a KeyAction,
    /// The key's `mod_revision` when `relapse` was last computed, or else after the undo's write; 0 for a missing key.
    seen: i64,
    relapse: Option<RelapseKind>,
}

impl<'a> UndoCheck<'a> {
    /// Builds the check for the written actions of `plan`. Returns `None` if none of them is a Kubernetes object.
    pub fn of(plan: &'a UndoPlan, selection: &'a KeySelection) -> Option<UndoCheck<'a>> {
        let registry = &selection.registry;
        let is_object = |action: &&KeyAction| action.is_object(registry);
        let watched = |action: &'a KeyAction| WatchedObject {
            action,
            seen: if action.deletes() { 0 } else { action.written_at },
            relapse: None,
        };

        let mut objects: Vec<_> = plan.actions.iter().take(plan.written).filter(is_object).map(watched).collect();
        objects.sort_by_key(|object| &object.action.key);
        (!objects.is_empty()).then_some(UndoCheck { plan, registry, objects })
    }

    pub fn objects(&self) -> usize {
        self.objects.len()
    }

    /// Returns how long `watch` polls if no object is deleted or changed again.
    pub fn time(&self) -> Duration {
        if self.objects.iter().any(|object| object.action.facts.is_opaque) { OPAQUE_WATCH_TIME } else { WATCH_TIME }
    }

    /// Writes the objects that share a revision once more, each in a revision of its own, so that no controller misses
    /// one. Otherwise `watch` might find nothing only because a controller never saw an object. `progress` gets the
    /// number of rewritten objects, and their total.
    pub async fn rewrite(&self, client: &ApiClient, progress: impl FnMut(usize, usize)) -> Result<(), ClientError> {
        let actions: Vec<&KeyAction> = self.objects.iter().map(|object| object.action).collect();
        own_revisions::repeat_shared(client, self.registry, &actions, progress).await
    }

    /// Polls the objects until the watch time is over, and returns those whose undo did not last. Call `rewrite` first.
    pub async fn watch(mut self, client: &ApiClient) -> Result<Vec<Relapse>, ClientError> {
        let began = Instant::now();
        let mut end = began + self.time();
        let mut found = 0;
        loop {
            sleep(POLL_INTERVAL).await;
            let is_last = Instant::now() >= end;
            self.poll(client).await?;

            let count = self.objects.iter().filter(|object| object.relapse.is_some()).count();
            if count > found && began.elapsed() < WATCH_TIME_MAX {
                end = end.max(Instant::now() + QUIET_TIME);
            } else if is_last {
                break;
            }
            found = count;
        }

        let until = client.resolve(pb::ResolveRequest::default()).await?.now.unwrap_or_default().revision;
        let relapse =
            |object: &WatchedObject<'_>| Some(Relapse { key: object.action.key.clone(), kind: object.relapse?, until });
        Ok(self.objects.iter().filter_map(relapse).collect())
    }

    /// Updates each object's `relapse`. Lists the keys once for each folder (the key up to its last slash), and reads a
    /// value only if its `mod_revision` has changed.
    async fn poll(&mut self, client: &ApiClient) -> Result<(), ClientError> {
        let registry = self.registry;
        // List each folder separately: one range over several could include a namespace that the user may not read.
        let is_same_type =
            |one: &WatchedObject<'_>, next: &WatchedObject<'_>| folder(&one.action.key) == folder(&next.action.key);

        for objects in self.objects.chunk_by_mut(is_same_type) {
            let revisions = mod_revisions(client, objects).await?;
            let changed = objects.iter_mut().zip(revisions).filter(|(object, revision)| object.seen != *revision);
            for some in Vec::from_iter(changed).chunks_mut(READS_AT_ONCE) {
                let actions = Vec::from_iter(some.iter().map(|(object, _)| object.action));
                for ((object, _), action) in
                    some.iter_mut().zip(self.plan.loaded(client, &actions, ValueUse::Write).await?)
                {
                    let living = client.get(action.key.clone(), 0).await?;
                    object.seen = living.as_ref().map_or(0, |living| living.mod_revision);
                    object.relapse = relapse(&action, registry.folder(&action.key), living.as_ref());
                }
            }
        }
        Ok(())
    }
}

/// Reads the current `mod_revision` of each of the sorted `objects` with one listing. A missing key gets 0.
async fn mod_revisions(client: &ApiClient, objects: &[WatchedObject<'_>]) -> Result<Vec<i64>, ClientError> {
    let mut revisions = vec![0; objects.len()];
    let Some((first, last)) = objects.first().zip(objects.last()) else { return Ok(revisions) };
    let range_end = if objects.len() == 1 { Bytes::new() } else { [last.action.key.as_ref(), &[0]].concat().into() };

    let mut listing =
        client.living(pb::Keys { key: first.action.key.clone(), range_end, ..Default::default() }, 0).await?;
    while let Some(pb::Change { key, after, .. }) = listing.next().await? {
        let index = objects.binary_search_by(|object| object.action.key.cmp(&key)).ok();
        if let Some((revision, living)) = index.and_then(|nth| revisions.get_mut(nth)).zip(after) {
            *revision = living.mod_revision;
        }
    }
    Ok(revisions)
}

fn relapse(action: &KeyAction, folder: &str, living: Option<&KeyValue>) -> Option<RelapseKind> {
    let (written, living) = match (action.value(), living) {
        (None, None) => return None,
        (None, Some(_)) => return Some(RelapseKind::MadeAnew),
        (Some(_), None) => return Some(RelapseKind::Deleted),
        (Some(written), Some(living)) => (written, living),
    };
    if living.create_revision > action.written_at {
        return Some(RelapseKind::MadeAnew);
    }

    let value = ReadableValue::of(&living.value);
    if ObjectFacts::of_readable(folder, &living.value, &value).is_terminating {
        return Some(RelapseKind::Terminating);
    }

    // Controllers maintain status and metadata, and many other fields of a restored object. So a change is a relapse
    // only in these cases:
    // - The type has no status, like Secrets and ConfigMaps, and its data changed.
    // - The undo had reverted the field. An opaque value counts as one field with an empty path.
    // - A label or annotation again has the value that the undo replaced.
    let put_back = if action.revives.is_some() { Vec::new() } else { action.fields() };
    let written = ReadableValue::of(written);
    let changes = ValueChanges::between(Some(&written), &value);
    // It is no relapse if a controller that already managed a restored ConfigMap, such as an add-on, writes it again.
    let managers = written.object().map_or(&[][..], |object| items(object, MANAGERS));
    let was_its_own =
        |author: &String| !is_manual(author) && managers.iter().any(|entry| text(entry, "/manager") == author);
    if folder == "configmaps" && action.revives.is_some() && changes.authors.iter().any(was_its_own) {
        return None;
    }
    let has_same_taints = manual_taints(&written) == manual_taints(&value);
    let matters = |field: &FieldChange| {
        let undone = put_back.iter().find(|undone| undone.path == field.path);
        if ["metadata.labels.", "metadata.annotations."].iter().any(|start| field.path.starts_with(start)) {
            return !is_bookkeeping(field) && undone.is_some_and(|undone| undone.old == field.new);
        }
        let is_maintained = field.path.starts_with("metadata")
            || field.path.starts_with("status")
            || (is_taint(field) && has_same_taints)
            || (field.path == REPLICAS && has_autoscaler(&changes.authors))
            || is_aggregated(field, &value);
        !is_maintained && (!has_status(folder) || undone.is_some())
    };
    let kind = if action.facts.is_opaque { RelapseKind::Rewritten } else { RelapseKind::Overwritten };
    changes.fields.iter().any(matters).then_some(kind)
}
