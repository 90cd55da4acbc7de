//! A flush: writes a frozen memtable to the tables, in one redb transaction.
//!
//! Each change becomes an entry in its key's row of `index`, and a row of `changes`. The small tables follow, and last
//! `meta`, with the WAL position that the memtable reaches. A crash before the commit leaves none of this, and the next
//! start replays the WAL.
//!
//! A flush also compacts the keys that it writes (`drop_plan.rs`). The sweep compacts all other keys.
//!
//! redb writes each changed page once per commit. So larger memtables, and a cache that fits all dirty pages, write
//! less per put. Old versions are scattered in `changes`, so a dropped version often costs a page of its own.
//! Keys that lie close together are read with one cursor, and their pages are built anew (`schema/sorted_edits.rs`).
//! `benches/README.md` has the bytes written, in the row `written-2m`.

use std::sync::Arc;

use bytes::Bytes;
use redb::ReadableTable;

use super::change_rows::Page;
use super::drop_plan::{DropPlan, KeyVersions};
use super::encoded_value::CompressedValues;
use super::{index_rows, value_form};
use crate::db::read::old_versions::VersionSummary;
use crate::db::schema::kept_index::IndexTables;
use crate::db::schema::layout::{self, Row};
use crate::db::schema::meta::Meta;
use crate::db::schema::row_count::RowCount;
use crate::db::schema::row_cursor::RowCursor;
use crate::db::schema::small_tables;
use crate::db::schema::sorted_edits::{Edit, is_batch};
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::{Feature, FlushReport, KeptHistory, Totals, UndoMarks};
use crate::memtable::MemtableData;
use crate::memtable::rows::{RAISE_WRITER, RAISED};
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::history::OldestRetained;
use crate::model::types::{Revision, RevisionPair};

/// The old versions that a flush may remove from the database file, per change in the memtable. The limit keeps the
/// flush within its reserved space. Each put supersedes one version, so flushes alone keep up; the sweep clears any
/// backlog.
const DROPS_PER_CHANGE: usize = 1;
/// The old versions that any flush may remove in addition.
const DROPS_MIN: usize = 1024;

/// The bytes of rows in one append to `changes`. They are in memory twice, and redb's own write batch is larger.
const APPEND_BYTES: usize = 512 << 10;

/// A revision below all versions, so that compacting at it drops nothing.
const RETAIN_ALL: Revision = Revision(-1);

/// Whether a flush drops compacted versions, or leaves them to the sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Garbage {
    Drop,
    Leave,
}

/// Whether a flush leaves large values in the WAL, or copies them into `changes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LargeValues {
    Leave,
    Copy,
}

/// Writes a memtable without committing. Returns the new `meta`.
pub(crate) fn write(
    txn: &DbTxn<'_>,
    before: &Meta,
    memtable: &MemtableData,
    garbage: Garbage,
    values: LargeValues,
    precompressed: Option<CompressedValues>,
) -> Result<(Meta, FlushReport), Error> {
    assert_continues(before, memtable);
    let mut meta = Meta { applied: memtable.applied, ..*before };
    if let Some(row) = memtable.writers.get(&RAISE_WRITER) {
        meta.features = meta.features.with(Feature::PendingRaise, *row != RAISED);
    }

    let kept = KeptHistory::store_memtable(txn, before, memtable)?;
    let oldest_retained = match (garbage, &kept) {
        (Garbage::Leave, _) => OldestRetained::even(RETAIN_ALL),
        (Garbage::Drop, None) => OldestRetained::even(memtable.applied.compacted),
        (Garbage::Drop, Some(kept)) => kept.oldest_retained_by_key(memtable.applied.compacted),
    };

    let (dropped, report) = write_index(txn, &mut meta, memtable, &oldest_retained)?;

    failpoint!(FlushHistory, Err);
    write_change_rows(txn, &mut meta, memtable, values, precompressed, dropped)?;

    failpoint!(FlushSmall, Err);
    small_tables::write(txn, &mut meta.sums, memtable, kept.map(|kept| kept.oldest_retained))?;

    UndoMarks::append(txn.redb, &mut meta, &memtable.undos)?;

    failpoint!(FlushMeta, Err);
    meta.write(txn.redb)?;
    Ok((meta, report))
}

