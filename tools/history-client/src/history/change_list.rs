//! The list from which a user picks a change: it groups changes into [batches](super::batches) in bounded memory.
//!
//! A program that writes all the time would bury a person's change. No program is known by name: a batch is *folded*
//! into a later one that repeats all its changes. So the newest always stays, with its undo.

use std::collections::{BTreeMap, HashMap};
use std::mem::take;

use bytes::Bytes;

use super::batch_entry::{BatchEntry, WriteKind};
use super::batches::{BatchSource, ChangeBatch, LONG_PAUSE_MS, PAUSE_MS, STEADY_WRITES};
use super::bookkeeping::is_manual;
use super::helm_records::HelmRun;
use super::series;
use crate::{KeySelection, KubeRegistry, pb};

/// An edit that is made this often stays apart from others, and is folded.
const RECURRING_EDITS: usize = 3;
const FOLDED_EDITS: usize = 5;
/// Beyond this many entries, the older half of the batches is complete.
const HELD_ENTRIES_MAX: usize = 4000;

/// What leads from a change to the batch that it may continue.
#[derive(PartialEq, Eq, Hash)]
enum BatchLink {
    /// The deletion of a namespace, a definition or an owner.
    Deleted(Bytes),
    Release(String),
    Source(BatchSource),
}

pub struct ChangeList<'a> {
    selection: &'a KeySelection,
    since: i64,
    entries_max: usize,
    cut: Option<pb::Moment>,
    /// By their numbers.
    batches: BTreeMap<usize, ChangeBatch>,
    next_number: usize,
    links: HashMap<(String, BatchLink), usize>,
    /// The changes of the newest revision, by cluster. More of them may follow.
    newest: Vec<ChangeBatch>,
    /// The last two revisions that changed the selection.
    previous: i64,
    revision: i64,
}

fn link(cluster: Option<&KubeRegistry>, link: BatchLink) -> (String, BatchLink) {
    (cluster.map_or("", KubeRegistry::prefix).to_owned(), link)
}

