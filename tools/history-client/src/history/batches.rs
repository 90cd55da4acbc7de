//! A batch: the changes that one command undoes, because there is evidence that one author made them.
//!
//! Two commands cost a user seconds, and one batch too wide costs a colleague's work. So in doubt a batch ends.
//! The changes of one revision in one cluster are a batch. It continues an earlier one only in these cases:
//!
//! - That batch deleted its namespace, definition or owner, and it is a deletion too.
//! - That batch is a run of Helm, and the release's record shows that it belongs to it.
//! - Both have the same [`BatchSource`], no key in common, and no pause between them. Plain keys must also be part
//!   of a [series](super::series).

use std::collections::{HashMap, HashSet};

use bytes::Bytes;

use super::batch_entry::{BatchEntry, WriteKind, folder, hash};
use super::helm_records::{HelmRun, release_of};
use crate::{KeySelection, KubeRegistry, RevisionSet, pb};

/// Times are up to a second early, so the longest pause within a batch lies between this and a second more.
pub(super) const PAUSE_MS: u64 = 2000;
/// A hook, a rollout or a finalizer may take this long.
pub(super) const LONG_PAUSE_MS: u64 = 900_000;
/// This many like creations or deletions are a program's work.
pub(super) const STEADY_WRITES: usize = 50;

/// The tool, action and place that all changes of a batch share.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum BatchSource {
    /// Creations and edits by a named tool, in a namespace or cluster-wide.
    Tool { tool: String, namespace: Option<String> },
    /// Deletions of the objects that one program managed, or none.
    Namespace { program: String, namespace: String },
    /// Anything else. `recurs` keeps a heartbeat apart from the edits beside it.
    Folder { program: String, folder: Bytes, kind: WriteKind, recurs: bool },
}

impl BatchSource {
    fn of(entry: &BatchEntry) -> BatchSource {
        let tool = entry.tool.clone();
        match (entry.kind, entry.namespace.clone()) {
            (WriteKind::Deletion, Some(namespace)) => BatchSource::Namespace { program: tool, namespace },
            (WriteKind::Creation | WriteKind::Edit, namespace) if !tool.is_empty() => {
                BatchSource::Tool { tool, namespace }
            }
            (kind, _) => {
                let folder = entry.key.slice_ref(folder(&entry.key));
                BatchSource::Folder { program: tool, folder, kind, recurs: entry.recurs }
            }
        }
    }

    /// The source of a revision with changes of both. Keys that share only the root are in no one place.
    fn with(self, other: &BatchSource) -> Option<BatchSource> {
        match (self, other) {
            (own, other) if own == *other => Some(own),
            (
                BatchSource::Folder { program, folder: own, kind, recurs },
                BatchSource::Folder { folder: theirs, kind: their_kind, .. },
            ) if kind == *their_kind => {
                let shared = own.iter().zip(theirs).take_while(|(one, other)| one == other).count();
                let folder = own.slice_ref(folder(own.split_at(shared).0));
                (folder.len() > 1).then_some(BatchSource::Folder { program, folder, kind, recurs })
            }
            _ => None,
        }
    }
}

#[derive(Debug)]
pub struct ChangeBatch {
    /// The first changes, in order; at least one.
    pub entries: Vec<BatchEntry>,
    pub count: usize,
    pub last: pb::Moment,
    /// `None` for plain keys.
    pub cluster: Option<KubeRegistry>,
    /// It has changes outside the selection, so its undo needs all objects.
    pub is_wider: bool,
    /// The earlier changes that it repeats, and that are not listed.
    pub folded: usize,
    /// Its beginning was not read, or is no longer kept.
    pub(super) is_cut: bool,
    pub(super) is_selected: bool,
    pub(super) has_deletion: bool,
    /// `None` if no change may continue it for being like it.
    pub(super) source: Option<BatchSource>,
    pub(super) helm: Option<HelmRun>,
    /// Hashes of its keys.
    pub(super) keys: HashSet<u64>,
    pub(super) shapes: HashMap<u64, WriteKind>,
    /// The batches that it stands for: itself and the folded ones.
    pub(super) repeats: usize,
    pub(super) writes: usize,
    /// Its revisions with the unlisted ones between them, and without.
    bridged: RevisionSet,
    exact: RevisionSet,
}