/// The versions that `write_index` has dropped, and that `changes` must therefore lack too.
#[derive(Default)]
struct DroppedVersions {
    /// Versions that were in the database file.
    removed: Vec<RevisionPair>,
    /// Versions of the memtable, which are never written.
    skipped: Vec<RevisionPair>,
}

/// Writes the memtable to `index`, in key order, and compacts each key at its revision in `oldest_retained`.
fn write_index(
    txn: &DbTxn<'_>,
    meta: &mut Meta,
    memtable: &MemtableData,
    oldest_retained: &OldestRetained,
) -> Result<(DroppedVersions, FlushReport), Error> {
    let mut index = IndexTables::open(txn, meta)?;
    let mut writer = IndexWriter {
        edits: Vec::new(),
        totals: meta.totals,
        living: RowCount::default(),
        drops_left: drops_max(memtable),
        dropped: DroppedVersions::default(),
        report: FlushReport::default(),
    };

    let mut keys = memtable.keys.iter().peekable();
    while keys.peek().is_some() {
        let mut rows = index.present.cursor();
        while !is_batch(&writer.edits)
            && let Some((key, changes)) = keys.next()
        {
            let compacted = oldest_retained.of(key).min(memtable.applied.compacted);
            writer.write_key(&index, &mut rows, key, changes, compacted)?;
        }

        drop(rows);
        index.present.edit_known(&mut writer.edits)?;
    }

    let IndexWriter { totals, living, dropped, report, .. } = writer;
    txn.count.borrow_mut().add(living);
    meta.totals = totals;
    index.close(meta)?;
    Ok((dropped, report))
}

/// Removes the dropped versions from `changes`, and appends the memtable's changes in revision order.
fn write_change_rows(
    txn: &DbTxn<'_>,
    meta: &mut Meta,
    memtable: &MemtableData,
    values: LargeValues,
    precompressed: Option<CompressedValues>,
    mut dropped: DroppedVersions,
) -> Result<(), Error> {
    let mut changes = Rows::open(txn, TableId::Changes, &meta.sums)?;
    dropped.removed.sort_unstable();
    dropped.skipped.sort_unstable();
    changes.remove_versions(&dropped.removed)?;

    let mut page = Page::last_of(&changes.table)?;
    let mut rows = Vec::new();
    let mut bytes = 0;
    for pending in value_form::pending_changes(memtable, values, precompressed) {
        let is_skipped = dropped.skipped.binary_search(&pending.change.at).is_ok();
        if !is_skipped {
            bytes += pending.push_rows(txn, meta, &mut page, &mut rows);
        }
        if bytes >= APPEND_BYTES && page.is_settled() {
            changes.append(&rows)?;
            rows.clear();
            bytes = 0;
        }
    }

    changes.append(&rows)?;
    changes.close(&mut meta.sums);
    Ok(())
}

/// Writes `index` key by key, and adds up the effects.
struct IndexWriter {
    /// The edits that are still to be made, in ascending order.
    edits: Vec<Edit>,
    totals: Totals,
    /// The space reserved for deleting the keys that were created, less that for the keys that were deleted.
    living: RowCount,
    /// How many more versions this flush may remove from the database file.
    drops_left: usize,
    dropped: DroppedVersions,
    report: FlushReport,
}

impl IndexWriter {
    /// Adds the `changes` of a key to its rows, and drops what a compaction at `compacted` deletes.
    fn write_key(
        &mut self,
        index: &IndexTables<'_>,
        rows: &mut RowCursor<'_, impl ReadableTable<&'static [u8], &'static [u8]>>,
        key: &Bytes,
        changes: &[Arc<Change>],
        compacted: Revision,
    ) -> Result<(), Error> {
        let prefix = layout::key_prefix(key);
        let in_db = KeyVersions::find(rows, &prefix, compacted, self.drops_left)?;
        let in_memtable: Vec<VersionSummary> = changes.iter().map(|change| VersionSummary::of(change)).collect();
        let plan = DropPlan::new(&in_memtable, &in_db, compacted, || index.has_kept_rows(&prefix))?;

        let newest = in_memtable.last().copied();
        self.count_bytes(key, in_db.newest, newest, &plan);
        self.count_living_key(&prefix, in_db.newest, newest);

        let mut gone: Vec<RevisionPair> = plan.remove.iter().map(|version| version.at).collect();
        gone.sort_unstable();
        let stays = |change: &&Arc<Change>| plan.write.binary_search_by_key(&change.at, |version| version.at).is_ok();
        let added = changes.iter().filter(stays).map(|change| layout::version_at(change));
        index_rows::change(&mut self.edits, &prefix, in_db.rows, &gone, added)?;

        self.drops_left = self.drops_left.saturating_sub(plan.remove.len());
        self.dropped.removed.extend(gone);
        self.dropped.skipped.extend(plan.skip.iter().map(|version| version.at));
        Ok(())
    }

