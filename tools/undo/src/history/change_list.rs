//! The list from which a user picks a change: it groups changes into [batches](super::batches) in bounded memory.
//!
//! If in doubt, a new batch starts: a second undo command costs seconds, but too wide a batch reverts a colleague's
//! work. The changes of one revision in one cluster form a batch. It is merged into an earlier one only in these cases:
//!
//! - The new batch is a deletion, and the earlier one deleted the object's namespace, CRD or owner.
//! - The earlier batch is a run of Helm, and the release's record shows that the change belongs to that run.
//! - Both have the same author and the same namespace or folder, share no key, and are at most `PAUSE_MS` apart. For
//!   non-Kubernetes keys, no other change in their folder may lie between them.

use std::mem::take;

use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};

use super::batch_entry::{BatchEntry, WriteKind, folder, hash};
use super::batches::{ChangeBatch, PAUSE_MS, STEADY_WRITES};
use super::bookkeeping::is_manual;
use super::helm_records::HelmStage;
use super::series;
use crate::{KeySelection, KubeRegistry, pb};

/// The longest pause within a Helm run or a cascading deletion. A hook, a rollout or a finalizer may take this long.
const LONG_PAUSE_MS: u64 = 900_000;
/// If one tool edits the same fields of a key in at least this many batches, only the newest of them is listed.
const FOLDED_EDITS: usize = 5;
/// Beyond this many entries, `take_older` treats the older half of the batches as complete and returns it.
const HELD_ENTRIES_MAX: usize = 4000;
/// The greatest folder depth that `last_below` tracks. A batch in a deeper folder may get a longer undo command: its
/// revision ranges must omit every other listed change of the selected keys, even one outside that folder.
const FOLDER_DEPTH_MAX: usize = 16;

/// A batch with its key in `ChangeList::batches`, to which `links` refers.
type NumberedBatch = (usize, ChangeBatch);

pub struct ChangeList<'a> {
    selection: &'a KeySelection,
    since: i64,
    entries_max: usize,
    cut: Option<pb::Moment>,
    batches: FxHashMap<usize, ChangeBatch>,
    next_number: usize,
    /// Maps the hash of a deleted object, of a Helm release or of a `ChangeBatch::source` to the number of its newest
    /// batch.
    links: FxHashMap<u64, usize>,
    /// The changes of the newest revision, by cluster. More of them may follow.
    newest: Vec<ChangeBatch>,
    /// `revision` is the last revision that changed a key that the user has selected; `previous` is the one before.
    previous: i64,
    revision: i64,
    /// Both map the hash of a folder to the last revision before `newest_revision` that changed a key there. `last_in`
    /// counts the keys directly in the folder, and `last_below` also those in subfolders.
    last_in: FxHashMap<u64, i64>,
    last_below: FxHashMap<u64, i64>,
    /// The keys that `newest_revision` changed.
    newest_keys: Vec<Bytes>,
    newest_revision: i64,
}

impl<'a> ChangeList<'a> {
    /// Creates an empty list. Batches up to the revision `since` may lack their beginning, so they get no undo command.
    /// A batch keeps only its first `entries_max` changes.
    pub fn new(selection: &'a KeySelection, since: i64, entries_max: usize) -> ChangeList<'a> {
        ChangeList {
            selection,
            since,
            entries_max,
            cut: None,
            batches: FxHashMap::default(),
            next_number: 0,
            links: FxHashMap::default(),
            newest: Vec::new(),
            previous: 0,
            revision: 0,
            last_in: FxHashMap::default(),
            last_below: FxHashMap::default(),
            newest_keys: Vec::new(),
            newest_revision: 0,
        }
    }

    /// Records that a read limit left the changes before `oldest` unread, so that the oldest batches may lack their
    /// beginning.
    pub fn cut_at(&mut self, oldest: pb::Moment) {
        self.cut = Some(oldest);
    }

    /// Adds `entries`, which must not be older than those of earlier calls. Changes of one revision keep their order.
    pub fn add(&mut self, mut entries: Vec<BatchEntry>) {
        entries.sort_by_key(|entry| entry.moment.revision);
        series::find_authors(&mut entries);

        for entry in entries {
            let single = ChangeBatch::new(entry, self.selection);
            if self.newest_revision < single.last.revision {
                self.end_revision();
                self.newest_revision = single.last.revision;
            }
            self.newest_keys.push(single.first().key.clone());
            if single.is_selected && single.last.revision > self.revision {
                self.previous = self.revision;
                self.revision = single.last.revision;
            }
            // A change of a key with an etcd lease joins no batch. Its revision is still tracked, so that no batch's
            // revision range spans it: an undo of that range would reverse this change too.
            if single.first().is_leased {
                continue;
            }

            match self.newest.iter_mut().find(|batch| batch.cluster == single.cluster) {
                Some(batch) => batch.absorb(single, self.previous, self.entries_max),
                None => self.newest.push(single),
            }
        }
    }

    fn end_revision(&mut self) {
        take(&mut self.newest).into_iter().for_each(|next| self.place(next));
        for key in take(&mut self.newest_keys) {
            self.last_in.insert(hash(folder(&key)), self.newest_revision);
            let ends = key.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(at, _)| at + 1);
            for end in ends.take(FOLDER_DEPTH_MAX).chain([0]) {
                self.last_below.insert(hash(key.split_at(end).0), self.newest_revision);
            }
        }
    }

