//! Replaces the versions that have become kept history by their deltas from the next version of their key.
//!
//! A delta copies from a newer version only. Old versions go oldest first, so each readable delta has the
//! version that it needs, and the bytes of a forgotten version are in no other row. etcd's calls read no deltas:
//! the next version is at or below the compacted revision.
//!
//! The work is part of each step of the sweep, which goes no further than the deltas have come. The same
//! walk counts the kept history, because it learns the final size of each replaced version.

use std::ops::Bound;

use super::change_rows::{self, Page};
use super::encoded_value::EncodedValue;
use super::sweep;
use crate::db::read::decoding::CHAIN_MAX;
use crate::db::read::history_count::{CountedStretch, KeptHistoryCounter, Replaced};
use crate::db::read::successions::Succession;
use crate::db::schema::layout::{self, Row};
use crate::db::schema::meta::Meta;
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::usage::worst_sweep_bytes;
use crate::db::{Db, DbReader, IndexValue, SweepReport, Version};
use crate::model::error::Error;
use crate::model::history::OldestRetained;
use crate::model::types::{Revision, RevisionPair};

/// A step ends when it has read this many bytes of keys and values, so that a flush does not wait long for it. The
/// sweep then finds most of these pages in the cache.
const STEP_BYTES: u64 = 64 << 20;

/// The deltas of one step, before they are written.
#[derive(Debug)]
pub(crate) struct Deltas {
    /// The changes up to this revision have been visited.
    reached: Revision,
    /// True if the step ended before the compacted revision.
    is_cut_short: bool,
    rows: Vec<(RevisionPair, Vec<Row>)>,
    read_bytes: u64,
    /// The most disk space that the step takes with these rows.
    worst_bytes: u64,
    /// The kept history of the visited revisions, once the rows are written.
    counted: Vec<CountedStretch>,
    /// The visited puts that create their key or join its row of `index`. The sweep has no row to move for them.
    ending_no_row: Vec<RevisionPair>,
}

impl Db {
    /// Writes the planned deltas and runs a step of the sweep, in one durable commit. Errors, all fatal: `Io`,
    /// `Corrupt`.
    pub(crate) fn sweep_with_deltas(
        &self,
        mut deltas: Deltas,
        compacted: Revision,
        rows_max: usize,
    ) -> Result<SweepReport, Error> {
        let counted = std::mem::take(&mut deltas.counted);
        let early_end = deltas.early_end();
        let moves = self.plan_moves(deltas.worst_bytes, std::mem::take(&mut deltas.ending_no_row))?;

        let report = self.commit_with_kept_size(|txn, before, _| {
            let meta = deltas.write(txn, before)?;
            let (after, report) = sweep::step(txn, &meta, early_end.unwrap_or(compacted), rows_max, &moves)?;
            Ok((after, counted, report))
        })?;
        Ok(SweepReport { done: report.done && early_end.is_none(), ..report })
    }

    /// Plans the next deltas from about `changes_max` changes, and changes nothing. `None` if there is no such
    /// work. Errors: `Io`, `Corrupt`.
    pub(crate) fn plan_deltas(&self, compacted: Revision, changes_max: usize) -> Result<Option<Deltas>, Error> {
        if !self.meta().compression.is_on {
            return Ok(None);
        }
        let reader = self.reader()?;
        let Some(oldest_by_key) = reader.kept().map(|kept| kept.oldest_retained_by_key(compacted)) else {
            return Ok(None);
        };
        let behind = reader.compression().deltas_upto.max(oldest_by_key.of_all_keys).max(Revision::FIRST);
        let upto = compacted.min(reader.applied().revision);
        if behind >= upto {
            return Ok(None);
        }
        let mut plan = Deltas {
            reached: behind,
            is_cut_short: false,
            rows: Vec::new(),
            read_bytes: 0,
            worst_bytes: 0,
            counted: Vec::new(),
            ending_no_row: Vec::new(),
        };
        plan.walk(&reader, &oldest_by_key, upto, changes_max)?;
        // On a full disk the sweep must go on, so these versions stay whole.
        let new_bytes: usize = plan.rows.iter().flat_map(|(_, rows)| rows).map(|(_, row)| row.len()).sum();
        plan.worst_bytes = worst_sweep_bytes(changes_max + plan.rows.len(), self.size_bytes()) + 2 * new_bytes as u64;
        match self.free_bytes()?.checked_sub(plan.worst_bytes) {
            Some(spare) => self.backend.allow_ahead(spare),
            None => {
                plan.rows.clear();
                plan.counted.clear();
            }
        }
        Ok(Some(plan))
    }
}

impl Deltas {
    /// The revision at which the sweep must stop, if that is before the compacted revision.
    fn early_end(&self) -> Option<Revision> {
        self.is_cut_short.then_some(self.reached)
    }

