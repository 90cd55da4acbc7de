//! Groups listed changes into batches, each of which looks like one run of a tool.
//!
//! A batch ends at a pause, or when its tool writes one of its keys again. A run of Helm and the deletion of a namespace
//! may wait for minutes, so their batches outlast a pause. Batches only suggest revisions: the user sees the plan, and
//! no rule of an undo depends on them.

use std::collections::HashMap;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};

use super::bookkeeping::{MANAGERS, UNDO_MANAGER};
use super::facts::{ObjectFacts, items, text};
use super::helm_records;
use crate::client::detached;
use crate::{ChangeStory, RevisionSet, pb};

const PAUSE_MS: u64 = 10_000;
/// The longest pause between a tool's change and one that names no tool, such as the deletion of `apply --prune`.
const SHORT_PAUSE_MS: u64 = 2000;
/// The longest pause within a run of Helm or a namespace's deletion, and before a deleted object is made anew.
const LONG_PAUSE_MS: u64 = 900_000;
/// Older batches are dropped, and a batch remembers no further keys.
const BATCHES_MAX: usize = 200;
const KEYS_MAX: usize = 1000;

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
#[derive(Clone, Debug)]
pub struct BatchEntry {
    pub key: Bytes,
    pub moment: pb::Moment,
    pub(crate) kind: WriteKind,
    pub(crate) tool: String,
    /// For a deletion: the tools that managed the object, if they are known.
    pub(crate) managers: Vec<String>,
}

impl BatchEntry {
    pub fn of(story: &ChangeStory) -> BatchEntry {
        let pb::Change { key, before, after, moment, .. } = &story.change;
        let is_marked = story.changes.fields.iter().any(|field| field.path == "metadata.deletionTimestamp");
        let written = after.as_ref().map_or(&[][..], |version| &version.value);
        let kind = match story.verb {
            verb if is_marked || verb == "deleted" => WriteKind::Deletion,
            "created" => WriteKind::Creation,
            _ if helm_records::is_unfinished(key, written) => WriteKind::Progress,
            _ if ObjectFacts::of(written).is_opaque => WriteKind::OpaqueEdit,
            _ => WriteKind::Edit,
        };

        // Helm writes as both `Helm` and `helm`.
        let name = |manager: &str| escaped_line(manager.to_lowercase());
        let deleted = match (kind, before) {
            (WriteKind::Deletion, Some(last)) => Some(ReadableValue::of(&last.value)),
            _ => None,
        };
        let entries = deleted.iter().filter_map(ReadableValue::object).flat_map(|object| items(object, MANAGERS));
        BatchEntry {
            key: detached(key),
            moment: moment.unwrap_or_default(),
            kind,
            tool: name(&story.changes.authors.join(", ")),
            managers: entries.map(|entry| name(text(entry, "/manager"))).collect(),
        }
    }

    /// `/NAME/`, if it deletes a namespace.
    fn deleted_namespace(&self) -> Option<String> {
        let (_, name) = str::from_utf8(&self.key).ok()?.rsplit_once("/namespaces/")?;
        (self.kind == WriteKind::Deletion && !name.contains('/')).then(|| format!("/{name}/"))
    }
}

#[derive(Debug)]
pub struct ChangeBatch {
    /// Escaped; empty if no change names one.
    pub tool: String,
    pub revisions: RevisionSet,
    pub count: u64,
    pub last: pb::Moment,
    first: WriteKind,
    /// The last write of each key.
    writes: HashMap<Bytes, WriteKind>,
    /// The record of a Helm release that is under way.
    pending: Option<Bytes>,
    deleted_namespaces: Vec<String>,
}

/// In the order of their last changes.
#[derive(Debug, Default)]
pub struct ChangeBatches(pub Vec<ChangeBatch>);

impl ChangeBatches {
    /// Takes the changes in the order of their revisions.
    pub fn add(&mut self, entry: BatchEntry) {
        let revision = entry.moment.revision;
        let previous = self.0.last().map_or(0, |batch| batch.last.revision);
        let index = if revision == previous { self.0.len().checked_sub(1) } else { self.index_of(&entry) };

        let mut batch = match index {
            Some(nth) => {
                let mut batch = self.0.remove(nth);
                batch.revisions.push(previous, revision);
                batch.follow_helm(&entry);
                batch
            }
            None => ChangeBatch::beginning_with(&entry),
        };

        if batch.writes.len() < KEYS_MAX {
            batch.deleted_namespaces.extend(entry.deleted_namespace());
            batch.writes.insert(entry.key, entry.kind);
        }
        if batch.tool.is_empty() {
            batch.tool = entry.tool;
        }
        batch.count += 1;
        batch.last = entry.moment;

        if self.0.len() == BATCHES_MAX {
            self.0.remove(0);
        }
        self.0.push(batch);
    }

