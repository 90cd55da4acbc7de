//! Groups listed changes into batches, each of which looks like one run of a tool.
//!
//! A batch ends at a pause, or when its tool writes one of its keys again. A run of Helm and the deletion of a namespace
//! may wait for minutes, so their batches outlast a pause. A batch stays within one namespace, and takes the cluster-wide
//! objects that its tool writes at the same time. Batches only suggest revisions: the user sees the plan, and no rule of
//! an undo depends on them.
//!
//! - An object of a Helm release counts for the release's namespace.
//! - A cluster-wide object joins its tool's batch within 2 seconds. `history -n` looks for such objects within 2,000
//!   revisions of each batch.
//! - An encrypted edit names no tool. It joins the batch of a tool that writes within 2 seconds, before or after it.
//! - A deletion names no tool. It joins a tool's batch within 2 seconds, if that tool managed the object. Deletions share a
//!   batch whichever tools managed their objects, except that those of a folded add-on stay apart.
//! - A pause of 15 minutes ends every batch, and a namespace that is made again ends those of its earlier life.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};

use super::bookkeeping::{MANAGERS, UNDO_MANAGER, is_manual};
use super::facts::{ObjectFacts, items, text};
use super::helm_records::{is_unfinished, release_of};
use crate::client::detached;
use crate::{ChangeStory, KeySelection, pb};

const PAUSE_MS: u64 = 10_000;
/// The longest pause before a change that may be another tool's: it names none, as the deletion of `apply --prune`, or it
/// is cluster-wide.
const SHORT_PAUSE_MS: u64 = 2000;
/// The longest pause within a run of Helm or a namespace's deletion, and before a deleted object is made anew.
const LONG_PAUSE_MS: u64 = 900_000;
/// Older batches take no further change.
const OPEN_BATCHES_MAX: usize = 200;
const RELEASE_NAMESPACE: &str = "/metadata/annotations/meta.helm.sh~1release-namespace";

/// What a change does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Creation,
    Edit,
    /// It cannot be read, and may have begun a deletion.
    OpaqueEdit,
    /// Helm writes into a release's record that it is still at work.
    Progress,
    Deletion,
}

/// What a batch needs of one change.
#[derive(Debug)]
pub struct BatchEntry {
    pub key: Bytes,
    pub moment: pb::Moment,
    /// The change as its listing prints it.
    pub text: String,
    pub(super) kind: WriteKind,
    pub(super) tool: String,
    /// For a deletion: the tools that managed the object, if they are known.
    pub(super) managers: Vec<String>,
    /// That of its Helm release, or else its own.
    pub(super) namespace: Option<String>,
    /// The keys of its namespace and definition.
    containers: Vec<Bytes>,
    /// It deletes a namespace or a definition.
    is_teardown: bool,
    /// False for plain keys, and for changes that matter however often they are made.
    pub(super) may_be_chatter: bool,
}

impl BatchEntry {
    pub fn of(story: &ChangeStory, selection: &KeySelection) -> BatchEntry {
        let pb::Change { key, before, after, moment, .. } = &story.change;
        let is_marked = story.changes.fields.iter().any(|field| field.path == "metadata.deletionTimestamp");
        let written = after.as_ref().map_or(&[][..], |version| &version.value);
        let kind = match story.verb {
            verb if is_marked || verb == "deleted" => WriteKind::Deletion,
            "created" => WriteKind::Creation,
            _ if is_unfinished(key, written) => WriteKind::Progress,
            _ if ObjectFacts::of(written).is_opaque => WriteKind::OpaqueEdit,
            _ => WriteKind::Edit,
        };

        let deleted = match (kind, before) {
            (WriteKind::Deletion, Some(last)) => Some(ReadableValue::of(&last.value)),
            _ => None,
        };
        let object = deleted.as_ref().or(story.value.as_ref()).and_then(ReadableValue::object);
        let entries = deleted.iter().filter_map(ReadableValue::object).flat_map(|object| items(object, MANAGERS));
        // Helm writes as both `Helm` and `helm`.
        let name = |manager: &str| escaped_line(manager.to_lowercase());
        let tool = name(&story.changes.authors.join(", "));

        let parts = selection.registry.parse(key);
        let of_release = object.and_then(|object| object.pointer(RELEASE_NAMESPACE)?.as_str());
        let is_rollout = story.changes.fields.iter().any(|field| field.path.starts_with("spec.template."));
        let is_teardown = kind == WriteKind::Deletion && selection.is_container(key);
        let matters =
            is_rollout || is_teardown || release_of(key).is_some() || (tool.is_empty() && kind == WriteKind::Edit);
        BatchEntry {
            key: detached(key),
            moment: moment.unwrap_or_default(),
            text: String::new(),
            kind,
            tool,
            managers: entries.map(|entry| name(text(entry, "/manager"))).collect(),
            namespace: of_release.or_else(|| parts?.own_namespace()).map(str::to_owned),
            containers: selection.containers_of(key),
            is_teardown,
            may_be_chatter: parts.is_some() && !matters,
        }
    }