    /// Returns the last revision before `next` that has a listed change among the keys that the undo command of `next`
    /// covers.
    fn previous_of(&self, next: &ChangeBatch) -> i64 {
        if !next.is_selected {
            return next.last.revision - 1;
        }
        let below = next.own_folder(self.selection).and_then(|folder| self.last_below.get(&hash(folder.as_bytes())));
        below.copied().unwrap_or(self.previous)
    }

    /// Adds `next`, the changes of one revision in one cluster, to the batch that it continues, or starts a new batch.
    fn place(&mut self, mut next: ChangeBatch) {
        let number = self.continued_by(&next).unwrap_or(self.next_number);
        let is_first_of_source = next.source().is_some_and(|source| self.links.insert(source, number).is_none());
        for entry in &next.entries {
            if entry.kind == WriteKind::Deletion {
                self.links.insert(entry.name, number);
            } else if entry.kind == WriteKind::Creation {
                // A creation shows that the object and its parents exist again: nothing is created in a terminating
                // namespace. So later deletions must not join the batch that deleted them.
                for name in entry.parents.iter().chain([&entry.name]) {
                    self.links.remove(name);
                }
            }
        }

        let previous = self.previous_of(&next);
        if let Some(batch) = self.batches.get_mut(&number) {
            batch.helm = batch.helm_stage_after(next.first()).or(batch.helm);
            return batch.absorb(next, previous, self.entries_max);
        }

        if next.begins_helm_run() {
            self.links.extend(release_link(next.first()).map(|link| (link, number)));
            next.helm = Some(HelmStage::AtWork);
            next.author = None;
        }
        let is_first_in_folder = !self.last_in.contains_key(&hash(&*next.place));
        let may_continue =
            self.previous == 0 || if next.cluster.is_some() { is_first_of_source } else { is_first_in_folder };
        let is_near_cut = self.cut.is_some_and(|cut| next.last.time_ms <= cut.time_ms + PAUSE_MS);
        next.is_cut = next.last.revision <= self.since || (is_near_cut && may_continue);
        self.batches.insert(number, next);
        self.next_number += 1;
    }

    /// Returns the number of the batch that `next`, the changes of one revision, continues. `None` if it starts a new
    /// one.
    fn continued_by(&self, next: &ChangeBatch) -> Option<usize> {
        let find = |link: u64| {
            let (number, batch) = self.batches.get_key_value(self.links.get(&link)?)?;
            let has_same_side = (batch.last.revision > self.since) == (next.last.revision > self.since);
            (has_same_side && batch.reaches(next.last, LONG_PAUSE_MS)).then_some((*number, batch))
        };

        // An apiserver writes one key per revision, so only a single change can continue a cascade or a Helm run.
        let entry = next.first();
        if next.count == 1 {
            if next.has_deletion
                && let Some((number, _)) = entry.parents.iter().copied().find_map(find)
            {
                return Some(number);
            }
            if let Some((number, batch)) = release_link(entry).and_then(find)
                && batch.helm_stage_after(entry).is_some()
            {
                return Some(number);
            }
        }

        let (number, batch) = find(next.source()?)?;
        let is_interrupted =
            next.cluster.is_none() && self.last_in.get(&hash(&*next.place)) > Some(&batch.last.revision);
        let is_like = batch.source() == next.source() && batch.keys.is_disjoint(&next.keys) && !next.begins_helm_run();
        (is_like && !is_interrupted && batch.reaches(next.last, PAUSE_MS)).then_some(number)
    }