    fn index_of(&self, entry: &BatchEntry) -> Option<usize> {
        let mut recent = self.0.iter().enumerate().rev().take_while(|(_, batch)| batch.is_within(LONG_PAUSE_MS, entry));
        let is_running = |batch: &ChangeBatch| batch.pending.is_some() && batch.tool == entry.tool;
        if helm_records::release_of(&entry.key).is_none()
            && let Some((nth, _)) = recent.clone().find(|(_, batch)| is_running(batch))
        {
            return Some(nth);
        }

        // The batches before the key's creation concern an earlier life.
        let related = recent.clone().find(|(_, batch)| {
            batch.is_completed_by(entry) || batch.writes.get(&entry.key) == Some(&WriteKind::Creation)
        });
        if let Some((nth, _)) = related.filter(|(_, batch)| batch.is_completed_by(entry)) {
            return Some(nth);
        }
        if begins_run_of_helm(entry) {
            return None;
        }

        let (nth, batch) = recent.find(|(_, batch)| batch.may_have_made(entry))?;
        let is_first_write = match batch.writes.get(&entry.key) {
            None | Some(WriteKind::Deletion) => true,
            Some(earlier) => (*earlier, entry.kind) == (WriteKind::OpaqueEdit, WriteKind::Deletion),
        };
        ((batch.is_within(PAUSE_MS, entry) && is_first_write) || batch.pending.is_some()).then_some(nth)
    }
}

fn begins_run_of_helm(entry: &BatchEntry) -> bool {
    matches!(entry.kind, WriteKind::Creation | WriteKind::Progress)
        && entry.tool != UNDO_MANAGER
        && helm_records::release_of(&entry.key).is_some()
}

impl ChangeBatch {
    fn beginning_with(entry: &BatchEntry) -> ChangeBatch {
        let pending = begins_run_of_helm(entry).then(|| entry.key.clone());
        ChangeBatch {
            // An encrypted record names no tool.
            tool: if pending.is_some() && entry.tool.is_empty() { "helm".to_owned() } else { String::new() },
            revisions: RevisionSet::span(entry.moment.revision, entry.moment.revision),
            count: 0,
            last: entry.moment,
            first: entry.kind,
            writes: HashMap::new(),
            pending,
            deleted_namespaces: Vec::new(),
        }
    }

    fn is_within(&self, pause_ms: u64, entry: &BatchEntry) -> bool {
        entry.moment.time_ms <= self.last.time_ms + pause_ms
    }

    /// Ends a run of Helm at the last write of its record. Helm also writes that record before each hook.
    fn follow_helm(&mut self, entry: &BatchEntry) {
        let Some((_, number)) = helm_records::release_of(&entry.key) else { return };
        let has_superseded =
            || self.writes.keys().any(|key| *key != entry.key && helm_records::release_of(key).is_some());
        let goes_on = match entry.kind {
            WriteKind::Progress => true,
            WriteKind::OpaqueEdit => number > 1 && !has_superseded(),
            _ => false,
        };
        self.pending.take_if(|record| *record == entry.key && !goes_on);
    }

    /// True if a change belongs to this batch, whatever other tools have done meanwhile.
    fn is_completed_by(&self, entry: &BatchEntry) -> bool {
        let release = helm_records::release_of(&entry.key).map(|(release, _)| release);
        let is_of_release =
            |key: &Bytes| release.is_some() && helm_records::release_of(key).map(|(other, _)| other) == release;
        let may_delete_records = self.pending.is_some() || self.first != WriteKind::Creation;
        let is_inside = |namespace: &String| String::from_utf8_lossy(&entry.key).contains(namespace);

        match entry.kind {
            _ if entry.tool == UNDO_MANAGER => false,
            // A deletion and the next creation replace an object.
            WriteKind::Creation => {
                release.is_none()
                    && self.tool.is_empty()
                    && self.deleted_namespaces.is_empty()
                    && self.writes.get(&entry.key) == Some(&WriteKind::Deletion)
            }
            // `helm uninstall` labels one record first, and deletes all records last.
            WriteKind::Deletion => {
                self.deleted_namespaces.iter().any(is_inside)
                    || (may_delete_records && self.writes.keys().any(is_of_release))
            }
            _ => self.pending.as_ref().is_some_and(is_of_release),
        }
    }

    /// True if the batch's tool may have made a change.
    fn may_have_made(&self, entry: &BatchEntry) -> bool {
        let follows_at_once = self.is_within(SHORT_PAUSE_MS, entry);
        match (self.tool.as_str(), entry.tool.as_str()) {
            (own, other) if own == other => true,
            // An object without fields, such as a bare ServiceAccount, names no tool.
            ("", _) => follows_at_once && self.writes.values().all(|kind| *kind == WriteKind::Creation),
            (own, "") => {
                let was_its_object = entry.managers.is_empty() || entry.managers.iter().any(|manager| manager == own);
                was_its_object && (self.pending.is_some() || (follows_at_once && entry.deleted_namespace().is_none()))
            }
            _ => false,
        }
    }
}