    /// Identifies the change, and sorts changes by revision.
    pub fn order(&self) -> (i64, &Bytes) {
        (self.moment.revision, &self.key)
    }

    /// True for the deletion of an object that one of these tools managed, and no person.
    fn is_of_add_on(&self, add_ons: &HashSet<&str>) -> bool {
        let mut managers = self.managers.iter();
        managers.clone().any(|manager| add_ons.contains(manager.as_str()))
            && !managers.any(|manager| is_manual(manager))
    }

    /// An object counts as deleted from the mark of its deletion on.
    pub fn verb(&self) -> &'static str {
        match self.kind {
            WriteKind::Creation => "created",
            WriteKind::Deletion => "deleted",
            WriteKind::Edit | WriteKind::OpaqueEdit | WriteKind::Progress => "changed",
        }
    }
}

#[derive(Debug, Default)]
pub struct ChangeBatch<'a> {
    /// Escaped; empty if no change names one.
    pub tool: &'a str,
    /// In order; at least one.
    pub entries: Vec<&'a BatchEntry>,
    pub last: pb::Moment,
    /// The last write of each key.
    writes: HashMap<&'a Bytes, WriteKind>,
    /// It begins with the deletion of an add-on's object.
    is_of_add_on: bool,
    /// The record of a Helm release that is under way.
    pending: Option<&'a Bytes>,
    pub(super) namespace: Option<&'a str>,
    has_cluster_wide: bool,
    /// The namespaces and definitions that it deletes.
    teardowns: Vec<&'a Bytes>,
}

/// Takes changes in order, and returns the batches in the order of their last changes. `add_ons` are the tools
/// that write all the time.
pub(super) fn group<'a>(
    entries: impl Iterator<Item = &'a BatchEntry>,
    add_ons: &HashSet<&str>,
) -> Vec<ChangeBatch<'a>> {
    let mut batches = Vec::new();
    let mut lives = ContainerLives::default();
    for entry in entries {
        let life_began = lives.begin_of(entry);
        lives.add(entry);
        let is_of_add_on = entry.is_of_add_on(add_ons);
        let mut batch = match index_of(&batches, entry, life_began, is_of_add_on) {
            Some(nth) => {
                let mut batch = batches.remove(nth);
                batch.follow_helm(entry);
                batch
            }
            // An encrypted record names no tool.
            None if begins_run_of_helm(entry) => {
                let tool = if entry.tool.is_empty() { "helm" } else { "" };
                ChangeBatch { tool, pending: Some(&entry.key), ..ChangeBatch::default() }
            }
            None => ChangeBatch { is_of_add_on, ..ChangeBatch::default() },
        };
        batch.add(entry);
        batches.push(batch);
    }
    batches
}

/// The deleted namespaces and definitions, each with the revision at which it was last made again, or 0.
#[derive(Default)]
struct ContainerLives<'a>(HashMap<&'a Bytes, i64>);

