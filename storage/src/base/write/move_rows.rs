//! Moves rows between `index` and `kept_index`; `schema/kept_index.rs` has the rules.
//!
//! A move changes no row, so the sums, the counts and a running scrub do not learn of it.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use redb::{CursorError, ReadableTable, ReadableTableMetadata, Table};

use super::commit_size::commit_bytes;
use crate::api::error::Error;
use crate::api::types::{Revision, RevisionPair};
use crate::base::file::errors::{InTable, fault};
use crate::base::read::scan::SEEK_AFTER_ROWS;
use crate::base::schema::kept_index;
use crate::base::schema::layout::{self, Row};
use crate::base::schema::meta::Meta;
use crate::base::schema::tables::{KEPT_INDEX, TableId};
use crate::base::schema::transaction::{self, BaseTxn};
use crate::base::usage::scattered_bytes;
use crate::base::{Base, Feature, open};
use crate::fs::FileSystem;

/// A move leaves this much of the volume to the commits that free space.
const RESERVE_BYTES: u64 = 32 << 20;
/// The cache of a merge. Each of its commits changes few pages twice.
const MERGE_CACHE_BYTES: usize = 32 << 20;

type IndexTable<'t> = Table<'t, &'static [u8], &'static [u8]>;

/// The disk space that a step of the sweep leaves for moving rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpareSpace {
    bytes: u64,
    file_bytes: u64,
}

/// The rows that are to move.
#[derive(Debug, Default)]
struct Moves {
    /// The first and the last row key of each run of adjacent rows, in ascending order.
    runs: Vec<(Vec<u8>, Vec<u8>)>,
    rows: usize,
    bytes: u64,
}

impl Moves {
    /// Adds a row. `is_adjacent` says that it follows the last added row directly.
    fn add(&mut self, (key, row): (&[u8], &[u8]), is_adjacent: bool) {
        match self.runs.last_mut() {
            Some((_, last)) if is_adjacent => key.clone_into(last),
            _ => self.runs.push((key.to_vec(), key.to_vec())),
        }
        self.rows += 1;
        self.bytes += (key.len() + row.len()) as u64;
    }

    /// The most disk space that the moves take. Each run changes its first and last page, and each row may go
    /// to another page of a table with `target_rows` rows.
    fn worst_bytes(&self, target_rows: u64, file_bytes: u64) -> u64 {
        let target_pages = self.rows.min(usize::try_from(target_rows).unwrap_or(usize::MAX));
        scattered_bytes(2 * self.runs.len() + target_pages, file_bytes) + 2 * self.bytes
    }
}

/// Moves the rows of these keys that have ended at `upto` to `kept_index`. If `spare` is too little, the rows
/// stay until they expire or a defragmentation moves them. Errors: `Io`, `Corrupt`.
pub(super) fn move_ended<'k>(
    txn: &BaseTxn<'_>,
    meta: &mut Meta,
    keys: impl Iterator<Item = &'k [u8]>,
    upto: Revision,
    spare: SpareSpace,
) -> Result<(), Error> {
    assert!(upto <= meta.moved_upto, "reads below revision {upto} would miss the moved rows");
    let mut keys: Vec<&[u8]> = keys.collect();
    keys.sort_unstable();
    keys.dedup();

    let mut index = txn.redb.open_table(TableId::Index.definition()).in_table("index")?;
    let moves = find_ended(&index, &keys, upto)?;
    if moves.rows == 0 {
        return Ok(());
    }

    let mut kept = txn.redb.open_table(KEPT_INDEX).in_table("index")?;
    if moves.worst_bytes(kept.len().in_table("index")?, spare.file_bytes) > spare.bytes {
        return Ok(());
    }

    meta.features = meta.features.with(Feature::KeptIndex, true);
    move_runs(&moves, &mut index, &mut kept)
}

/// Finds the rows of `keys` (ascending) that have ended at `upto`. A key with a corrupt row keeps all its rows.
fn find_ended(index: &IndexTable<'_>, keys: &[&[u8]], upto: Revision) -> Result<Moves, Error> {
    let mut moves = Moves::default();
    let mut cursor = index.lower_bound(Bound::<&[u8]>::Unbounded).in_table("index")?;
    let mut next = cursor.next().in_table("index")?;
    // True while `next` is the row after the last one that moves.
    let mut is_adjacent = false;
    let mut rows = Vec::new();

    for key in keys {
        // Go to the row that a read at `upto` finds. The keys of one step are often neighbours.
        let prefix = layout::key_prefix(key);
        let start = layout::index_key(&prefix, RevisionPair::last_of(upto));
        let mut rows_skipped = 0;
        while next.as_ref().is_some_and(|(key, _)| key.value() < start.as_slice()) {
            if rows_skipped == SEEK_AFTER_ROWS {
                cursor = index.lower_bound(Bound::Included(start.as_slice())).in_table("index")?;
            }
            next = cursor.next().in_table("index")?;
            rows_skipped += 1;
            is_adjacent = false;
        }

        rows.clear();
        while let Some(row) = next.take_if(|(key, _)| key.value().starts_with(&prefix)) {
            rows.push(row);
            next = cursor.next().in_table("index")?;
        }

        // The first row has ended only if it deletes the key. The older ones have ended where it begins.
        let rows = rows.iter().map(|(key, row)| (key.value(), row.value()));
        let Some((first_key, first_row)) = rows.clone().next() else { continue };
        let staying = usize::from(!kept_index::is_deleted_by(first_key, first_row, upto));
        let is_intact = || rows.clone().all(|(key, row)| layout::unseal("index", key, row).is_ok());
        if rows.len() == staying || !is_intact() {
            is_adjacent = false;
            continue;
        }

        is_adjacent &= staying == 0;
        for row in rows.skip(staying) {
            moves.add(row, is_adjacent);
            is_adjacent = true;
        }
    }
    Ok(moves)
}