    /// Updates the totals and the report. `old` and `new` are the key's newest version before and after the flush.
    fn count_bytes(&mut self, key: &Bytes, old: Option<VersionSummary>, new: Option<VersionSummary>, plan: &DropPlan) {
        let bytes = |version: &VersionSummary| key.len() as u64 + version.value_bytes;
        let Totals { live_bytes: live, dead_bytes: dead } = &mut self.totals;

        // Only a key's newest version can be live, and that version is now in the memtable.
        if let Some(old) = old
            && !old.tombstone
        {
            *live = live.saturating_sub(bytes(&old));
            *dead += bytes(&old);
        }
        for version in &plan.write {
            let is_newest = new.is_some_and(|new| new.at == version.at);
            if is_newest && !version.tombstone {
                *live += bytes(version);
            } else {
                *dead += bytes(version);
            }
        }
        for version in &plan.remove {
            *dead = dead.saturating_sub(bytes(version));
        }

        self.report.versions_written += plan.write.len() as u64;
        self.report.versions_dropped += (plan.skip.len() + plan.remove.len()) as u64;
    }

    /// Reserves the space for deleting a key that is created, and releases it for a key that is deleted.
    fn count_living_key(&mut self, prefix: &[u8], old: Option<VersionSummary>, new: Option<VersionSummary>) {
        let is_put = |newest: Option<VersionSummary>| newest.is_some_and(|version| !version.tombstone);
        match (is_put(old), is_put(new)) {
            (false, true) => self.living.add(RowCount::of_living_key(prefix)),
            (true, false) => self.living.subtract(RowCount::of_living_key(prefix)),
            _ => {}
        }
    }
}

/// A flush into a copy of the database file: writes all versions of a memtable, but no small tables. `changes` has the
/// versions' rows of that table, taken from the original.
pub(crate) fn write_changes(
    txn: &DbTxn<'_>,
    before: &Meta,
    memtable: &MemtableData,
    changes: &[Row],
) -> Result<Meta, Error> {
    assert_continues(before, memtable);
    let mut meta = Meta { applied: memtable.applied, ..*before };

    write_index(txn, &mut meta, memtable, &OldestRetained::even(RETAIN_ALL))?;

    let mut table = Rows::open(txn, TableId::Changes, &meta.sums)?;
    table.append(changes)?;
    table.close(&mut meta.sums);
    Ok(meta)
}

/// The most versions that the flush of this memtable removes from the database file.
pub(super) fn drops_max(memtable: &MemtableData) -> usize {
    small!(DROPS_PER_CHANGE * memtable.changes.len() + DROPS_MIN, 1)
}

/// Asserts that the memtable is newer than the database file, and lists each change both by key and in revision order.
fn assert_continues(before: &Meta, memtable: &MemtableData) {
    let old = &before.applied;
    let new = &memtable.applied;
    assert!(
        new.position >= old.position,
        "the memtable ends at WAL position {}, but base is already at {}",
        new.position,
        old.position
    );
    assert!(new.compacted >= old.compacted, "the memtable has a lower compacted revision than base");
    if let Some(first) = memtable.changes.first() {
        assert!(
            first.at.main > old.revision,
            "the memtable begins at revision {}, but base is already at {}",
            first.at.main,
            old.revision
        );
    }

    let by_key: usize = memtable.keys.values().map(|changes| changes.len()).sum();
    assert_eq!(by_key, memtable.changes.len(), "the memtable lists each change both by key and in revision order");
}