    /// Removes and returns the older half of the batches if the list has more than `HELD_ENTRIES_MAX` entries.
    /// Otherwise the result is empty.
    pub fn take_older(&mut self) -> Vec<ChangeBatch> {
        let mut older = folded(take(&mut self.batches));
        let is_long = older.iter().map(|(_, batch)| batch.entries.len()).sum::<usize>() > HELD_ENTRIES_MAX;
        self.batches.extend(older.split_off(if is_long { older.len() / 2 } else { 0 }));
        if is_long {
            self.links.retain(|_, number| self.batches.contains_key(number));
            let oldest = self.batches.values().map(|batch| batch.last.revision).min().unwrap_or(i64::MAX);
            self.last_in.retain(|_, revision| *revision >= oldest);
            self.last_below.retain(|_, revision| *revision >= oldest);
        }
        listed(older)
    }

    /// Returns the batches that `take_older` has not returned, in the order of their last changes.
    pub fn finish(mut self) -> Vec<ChangeBatch> {
        self.end_revision();
        listed(folded(self.batches))
    }
}

fn release_link(entry: &BatchEntry) -> Option<u64> {
    Some(hash((&entry.helm.as_ref()?.release, entry.cluster.as_ref().map(KubeRegistry::prefix))))
}

/// Returns the batches to list, in the order of their last changes. A batch that has none of the keys that the user
/// selected is listed only if it is cluster-scoped, and may come from the same kubectl or Helm command as one that has.
fn listed(batches: Vec<NumberedBatch>) -> Vec<ChangeBatch> {
    let (mut listed, others): (Vec<_>, Vec<_>) = batches.into_iter().partition(|(_, batch)| batch.is_selected);
    for (number, other) in others {
        let may_share_run = |(_, own): &NumberedBatch| {
            (own.reaches(other.first().moment, PAUSE_MS) && other.reaches(own.first().moment, PAUSE_MS))
                && (own.is_selected && own.first().may_be_manual())
                && (own.tool(), own.has_deletion) == (other.tool(), other.has_deletion)
        };
        if other.first().namespace.is_none() && listed.iter().any(may_share_run) {
            listed.push((number, other));
        }
    }
    listed.sort_by_key(|(number, batch)| (batch.last.revision, *number));
    listed.into_iter().map(|(_, batch)| batch).collect()
}

/// Sorts batches by their last changes, and drops those whose changes a program repeats often and in later batches.
/// Such a program would otherwise bury a person's change in the list. Its newest batch always stays, and can be undone.
fn folded(batches: FxHashMap<usize, ChangeBatch>) -> Vec<NumberedBatch> {
    let mut batches = Vec::from_iter(batches);
    batches.sort_unstable_by_key(|(number, batch)| (batch.last.revision, *number));
    let shapes_of = |batch: &ChangeBatch| {
        // Never drop a batch that deletes several keys in one revision: that is rarely routine.
        let is_bulk = batch.has_deletion && batch.count > batch.writes;
        let stays = is_bulk || batch.first().is_teardown || batch.helm.is_some() || is_manual(batch.tool());
        let entries = if stays || batch.count > batch.entries.len() { &[] } else { batch.entries.as_slice() };
        FxHashSet::<_>::from_iter(entries.iter().map(|entry| (entry.shape, entry.kind)))
    };
    let mut repeats = FxHashMap::<_, usize>::default();
    for (_, batch) in &batches {
        shapes_of(batch).into_iter().for_each(|shape| *repeats.entry(shape).or_default() += 1 + batch.folded);
    }
    repeats.retain(|(_, kind), count| *count >= if *kind == WriteKind::Edit { FOLDED_EDITS } else { STEADY_WRITES });

    let mut kept = Vec::<NumberedBatch>::new();
    let mut heirs = FxHashMap::<u64, usize>::default();
    for (number, batch) in batches.into_iter().rev() {
        let shapes = shapes_of(&batch);
        let is_repeated = |shape: &(u64, WriteKind)| repeats.contains_key(shape) && heirs.contains_key(&shape.0);
        if !shapes.is_empty()
            && shapes.iter().all(is_repeated)
            && let Some((_, heir)) = heirs.get(&batch.first().shape).and_then(|nth| kept.get_mut(*nth))
        {
            heir.folded += batch.count + batch.folded;
            continue;
        }

        for (shape, _) in shapes {
            heirs.entry(shape).or_insert(kept.len());
        }
        kept.push((number, batch));
    }
    kept.reverse();
    kept
}