impl<'a> ChangeList<'a> {
    /// The changes up to the revision `since` get no undo. A batch keeps its first `entries_max` changes.
    pub fn new(selection: &'a KeySelection, since: i64, entries_max: usize) -> ChangeList<'a> {
        ChangeList {
            selection,
            since,
            entries_max,
            cut: None,
            batches: BTreeMap::new(),
            next_number: 0,
            links: HashMap::new(),
            newest: Vec::new(),
            previous: 0,
            revision: 0,
        }
    }

    /// Says that a limit has ended the read at this change, so that the oldest batches may lack their beginning.
    pub fn cut_at(&mut self, oldest: pb::Moment) {
        self.cut = Some(oldest);
    }

    /// Takes changes that are not older than those of earlier calls. Those of one revision keep their order.
    pub fn add(&mut self, mut entries: Vec<BatchEntry>) {
        entries.sort_by_key(|entry| entry.moment.revision);
        let mut edits = HashMap::<u64, usize>::new();
        for entry in entries.iter().filter(|entry| entry.kind == WriteKind::Edit) {
            *edits.entry(entry.shape).or_default() += 1;
        }

        for entry in &mut entries {
            entry.recurs = edits.get(&entry.shape).is_some_and(|count| *count >= RECURRING_EDITS);
        }
        series::mark(&mut entries);

        for entry in entries {
            if entry.moment.revision > self.newest.first().map_or(0, |batch| batch.last.revision) {
                self.place_newest();
            }
            if self.selection.has(&entry.key) && entry.moment.revision > self.revision {
                self.previous = self.revision;
                self.revision = entry.moment.revision;
            }
            // No range passes over it: the undo would find it there.
            if entry.is_leased {
                continue;
            }

            let single = ChangeBatch::new(entry, self.selection);
            match self.newest.iter_mut().find(|batch| batch.cluster == single.cluster) {
                Some(batch) => batch.absorb(single, self.previous, self.entries_max),
                None => self.newest.push(single),
            }
        }
    }

    fn place_newest(&mut self) {
        for next in take(&mut self.newest) {
            let number = self.continued_by(&next).unwrap_or(self.next_number);
            let is_cut = self.may_be_cut(&next);
            let run = HelmRun::begun_by(&next);
            self.update_links(&next, number);

            if let Some(batch) = self.batches.get_mut(&number) {
                if let Some(run) = &mut batch.helm {
                    run.follow(next.first());
                }
                let previous = if next.is_selected { self.previous } else { next.last.revision - 1 };
                batch.absorb(next, previous, self.entries_max);
                continue;
            }

            let mut batch = next;
            if let Some(run) = &run {
                self.links.insert(link(batch.cluster.as_ref(), BatchLink::Release(run.release.clone())), number);
                batch.source = None;
            }
            batch.helm = run;
            batch.is_cut = is_cut;
            self.batches.insert(number, batch);
            self.next_number += 1;
        }
    }

    /// The number of the batch that a revision's changes continue.
    fn continued_by(&self, next: &ChangeBatch) -> Option<usize> {
        let find = |to: BatchLink| {
            let number = *self.links.get(&link(next.cluster.as_ref(), to))?;
            let batch = self.batches.get(&number)?;
            let has_same_side = (batch.last.revision > self.since) == (next.last.revision > self.since);
            (has_same_side && batch.reaches(next.last, LONG_PAUSE_MS)).then_some((number, batch))
        };

        // An apiserver writes one key in each revision.
        let entry = next.first();
        if next.count == 1 {
            let mut parents = entry.parents.iter().filter_map(|parent| find(BatchLink::Deleted(parent.clone())));
            if entry.kind == WriteKind::Deletion
                && let Some((number, _)) = parents.next()
            {
                return Some(number);
            }

            if let Some(part) = &entry.helm
                && let Some((number, batch)) = find(BatchLink::Release(part.release().to_owned()))
                && batch.helm.as_ref().is_some_and(|run| run.has_made(batch, entry, part))
            {
                return Some(number);
            }
            if HelmRun::begun_by(next).is_some() {
                return None;
            }
        }

        let (number, batch) = find(BatchLink::Source(next.source.clone()?))?;
        let is_interrupted = next.cluster.is_none() && batch.last.revision != self.previous;
        if entry.is_alone || batch.first().is_alone {
            return None;
        }
        let is_like = batch.source == next.source && batch.keys.is_disjoint(&next.keys);
        (is_like && !is_interrupted && batch.reaches(next.last, PAUSE_MS)).then_some(number)
    }

    fn update_links(&mut self, next: &ChangeBatch, number: usize) {
        let cluster = next.cluster.as_ref();
        for entry in &next.entries {
            let deleted = |name: &Bytes| link(cluster, BatchLink::Deleted(name.clone()));
            match entry.kind {
                WriteKind::Deletion => self.links.extend(entry.names.iter().map(|name| (deleted(name), number))),
                // Nothing is created in a namespace while it is being deleted, so it lives again.
                WriteKind::Creation => {
                    for name in entry.names.iter().chain(&entry.parents) {
                        self.links.remove(&deleted(name));
                    }
                }
                WriteKind::Edit => {}
            }
        }

        if let Some(source) = &next.source {
            self.links.insert(link(cluster, BatchLink::Source(source.clone())), number);
        }
        if next.first().helm.as_ref().is_some_and(|part| part.is_record()) {
            self.links.insert(link(cluster, BatchLink::Release(HelmRun::ANY.to_owned())), number);
        }
    }

    /// True if a revision's changes may continue a batch that was not read.
    fn may_be_cut(&self, next: &ChangeBatch) -> bool {
        let is_first = match (&next.cluster, &next.source) {
            (Some(cluster), Some(source)) => {
                !self.links.contains_key(&link(Some(cluster), BatchLink::Source(source.clone())))
            }
            _ => self.previous == 0,
        };
        next.last.revision <= self.since
            || self.cut.is_some_and(|cut| is_first && next.last.time_ms <= cut.time_ms + PAUSE_MS)
    }

    /// Returns the oldest batches if the list has grown long.
    pub fn take_older(&mut self) -> Vec<ChangeBatch> {
        self.fold();
        if self.batches.values().map(|batch| batch.entries.len()).sum::<usize>() <= HELD_ENTRIES_MAX {
            return Vec::new();
        }

        let older = self.take(self.batches.len() / 2);
        self.links.retain(|_, number| self.batches.contains_key(number));
        older
    }

    /// The remaining batches, in the order of their last changes.
    pub fn finish(mut self) -> Vec<ChangeBatch> {
        self.place_newest();
        self.fold();
        self.take(self.batches.len())
    }

    fn numbers_by_age(&self) -> Vec<usize> {
        let mut ends = Vec::from_iter(self.batches.iter().map(|(number, batch)| (batch.last.revision, *number)));
        ends.sort_unstable();
        ends.into_iter().map(|(_, number)| number).collect()
    }

    /// Of the batches outside the selection, only the cluster-wide ones that one command may have made too are listed.
    fn take(&mut self, count: usize) -> Vec<ChangeBatch> {
        let oldest = self.numbers_by_age().into_iter().take(count).filter_map(|number| self.batches.remove(&number));
        let (mut listed, others): (Vec<_>, Vec<_>) = oldest.partition(|batch| batch.is_selected);
        for other in others {
            let is_cluster_wide = other.first().namespace.is_none();
            if is_cluster_wide && listed.iter().any(|own| own.is_selected && own.may_share_run(&other)) {
                listed.push(other);
            }
        }
        listed.sort_by_key(|batch| batch.last.revision);
        listed
    }

    fn fold(&mut self) {
        // A deletion of several keys at once is rarely routine.
        let may_fold = |batch: &ChangeBatch| {
            let is_bulk = batch.has_deletion && batch.count > batch.writes;
            batch.source.is_some() && !is_manual(batch.tool()) && !is_bulk
        };
        let mut repeats = HashMap::<u64, usize>::new();
        for batch in self.batches.values().filter(|batch| may_fold(batch)) {
            batch.shapes.keys().for_each(|shape| *repeats.entry(*shape).or_default() += batch.repeats);
        }
        let is_routine = |(shape, kind): (&u64, &WriteKind)| {
            let least = if *kind == WriteKind::Edit { FOLDED_EDITS } else { STEADY_WRITES };
            repeats.get(shape).is_some_and(|count| *count >= least)
        };

        let mut heirs = HashMap::<u64, usize>::new();
        for number in self.numbers_by_age().into_iter().rev() {
            let Some(batch) = self.batches.get(&number).filter(|batch| may_fold(batch)) else { continue };
            let is_repeated = batch.shapes.iter().all(|shape| is_routine(shape) && heirs.contains_key(shape.0));
            if !is_repeated {
                for shape in batch.shapes.keys() {
                    heirs.entry(*shape).or_insert(number);
                }
                continue;
            }

            let heir = heirs.get(&batch.first().shape).copied();
            let folded = self.batches.remove(&number).expect("it was just read");
            let heir = heir.and_then(|heir| self.batches.get_mut(&heir)).expect("an heir is never folded");
            heir.folded += folded.count + folded.folded;
            heir.repeats += folded.repeats;
        }
    }
}
