//! A batch: the changes that one command undoes, because there is evidence that one author made them.

use std::collections::HashSet;

use bytes::Bytes;

use super::batch_entry::{BatchEntry, WriteKind, folder, hash};
use super::helm_records::{HelmStage, release_of};
use crate::{KeySelection, KubeRegistry, RevisionSet, pb};

/// Times are up to a second early, so a pause of a second never splits a batch, and one of three always does.
pub(crate) const PAUSE_MS: u64 = 2000;
/// This many like creations or deletions are a program's work.
pub(super) const STEADY_WRITES: usize = 50;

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
    /// What all its changes share. Keys in several folders have the one above those as their place.
    pub(super) author: Option<u64>,
    pub(crate) place: Bytes,
    pub(super) helm: Option<HelmStage>,
    pub(super) keys: HashSet<u64>,
    pub(super) writes: usize,
    /// Its revisions with the unlisted ones between them, and without.
    bridged: RevisionSet,
    exact: RevisionSet,
}

impl ChangeBatch {
    pub(super) fn new(entry: BatchEntry, selection: &KeySelection) -> ChangeBatch {
        let revisions = RevisionSet::span(entry.moment.revision, entry.moment.revision);
        let is_selected = selection.has(&entry.key);
        ChangeBatch {
            count: 1,
            last: entry.moment,
            cluster: entry.cluster.clone(),
            is_wider: !is_selected,
            folded: 0,
            is_cut: false,
            is_selected,
            has_deletion: entry.kind == WriteKind::Deletion,
            author: entry.author,
            place: entry.place(),
            helm: None,
            keys: HashSet::from([entry.key_hash]),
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

        let shared = self.place.iter().zip(&next.place).take_while(|(one, other)| one == other).count();
        let is_elsewhere = self.place != next.place;
        if is_elsewhere {
            self.place = self.place.slice_ref(folder(self.place.split_at(shared).0));
        }
        // Keys that share only the root are in no one place.
        if self.author != next.author || (is_elsewhere && self.place.len() <= 1) {
            self.author = None;
        }

        self.count += next.count;
        self.last = next.last;
        self.is_wider |= next.is_wider;
        self.is_selected |= next.is_selected;
        self.has_deletion |= next.has_deletion;
        self.keys.extend(next.keys);
        self.entries.extend(next.entries.into_iter().take(entries_max.saturating_sub(self.entries.len())));
    }

    pub(super) fn first(&self) -> &BatchEntry {
        self.entries.first().expect("a batch has a change")
    }

    /// Equal for batches of like changes.
    pub(super) fn source(&self) -> Option<u64> {
        Some(hash((self.author?, &self.place)))
    }

    /// True if a moment follows within a pause. A revision that was imported from etcd has no time.
    pub(super) fn reaches(&self, moment: pb::Moment, pause_ms: u64) -> bool {
        self.last.time_ms > 0 && moment.time_ms <= self.last.time_ms + pause_ms
    }

    /// Escaped. Empty if it is unknown, and with any deletion.
    pub fn tool(&self) -> &str {
        let mut tools = self.entries.iter().map(|entry| entry.tool.as_str());
        if self.has_deletion { "" } else { tools.find(|tool| !tool.is_empty()).unwrap_or_default() }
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

    /// True if it begins in a replica's hole. One revision there may have the deletions of many people.
    pub fn is_in_hole(&self) -> bool {
        self.first().is_in_hole
    }

    /// The revisions that undo it and no other change. `None` if it is cut or in a hole: it is undone whole or not at all.
    pub fn revisions(&self) -> Option<&RevisionSet> {
        // Only the selection's changes were all read, so only there a range can pass over other revisions.
        let revisions = if self.is_wider { &self.exact } else { &self.bridged };
        if self.is_cut || self.is_in_hole() { None } else { Some(revisions) }
    }
}