    /// Writes the rows. No commit may lie between the plan and this. Returns the new `meta`, which is not written yet.
    fn write(self, txn: &DbTxn<'_>, before: &Meta) -> Result<Meta, Error> {
        let mut meta = *before;
        let mut changes = Rows::open(txn, TableId::Changes, &before.sums)?;
        changes.replace_versions(self.rows.into_iter())?;
        changes.close(&mut meta.sums);
        meta.compression.deltas_upto = self.reached;
        Ok(meta)
    }

    /// Visits the changes behind `reached`, in whole revisions. That revision itself is only counted.
    fn walk(
        &mut self,
        db: &DbReader,
        oldest_by_key: &OldestRetained,
        upto: Revision,
        changes_max: usize,
    ) -> Result<(), Error> {
        let behind = self.reached;
        let first = RevisionPair { main: behind, sub: 0 };
        let revision_range = (Bound::Included(first), Bound::Included(RevisionPair::last_of(upto)));
        let mut counter = KeptHistoryCounter::new(behind);
        let mut changes = 0;
        let mut failure = None;

        let is_kept = |at: RevisionPair, key: &[u8]| at.main >= oldest_by_key.of(key);
        let is_done = db.each_succession(revision_range, &is_kept, &mut |at, key, lookup| {
            if at.main > self.reached && (changes >= changes_max || self.read_bytes >= STEP_BYTES) {
                return false;
            }
            if counter.is_full_before(at) {
                self.counted.push(counter.cut());
            }

            let mut replaced = Replaced::Unknown;
            if at.main > behind {
                changes += 1;
                self.reached = at.main;
                self.read_bytes += key.len() as u64;
                // The versions of a corrupt row stay whole, and the scrub reports it.
                if let Ok(Some(succession)) = &lookup
                    && at.main > oldest_by_key.of(key)
                {
                    replaced = self.add(db, key, at, succession);
                }
            }
            failure = counter.add(db, oldest_by_key, key, at, replaced, lookup).err();
            failure.is_none()
        })?;
        failure.map_or(Ok(()), Err)?;

        self.is_cut_short = !is_done;
        if is_done {
            self.reached = upto;
        }
        counter.reach(self.reached);
        self.counted.push(counter.cut());
        self.rows.sort_unstable_by_key(|(at, _)| *at);
        Ok(())
    }

    /// Adds the delta of the version that the change at `next` replaced, if it is worth one. The returned length is
    /// that of its value from this step on.
    fn add(&mut self, db: &DbReader, key: &[u8], next: RevisionPair, ((_, change), previous): &Succession) -> Replaced {
        if matches!(change, Version::Put { version, .. } if *version == 1 || !layout::begins_row(change)) {
            self.ending_no_row.push(next);
        }

        let (at, version, replaced) = match (change, previous) {
            (Version::Put { version: 1, value, .. }, _) => {
                if let IndexValue::InChanges(len) = value {
                    self.read_bytes += len;
                }
                return Replaced::Nothing;
            }
            (_, Some((at, Version::Put { version, value, .. }))) if at.main < next.main => (*at, *version, value),
            _ => return Replaced::Unknown,
        };
        let (len, encoding) = match (replaced, change) {
            (IndexValue::Inline(value), Version::Tombstone) => return Replaced::Deleted(value.len() as u64),
            (IndexValue::Inline(value), Version::Put { .. }) => return Replaced::Value(value.len() as u64),
            (IndexValue::InChanges(len), _) => (*len, db.encoding_at(at)),
        };
        // A value that cannot be read stays as it is: the scrub reports it.
        let Ok(encoding) = encoding else { return Replaced::Unknown };

        let stored_len = encoding.map_or(len, |encoding| encoding.steps_len);
        let next_len = match change {
            Version::Tombstone => return Replaced::Deleted(stored_len),
            Version::Put { version: next, value: IndexValue::InChanges(len), .. } if next - 1 == version => len,
            Version::Put { .. } => return Replaced::Value(stored_len),
        };

        // A version that stays whole ends the chain of the versions before it.
        let stays_whole = version.cast_unsigned().is_multiple_of(small!(CHAIN_MAX as u64 + 1, 4));
        if stays_whole || encoding.is_some_and(|encoding| encoding.next.is_some()) {
            return Replaced::Value(stored_len);
        }

        self.read_bytes += len + next_len;
        let (Ok(value), Ok(next_value)) = (db.value(at), db.value(next)) else { return Replaced::Unknown };
        let replaced_len = usize::try_from(stored_len).unwrap_or(value.len());
        let Some(delta) = EncodedValue::delta(&value, replaced_len, next, &next_value) else {
            return Replaced::Value(stored_len);
        };
        let mut rows = Vec::new();
        let mut page = Page::EMPTY;
        change_rows::push_encoded(at, key, &delta, &mut page, &mut rows);
        self.rows.push((at, rows));
        Replaced::Value(delta.encoding.steps_len)
    }
}
