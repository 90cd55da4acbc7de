//! Watches the objects that an undo has written, and finds those that Kubernetes has deleted or changed again.
//!
//! No rule of a plan knows every controller, so this check has the last word.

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
/// An opaque object may be terminating, and the controller of namespaces waits 5 seconds before it acts.
const OPAQUE_WATCH_TIME: Duration = Duration::from_secs(10);
/// A controller that has begun works through its queue. Each finding extends the watch to this time, up to the limit.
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
    /// An opaque value, of which only the metadata may have changed.
    Rewritten,
}

/// A key whose undo did not last. It prints as one line.
#[derive(Debug)]
pub struct Relapse {
    key: Bytes,
    kind: RelapseKind,
    /// The store's revision at the end of the watch. A retry takes back no later write.
    until: i64,
}

impl Relapse {
    /// True if the object is deleted again, or terminating.
    fn is_deletion(&self) -> bool {
        matches!(self.kind, RelapseKind::Deleted | RelapseKind::Terminating)
    }

    /// What has to happen before the retries.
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
    /// The commands that write these keys again, owners first. Repeating the undo itself would not do: it leaves out what
    /// was deleted under a living owner, and without a moment it would undo itself.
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

/// The watch of one undo.
pub struct UndoCheck<'a> {
    plan: &'a UndoPlan,
    registry: &'a KubeRegistry,
    /// In key order.
    objects: Vec<WatchedObject<'a>>,
}

struct WatchedObject<'a> {
    action: &'a KeyAction,
    /// The `mod_revision` that `relapse` is about; 0 if the key was missing.
    seen: i64,
    relapse: Option<RelapseKind>,
}

impl<'a> UndoCheck<'a> {
    /// `None` if the plan has written no object of Kubernetes.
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

    /// The time that the watch takes if it finds nothing.
    pub fn time(&self) -> Duration {
        if self.objects.iter().any(|object| object.action.facts.is_opaque) { OPAQUE_WATCH_TIME } else { WATCH_TIME }
    }

    /// Makes sure that the controllers have seen every object: otherwise their silence would prove nothing.
    /// `progress` gets the number of rewritten objects, and their total.
    pub async fn rewrite(&self, client: &ApiClient, progress: impl FnMut(usize, usize)) -> Result<(), ClientError> {
        let actions: Vec<&KeyAction> = self.objects.iter().map(|object| object.action).collect();
        own_revisions::repeat_shared(client, self.registry, &actions, progress).await
    }

    /// Follows `rewrite`. Returns the objects whose undo did not last.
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

    /// Lists the keys of each folder, and reads only the values that have changed.
    async fn poll(&mut self, client: &ApiClient) -> Result<(), ClientError> {
        let registry = self.registry;
        // The user may lack the right to the namespaces between two others.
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

/// 0 for a missing key.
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

    // Controllers maintain status and metadata, and many a field of a restored object. They should leave the data of
    // Secrets and ConfigMaps alone, and the fields that the undo has put back. The one field of an opaque value has no path.
    // A label or annotation counts if it has the undone value again.
    let put_back = if action.revives.is_some() { Vec::new() } else { action.fields() };
    let written = ReadableValue::of(written);
    let changes = ValueChanges::between(Some(&written), &value);
    // An add-on goes on writing its restored ConfigMap.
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