impl ChangeBatch {
    pub(super) fn new(entry: BatchEntry, selection: &KeySelection) -> ChangeBatch {
        let revisions = RevisionSet::span(entry.moment.revision, entry.moment.revision);
        ChangeBatch {
            count: 1,
            last: entry.moment,
            cluster: entry.cluster.clone(),
            is_wider: !selection.has(&entry.key),
            folded: 0,
            is_cut: false,
            is_selected: selection.has(&entry.key),
            has_deletion: entry.kind == WriteKind::Deletion,
            source: if entry.is_teardown { None } else { Some(BatchSource::of(&entry)) },
            helm: None,
            keys: HashSet::from([hash(&entry.key)]),
            shapes: HashMap::from([(entry.shape, entry.kind)]),
            repeats: 1,
            writes: 1,
            bridged: revisions.clone(),
            exact: revisions,
            entries: vec![entry],
        }
    }

    /// Adds the changes of one revision. `previous` is the listed revision before it.
    pub(super) fn absorb(&mut self, next: ChangeBatch, previous: i64, entries_max: usize) {
        assert!(self.cluster == next.cluster && self.last.revision <= next.last.revision);
        let revision = next.last.revision;
        if revision > self.last.revision {
            self.writes += 1;
            self.bridged.push(previous, revision);
            self.exact.push(revision - 1, revision);
        }

        self.source = self.source.take().zip(next.source).and_then(|(own, other)| own.with(&other));
        self.count += next.count;
        self.last = next.last;
        self.is_wider |= next.is_wider;
        self.is_selected |= next.is_selected;
        self.has_deletion |= next.has_deletion;
        self.keys.extend(next.keys);
        self.shapes.extend(next.shapes);
        self.entries.extend(next.entries.into_iter().take(entries_max.saturating_sub(self.entries.len())));
    }

    pub(super) fn first(&self) -> &BatchEntry {
        self.entries.first().expect("a batch has a change")
    }

    /// True if a moment follows within a pause. A revision that was imported from etcd has no time.
    pub(super) fn reaches(&self, moment: pb::Moment, pause_ms: u64) -> bool {
        self.last.time_ms > 0 && moment.time_ms <= self.last.time_ms + pause_ms
    }

    /// True if one run of kubectl may have made both batches.
    pub(super) fn may_share_run(&self, other: &ChangeBatch) -> bool {
        self.first().may_be_manual()
            && (self.tool(), self.has_deletion) == (other.tool(), other.has_deletion)
            && self.reaches(other.first().moment, PAUSE_MS)
            && other.reaches(self.first().moment, PAUSE_MS)
    }

    /// Escaped. Empty if it is unknown, and with any deletion.
    pub fn tool(&self) -> &str {
        let mut tools = self.entries.iter().map(|entry| entry.tool.as_str());
        if self.has_deletion { "" } else { tools.find(|tool| !tool.is_empty()).unwrap_or_default() }
    }

    /// For a run of Helm, its release as `NAMESPACE/NAME`. It is not escaped.
    pub fn release(&self) -> Option<&str> {
        self.helm.as_ref().map(|run| run.release.as_str())
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// True for the work of a program that writes all the time. It takes no room from other changes in a short list.
    pub fn is_steady(&self) -> bool {
        self.folded > 0 || (self.cluster.is_none() && !self.has_deletion && self.writes >= STEADY_WRITES)
    }

    /// The change that stands for the batch: the deletion of a namespace or a definition, or one that is not Helm's own.
    pub fn main_entry(&self) -> &BatchEntry {
        let rank = |entry: &&BatchEntry| (!entry.is_teardown, release_of(&entry.key).is_some());
        self.entries.iter().min_by_key(rank).expect("a batch has a change")
    }

    /// The revisions that undo it and no other change. `None` if it is cut: it is undone whole or not at all.
    pub fn revisions(&self) -> Option<&RevisionSet> {
        // Only the selection's changes were all read, so only there a range can pass over other revisions.
        let revisions = if self.is_wider { &self.exact } else { &self.bridged };
        if self.is_cut { None } else { Some(revisions) }
    }

    /// For plain keys: the folder that has all of them, unless that is the root.
    pub(crate) fn plain_folder(&self) -> Option<&[u8]> {
        match &self.source {
            Some(BatchSource::Folder { folder, .. }) if self.cluster.is_none() => Some(folder),
            _ => None,
        }
    }
}
