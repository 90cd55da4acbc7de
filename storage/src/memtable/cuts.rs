//! Cuts a memtable between two frames, so that a nearly full disk can take it in several flushes.
//!
//! The database file always contains the state after a whole frame. A memtable keeps only the newest row of each small
//! table, so it records at intervals how far each of its lists had got, and copies the few rows that have no list.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::memtable::MemtableData;
use crate::memtable::rows::{AlarmRow, Applied, WriterRow};
use crate::model::access::Access;
use crate::model::change::{Change, ChangeKind};
use crate::model::types::{MemberId, Revision};

/// The weight between two cuts: about 110 short keys, whose flush needs 500 KiB at worst. A cut takes 200 bytes.
const CUT_BYTES: usize = 32 << 10;

/// A memtable as it was between two frames.
#[derive(Clone, Debug)]
pub(crate) struct Cut {
    applied: Applied,
    /// The lengths of the memtable's lists of these names.
    changes: usize,
    lease_rows: usize,
    forgotten: usize,
    alarms: Vec<((MemberId, AlarmRow), bool)>,
    writers: Vec<(MemberId, WriterRow)>,
    access: Option<Arc<Access>>,
}

impl MemtableData {
    /// Call this before each frame, with the state after the previous one.
    pub(crate) fn record_cut(&mut self, applied: Applied) {
        if self.weight < self.weight_at_cut + small!(CUT_BYTES, 1) {
            return;
        }

        self.weight_at_cut = self.weight;
        self.cuts.push(Cut {
            applied,
            changes: self.changes.len(),
            lease_rows: self.lease_rows.len(),
            forgotten: self.forgotten.len(),
            alarms: self.alarms.iter().map(|(alarm, raised)| (*alarm, *raised)).collect(),
            writers: self.writers.iter().map(|(member, row)| (*member, *row)).collect(),
            access: self.access.clone(),
        });
    }

    /// The number of the first cut behind all stretches of more than `changes_max` changes without a cut, if there is
    /// such a stretch. The end of the memtable counts as the last cut.
    pub(crate) fn cut_behind_large_frames(&self, changes_max: usize) -> Option<usize> {
        let end = |number: usize| self.cuts.get(number).map_or(self.changes.len(), |cut| cut.changes);
        (0..=self.cuts.len()).rev().find(|number| end(*number) - number.checked_sub(1).map_or(0, end) > changes_max)
    }

    pub(crate) fn changes_since_cut(&self) -> usize {
        self.changes.len() - self.cuts.last().map_or(0, |cut| cut.changes)
    }

    /// The frames before a cut, as a memtable. Neither this nor `after` leaves a value in the WAL.
    pub(crate) fn before(&self, cut: &Cut) -> MemtableData {
        let mut memtable = MemtableData {
            applied: cut.applied,
            alarms: cut.alarms.iter().copied().collect(),
            writers: cut.writers.iter().copied().collect(),
            access: cut.access.clone(),
            marks: self.marks_where(|revision| revision <= cut.applied.revision),
            forgotten: self.forgotten.iter().take(cut.forgotten).cloned().collect(),
            erased: self.erased.min(cut.applied.compacted),
            undos: self.undos.iter().copied().filter(|revision| *revision <= cut.applied.revision).collect(),
            ..MemtableData::default()
        };

        self.changes.iter().take(cut.changes).for_each(|change| memtable.push_shared(Arc::clone(change)));
        self.lease_rows.iter().take(cut.lease_rows).for_each(|(id, row)| memtable.set_lease(*id, *row));
        memtable.take_lease_keys_of(self);
        memtable
    }

    /// The frames after a cut, as a memtable. It repeats the alarms, writers and users of `before`, which changes
    /// nothing.
    pub(crate) fn after(&self, cut: &Cut) -> MemtableData {
        let later = self.cuts.iter().filter(|later| later.applied.position > cut.applied.position);
        let shift = |later: &Cut| Cut {
            changes: later.changes - cut.changes,
            lease_rows: later.lease_rows - cut.lease_rows,
            forgotten: later.forgotten - cut.forgotten,
            ..later.clone()
        };
        let mut memtable = MemtableData {
            applied: self.applied,
            alarms: self.alarms.clone(),
            writers: self.writers.clone(),
            access: self.access.clone(),
            marks: self.marks_where(|revision| revision > cut.applied.revision),
            forgotten: self.forgotten.iter().skip(cut.forgotten).cloned().collect(),
            erased: self.erased,
            undos: self.undos.iter().copied().filter(|revision| *revision > cut.applied.revision).collect(),
            cuts: later.map(shift).collect(),
            ..MemtableData::default()
        };

        self.changes.iter().skip(cut.changes).for_each(|change| memtable.push_shared(Arc::clone(change)));
        self.lease_rows.iter().skip(cut.lease_rows).for_each(|(id, row)| memtable.set_lease(*id, *row));
        memtable.take_lease_keys_of(self);
        memtable
    }

    fn marks_where(&self, is_taken: impl Fn(Revision) -> bool) -> BTreeMap<u64, Revision> {
        self.marks.iter().filter(|(_, revision)| is_taken(**revision)).map(|(at, revision)| (*at, *revision)).collect()
    }

    /// Takes the rows that concern this memtable's keys. A key is attached to the lease of its newest change, and to no
    /// other.
    fn take_lease_keys_of(&mut self, whole: &MemtableData) {
        for (lease, key) in whole.lease_keys.keys() {
            let Some(newest) = self.keys.get(key).and_then(|changes| changes.last()) else { continue };
            let is_attached = lease_of(newest) == lease.0;
            self.set_lease_key(*lease, key, is_attached);
        }
    }
}

fn lease_of(change: &Change) -> i64 {
    match change.kind {
        ChangeKind::Put { lease, .. } => lease,
        ChangeKind::Tombstone => 0,
    }
}