/// Takes the rows of `moves` out of one table, and inserts them into the other.
fn move_runs(moves: &Moves, from: &mut IndexTable<'_>, to: &mut IndexTable<'_>) -> Result<(), Error> {
    /// The bytes of rows that are in memory at once.
    const BATCH_BYTES: usize = 512 << 10;

    let mut batch: Vec<Row> = Vec::new();
    let mut bytes = 0;
    let mut rows_moved = 0;
    for (first, last) in &moves.runs {
        let run = first.as_slice()..=last.as_slice();
        for row in from.extract_from_if::<&[u8], _>(run, |_, _| true).in_table("index")? {
            let (key, row) = row.in_table("index")?;
            batch.push((key.value().to_vec(), row.value().to_vec()));
            bytes += key.value().len() + row.value().len();
            rows_moved += 1;
            if bytes >= BATCH_BYTES {
                insert_sorted(to, &std::mem::take(&mut batch))?;
                bytes = 0;
            }
        }
    }

    if rows_moved != moves.rows {
        return Err(Error::corrupt("index", format!("a lookup finds {rows_moved} of {} rows", moves.rows)));
    }
    insert_sorted(to, &batch)
}

/// Inserts new rows in ascending order. Those between the same two stored rows go in together, which packs their pages.
fn insert_sorted(table: &mut IndexTable<'_>, mut rows: &[Row]) -> Result<(), Error> {
    while let Some((first, _)) = rows.first() {
        let mut gap = table.upper_bound_mut(Bound::Included(first.as_slice())).in_table("index")?;
        let fitting = match gap.peek_next().in_table("index")? {
            Some((end, _)) => rows.partition_point(|(key, _)| key.as_slice() < end.value()).max(1),
            None => rows.len(),
        };

        let (run, rest) = rows.split_at(fitting);
        for (key, row) in run {
            gap.insert_before(key.as_slice(), row.as_slice()).map_err(|error| match error {
                CursorError::UnorderedKey => layout::out_of_order("index", key),
                other => fault("index", other.into()),
            })?;
        }
        gap.close().in_table("index")?;
        rows = rest;
    }
    Ok(())
}

/// Moves all rows of `kept_index` back to `index`, so that release 0.7.0 opens the file. No process may have it open.
/// Returns the number of rows. After an interruption the file is valid, and another call moves the rest. Errors:
/// `NoSpace`, `Corrupt`, `Io`.
pub(crate) fn merge_kept_index(fs: &Arc<dyn FileSystem>, file: &Path) -> Result<u64, Error> {
    if !open::stored_features(fs, file)?.has(Feature::KeptIndex) {
        return Ok(0);
    }

    let base = Base::open(fs, file, MERGE_CACHE_BYTES)?;
    let mut rows = 0;
    while base.meta().features.has(Feature::KeptIndex) {
        rows += base.merge_step().map_err(|error| base.named(error)).inspect_err(|_| base.halt())?;
    }
    open::close(base).map(|()| rows)
}

impl Base {
    /// The space for moves in a commit whose other work takes `taken_bytes`. Errors: `Io`.
    pub(in crate::base) fn spare_space(&self, taken_bytes: u64) -> Result<SpareSpace, Error> {
        let bytes = self.free_bytes()?.saturating_sub(taken_bytes + RESERVE_BYTES);
        Ok(SpareSpace { bytes, file_bytes: self.size_bytes() })
    }

    /// Moves the first rows of `kept_index` back, in one durable commit. They are the newest of their keys.
    fn merge_step(&self) -> Result<u64, Error> {
        let _commit = self.guard.begin_commit()?;
        let mut meta = *self.meta();
        let rows = transaction::durably(&self.database, |txn| {
            let mut index = txn.open_table(TableId::Index.definition()).in_table("index")?;
            let mut kept = txn.open_table(KEPT_INDEX).in_table("index")?;

            let mut moves = Moves::default();
            for row in kept.iter().in_table("index")? {
                let (key, row) = row.in_table("index")?;
                moves.add((key.value(), row.value()), true);
                if moves.bytes >= commit_bytes(self.cache_bytes) as u64 {
                    break;
                }
            }
            let worst = moves.worst_bytes(index.len().in_table("index")?, self.size_bytes());
            open::reserve(&self.fs, &self.file, &self.backend, worst)?;
            move_runs(&moves, &mut kept, &mut index)?;

            if kept.is_empty().in_table("index")? {
                meta.features = meta.features.with(Feature::KeptIndex, false);
                meta.moved_upto = Revision(0);
            }
            meta.write(txn).map(|()| moves.rows as u64)
        })?;
        *self.meta() = meta;
        Ok(rows)
    }
}
