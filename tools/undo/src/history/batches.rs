//! A batch is a group of changes that seem to have one author. It is listed with one command that undoes all of them.

use bytes::Bytes;
use rustc_hash::FxHashSet;

use super::batch_entry::{BatchEntry, WriteKind, folder, hash};
use super::helm_records::{HelmStage, release_of};
use crate::{KeySelection, KubeRegistry, RevisionSet, pb};

/// The longest pause between two changes that are batched only for their equal author and namespace or folder. Recorded
/// times are up to a second early, so a real pause of 1 s never splits such a batch, and one of 3 s always does.
pub(crate) const PAUSE_MS: u64 = 2000;
/// This many similar writes, or more, count as the routine work of a program.
pub(super) const STEADY_WRITES: usize = 50;

#[derive(Debug)]
pub struct ChangeBatch {
    /// The batch's first changes, in revision order; at least one. `count` includes those that are not kept here.
    pub entries: Vec<BatchEntry>,
    pub count: usize,
    pub last: pb::Moment,
    /// The Kubernetes cluster of the batch's keys. `None` for keys outside every cluster's prefix.
    pub cluster: Option<KubeRegistry>,
    /// True if the batch changes keys that the user has not selected, so its undo command must cover all objects.
    pub is_wider: bool,
    /// The number of earlier changes that are hidden from the list because a program repeats them in this batch.
    pub folded: usize,
    /// The beginning of the batch may be missing: it was not read, or is no longer kept.
    pub(super) is_cut: bool,
    pub(super) is_selected: bool,
    pub(super) has_deletion: bool,
    /// The `BatchEntry::author` that all changes share, if any. `place` is their namespace or folder; for keys in
    /// several folders, it is the common parent folder.
    pub(super) author: Option<u64>,
    pub(crate) place: Bytes,
    pub(super) helm: Option<HelmStage>,
    pub(super) keys: FxHashSet<u64>,
    pub(super) writes: usize,
    /// The revisions of the batch, in two forms. `exact` has only the batch's own revisions. `bridged` also spans those
    /// between them in which `history` lists no change, which makes the printed undo command shorter.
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
            keys: FxHashSet::from_iter([entry.key_hash]),
            writes: 1,
            bridged: revisions.clone(),
            exact: revisions,
            entries: vec![entry],
        }
    }

    /// Adds `next`, which has the changes of one revision. `previous` is the last revision before `next` with a listed
    /// change.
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
        // Clear `author` if the changes differ in it or share only the root folder, so that no later change joins the
        // batch merely for having the same author.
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

    /// Returns a hash of `author` and `place`, which is equal for batches of similar changes. `None` without an author.
    pub(super) fn source(&self) -> Option<u64> {
        Some(hash((self.author?, &self.place)))
    }

    /// True if `moment` is at most `pause_ms` after the batch's last change. False if that change has no time, like a
    /// revision that was imported from etcd.
    pub(super) fn reaches(&self, moment: pb::Moment, pause_ms: u64) -> bool {
        self.last.time_ms > 0 && moment.time_ms <= self.last.time_ms + pause_ms
    }

    /// Returns the escaped name of the tool that made the changes. Empty if it is unknown, or if the batch has a
    /// deletion.
    pub fn tool(&self) -> &str {
        let mut tools = self.entries.iter().map(|entry| entry.tool.as_str());
        if self.has_deletion { "" } else { tools.find(|tool| !tool.is_empty()).unwrap_or_default() }
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// True if the batch is the work of a program that writes all the time. Listings print fewer rows of such a batch,
    /// so that it does not crowd out other changes.
    pub fn is_steady(&self) -> bool {
        self.folded > 0 || (self.cluster.is_none() && !self.has_deletion && self.writes >= STEADY_WRITES)
    }

    /// Returns the change that represents the batch. It prefers the deletion of a namespace or a CRD, and then any
    /// change that is not to a Helm release record.
    pub fn main_entry(&self) -> &BatchEntry {
        let rank = |entry: &&BatchEntry| (!entry.is_teardown, release_of(&entry.key).is_some());
        self.entries.iter().min_by_key(rank).expect("a batch has a change")
    }

    /// True if the batch begins in a hole, a range of revisions that a replica has missed. One revision there may
    /// combine the deletions of many people.
    pub fn is_in_hole(&self) -> bool {
        self.first().is_in_hole
    }

    /// Returns the revisions that undo this batch and no other change. `None` if the batch's beginning may be missing,
    /// or lies in revisions that a replica has missed: a batch is undone whole or not at all.
    pub fn revisions(&self) -> Option<&RevisionSet> {
        // `bridged` includes revisions that have no listed change of the selected keys. They may have changes of other
        // keys, which an undo command that covers all objects would reverse too.
        let revisions = if self.is_wider { &self.exact } else { &self.bridged };
        if self.is_cut || self.is_in_hole() { None } else { Some(revisions) }
    }
}