impl<'a> ContainerLives<'a> {
    fn add(&mut self, entry: &'a BatchEntry) {
        if entry.is_teardown {
            self.0.entry(&entry.key).or_default();
        } else if entry.kind == WriteKind::Creation
            && let Some(began) = self.0.get_mut(&entry.key)
        {
            *began = entry.moment.revision;
        }
    }

    /// The batches that ended before this revision concern an earlier life.
    fn begin_of(&self, entry: &BatchEntry) -> i64 {
        entry.containers.iter().chain([&entry.key]).filter_map(|key| self.0.get(key)).copied().max().unwrap_or(0)
    }
}

fn index_of(batches: &[ChangeBatch<'_>], entry: &BatchEntry, life_began: i64, is_of_add_on: bool) -> Option<usize> {
    if batches.last()?.last.revision == entry.moment.revision {
        return Some(batches.len() - 1);
    }
    let open = batches.iter().enumerate().rev().take(OPEN_BATCHES_MAX);
    let recent =
        open.take_while(|(_, batch)| batch.is_within(LONG_PAUSE_MS, entry) && batch.last.revision >= life_began);
    let in_reach = recent.clone().filter(|(_, batch)| batch.reaches(entry));
    if release_of(&entry.key).is_none()
        && let Some((nth, _)) = in_reach.clone().find(|(_, batch)| batch.pending.is_some() && batch.tool == entry.tool)
    {
        return Some(nth);
    }

    // The batches before the key's creation concern an earlier life.
    let related = recent
        .clone()
        .find(|(_, batch)| batch.is_completed_by(entry) || batch.writes.get(&entry.key) == Some(&WriteKind::Creation));
    if let Some((nth, _)) = related.filter(|(_, batch)| batch.is_completed_by(entry)) {
        return Some(nth);
    }
    if begins_run_of_helm(entry) {
        return None;
    }

    // The cluster-wide objects of a run in several namespaces stay together.
    let mut candidates = in_reach.filter(|(_, batch)| batch.may_have_made(entry, is_of_add_on));
    let with_others = if entry.namespace.is_none() {
        candidates.clone().find(|(_, batch)| batch.has_cluster_wide && batch.is_within(SHORT_PAUSE_MS, entry))
    } else {
        None
    };
    let (nth, batch) = with_others.or_else(|| candidates.next())?;
    let is_first_write = match batch.writes.get(&entry.key) {
        None | Some(WriteKind::Deletion) => true,
        Some(earlier) => (*earlier, entry.kind) == (WriteKind::OpaqueEdit, WriteKind::Deletion),
    };
    ((batch.is_within(PAUSE_MS, entry) && is_first_write) || batch.pending.is_some()).then_some(nth)
}

fn begins_run_of_helm(entry: &BatchEntry) -> bool {
    matches!(entry.kind, WriteKind::Creation | WriteKind::Progress)
        && entry.tool != UNDO_MANAGER
        && release_of(&entry.key).is_some()
}

impl<'a> ChangeBatch<'a> {
    fn add(&mut self, entry: &'a BatchEntry) {
        if entry.is_teardown {
            self.teardowns.push(&entry.key);
        }
        if self.tool.is_empty() {
            self.tool = &entry.tool;
        }
        self.namespace = self.namespace.or(entry.namespace.as_deref());
        self.has_cluster_wide |= entry.namespace.is_none();
        self.writes.insert(&entry.key, entry.kind);
        self.entries.push(entry);
        self.last = entry.moment;
    }

    /// The change that stands for the batch: the deletion of a namespace or a definition, or one that is not Helm's own.
    pub fn main_entry(&self) -> &'a BatchEntry {
        let rank = |entry: &&BatchEntry| (!entry.is_teardown, release_of(&entry.key).is_some());
        self.entries.iter().copied().min_by_key(rank).expect("a batch has a change")
    }

    /// True if one run of kubectl or Helm may have made both batches.
    pub(super) fn may_share_run(&self, other: &ChangeBatch<'_>) -> bool {
        let reaches = |one: &ChangeBatch<'_>, next: &ChangeBatch<'_>| {
            next.entries.first().is_some_and(|first| one.is_within(SHORT_PAUSE_MS, first))
        };
        let has_same_author = self.tool == other.tool && self.is_of_add_on == other.is_of_add_on;
        has_same_author && self.may_be_manual() && reaches(self, other) && reaches(other, self)
    }

    fn is_within(&self, pause_ms: u64, entry: &BatchEntry) -> bool {
        entry.moment.time_ms <= self.last.time_ms + pause_ms
    }

    /// False for another namespace's change, and for a cluster-wide one that does not follow at once.
    fn reaches(&self, entry: &BatchEntry) -> bool {
        match (self.namespace, entry.namespace.as_deref()) {
            (own, other) if own == other || entry.tool == UNDO_MANAGER => true,
            (Some(_), Some(_)) => false,
            _ => self.pending.is_some() || self.is_within(SHORT_PAUSE_MS, entry),
        }
    }

    /// Ends a run of Helm at the last write of its record. Helm also writes that record before each hook.
    fn follow_helm(&mut self, entry: &BatchEntry) {
        let Some((_, number)) = release_of(&entry.key) else { return };
        let has_superseded = || self.writes.keys().any(|key| **key != entry.key && release_of(key).is_some());
        let goes_on = match entry.kind {
            WriteKind::Progress => true,
            WriteKind::OpaqueEdit => number > 1 && !has_superseded(),
            _ => false,
        };
        self.pending.take_if(|record| **record == entry.key && !goes_on);
    }

    /// True if a change belongs to this batch, whatever other tools have done meanwhile.
    fn is_completed_by(&self, entry: &BatchEntry) -> bool {
        let release = release_of(&entry.key).map(|(release, _)| release);
        let is_of_release = |key: &&Bytes| release_of(key).map(|(other, _)| other) == release;
        let began_with_creation = self.entries.first().is_some_and(|first| first.kind == WriteKind::Creation);
        let may_delete_records = release.is_some() && (self.pending.is_some() || !began_with_creation);

        match entry.kind {
            _ if entry.tool == UNDO_MANAGER => false,
            // A deletion and the next creation replace an object.
            WriteKind::Creation => {
                release.is_none()
                    && self.tool.is_empty()
                    && self.teardowns.is_empty()
                    && self.writes.get(&entry.key) == Some(&WriteKind::Deletion)
            }
            // `helm uninstall` labels one record first, and deletes all records last.
            WriteKind::Deletion => {
                entry.containers.iter().any(|key| self.teardowns.contains(&key))
                    || (may_delete_records && self.writes.keys().any(is_of_release))
            }
            _ => release.is_some() && self.pending.as_ref().is_some_and(is_of_release),
        }
    }

    /// True if the batch's tool may have made a change.
    fn may_have_made(&self, entry: &BatchEntry, is_of_add_on: bool) -> bool {
        let follows_at_once = self.is_within(SHORT_PAUSE_MS, entry);
        let has_only = |kinds: &[WriteKind]| self.writes.values().all(|kind| kinds.contains(kind));
        match (self.tool, entry.tool.as_str()) {
            // An add-on deletes objects of its own beside a person's deletion.
            ("", "") if self.is_of_add_on != is_of_add_on => false,
            ("", "") if entry.is_teardown => has_only(&[WriteKind::Deletion, WriteKind::OpaqueEdit]),
            // An encrypted Secret may open the next tool's run.
            ("", "") => follows_at_once || entry.kind != WriteKind::OpaqueEdit || !has_only(&[WriteKind::Deletion]),
            (own, other) if own == other => true,
            // An encrypted object names no tool, nor does one without fields, such as a bare ServiceAccount.
            ("", _) => follows_at_once && has_only(&[WriteKind::Creation, WriteKind::OpaqueEdit]),
            (own, "") => {
                let was_its_object = entry.managers.is_empty() || entry.managers.iter().any(|manager| manager == own);
                was_its_object && (self.pending.is_some() || (follows_at_once && !entry.is_teardown))
            }
            _ => false,
        }
    }
}
