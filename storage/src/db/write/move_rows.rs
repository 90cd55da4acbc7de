//! Moves rows between `index` and `kept_index`; `schema/kept_index.rs` has the rules.
//!
//! A move changes no row, so the sums, the counts and a running scrub do not learn of it.

use redb::{ReadableTable, Table};

use crate::db::file::errors::InTable;
use crate::db::read::successions::Visit;
use crate::db::schema::kept_index;
use crate::db::schema::layout;
use crate::db::schema::meta::Meta;
use crate::db::schema::row_cursor::RowCursor;
use crate::db::schema::sorted_edits::{Edit, edit_sorted, long_run_rows};
use crate::db::schema::tables::{KEPT_INDEX, TableId};
use crate::db::schema::transaction::DbTxn;
use crate::db::usage::scattered_bytes;
use crate::db::{Db, Feature};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// A move leaves this much of the volume to the commits that free space.
const RESERVE_BYTES: u64 = 32 << 20;
/// The bytes of moving rows that are in memory at once.
const BATCH_BYTES: usize = 512 << 10;

type IndexTable<'t> = Table<'t, &'static [u8], &'static [u8]>;

/// What a step of the sweep knows about its moves before its commit.
#[derive(Debug)]
pub(crate) struct MovePlan {
    /// The disk space that the other work of the step leaves.
    spare_bytes: u64,
    file_bytes: u64,
    /// Changes that are known to end no row, in ascending order. Their keys need no lookup.
    ending_no_row: Vec<RevisionPair>,
}

/// The rows that are to move.
#[derive(Debug, Default)]
struct Moves {
    /// In ascending order.
    runs: Vec<Run>,
    rows: usize,
    bytes: u64,
}

/// The keys of adjacent rows. redb removes a few rows faster one by one, and many as a range.
#[derive(Debug)]
enum Run {
    Short(Vec<Vec<u8>>),
    Long { first: Vec<u8>, last: Vec<u8>, rows: usize },
}

impl Run {
    fn push(&mut self, key: &[u8]) {
        match self {
            Run::Short(keys) if keys.len() + 1 < long_run_rows() => keys.push(key.to_vec()),
            Run::Short(keys) => {
                *self = Run::Long { rows: keys.len() + 1, first: keys.swap_remove(0), last: key.to_vec() };
            }
            Run::Long { last, rows, .. } => {
                key.clone_into(last);
                *rows += 1;
            }
        }
    }
}

impl Moves {
    /// Adds a row. `is_adjacent` says that it follows the last added row directly.
    fn add(&mut self, (key, row): (&[u8], &[u8]), is_adjacent: bool) {
        match self.runs.last_mut() {
            Some(run) if is_adjacent => run.push(key),
            _ => self.runs.push(Run::Short(vec![key.to_vec()])),
        }
        self.rows += 1;
        self.bytes += (key.len() + row.len()) as u64;
    }

    /// The most disk space that the moves take. Each run changes its first and last page. In `target`, it changes at
    /// most one page for each of its rows, and one more than the stored rows that lie among them. Errors: `Io`.
    fn worst_bytes(&self, target: &IndexTable<'_>, file_bytes: u64) -> Result<u64, Error> {
        let mut pages = 2 * self.runs.len();
        for run in &self.runs {
            pages += match run {
                Run::Short(keys) => keys.len(),
                Run::Long { first, last, rows } => {
                    let among = target.range(first.as_slice()..=last.as_slice()).in_table("index")?;
                    1 + among.take(*rows).count()
                }
            };
        }
        Ok(scattered_bytes(pages, file_bytes) + 2 * self.bytes)
    }
}

/// Moves the rows of the visited keys that have ended at `upto` to `kept_index`. If space is short, the rows
/// stay until they expire or a defragmentation moves them. Errors: `Io`, `Corrupt`.
pub(super) fn move_ended(
    txn: &DbTxn<'_>,
    meta: &mut Meta,
    visits: &[Visit],
    upto: Revision,
    plan: &MovePlan,
) -> Result<(), Error> {
    assert!(upto <= meta.moved_upto, "reads below revision {upto} would miss the moved rows");
    let may_end_row = |visit: &&Visit| plan.ending_no_row.binary_search(&visit.at).is_err();
    let mut keys: Vec<&[u8]> = visits.iter().filter(may_end_row).map(|visit| visit.key.as_slice()).collect();
    keys.sort_unstable();
    keys.dedup();

    let mut index = txn.redb.open_table(TableId::Index.definition()).in_table("index")?;
    let moves = find_ended(&index, &keys, upto)?;
    if moves.rows == 0 {
        return Ok(());
    }

    let mut kept = txn.redb.open_table(KEPT_INDEX).in_table("index")?;
    if moves.worst_bytes(&kept, plan.file_bytes)? > plan.spare_bytes {
        return Ok(());
    }

    meta.features = meta.features.with(Feature::KeptIndex, true);
    move_runs(&moves, &mut index, &mut kept)
}

/// Finds the rows of `keys` (ascending) that have ended at `upto`. A key with a corrupt row keeps all its rows.
fn find_ended(index: &IndexTable<'_>, keys: &[&[u8]], upto: Revision) -> Result<Moves, Error> {
    let mut moves = Moves::default();
    let mut cursor = RowCursor::new(index, "index");
    // True while the cursor is at the row after the last one that moves.
    let mut is_adjacent = false;
    let mut rows = Vec::new();

    for key in keys {
        // Go to the row that a read at `upto` finds.
        let prefix = layout::key_prefix(key);
        is_adjacent &= cursor.skip_to(&layout::index_key(&prefix, RevisionPair::last_of(upto)))?;

        rows.clear();
        while let Some(row) = cursor.next_with(&prefix)? {
            rows.push(row);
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
    let mut batch: Vec<Edit> = Vec::new();
    let mut batch_bytes = 0;
    let mut rows_moved = 0;
    let mut insert = |key: &[u8], row: &[u8]| {
        batch.push((key.to_vec(), Some(row.to_vec())));
        batch_bytes += key.len() + row.len();
        rows_moved += 1;
        if batch_bytes < BATCH_BYTES {
            return Ok(());
        }
        batch_bytes = 0;
        insert_new(to, &std::mem::take(&mut batch))
    };

    for run in &moves.runs {
        match run {
            Run::Short(keys) => {
                for key in keys {
                    let row = from.remove(key.as_slice()).in_table("index")?;
                    insert(key, row.ok_or_else(|| layout::not_found("index", key))?.value())?;
                }
            }
            Run::Long { first, last, .. } => {
                let range = first.as_slice()..=last.as_slice();
                for row in from.extract_if(range, |_, _| true).in_table("index")? {
                    let (key, row) = row.in_table("index")?;
                    insert(key.value(), row.value())?;
                }
            }
        }
    }

    if rows_moved != moves.rows {
        return Err(Error::corrupt("index", format!("a lookup finds {rows_moved} of {} rows", moves.rows)));
    }
    insert_new(to, &batch)
}

/// Errors: `Corrupt` if the table has one of the rows already; `Io`.
fn insert_new(table: &mut IndexTable<'_>, rows: &[Edit]) -> Result<(), Error> {
    edit_sorted(table, "index", rows, &mut |(key, _), old| {
        old.map_or(Ok(()), |_| Err(layout::out_of_order("index", key)))
    })
}

impl Db {
    /// Plans the moves of a commit whose other work takes `taken_bytes` of the disk. Errors: `Io`.
    pub(in crate::db) fn plan_moves(
        &self,
        taken_bytes: u64,
        ending_no_row: Vec<RevisionPair>,
    ) -> Result<MovePlan, Error> {
        let spare_bytes = self.free_bytes()?.saturating_sub(taken_bytes + RESERVE_BYTES);
        Ok(MovePlan { spare_bytes, file_bytes: self.size_bytes(), ending_no_row })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    #[test]
    fn adjacent_rows_need_a_page_each_only_if_stored_rows_lie_among_them() {
        let database = redb::Builder::new().create_with_backend(InMemoryBackend::new()).unwrap();
        let txn = database.begin_write().unwrap();
        let mut target = txn.open_table(KEPT_INDEX).unwrap();
        for nth in 0..1000 {
            target.insert(format!("old/{nth:04}").as_bytes(), b"".as_slice()).unwrap();
        }

        for (prefix, pages) in [("new", 3), ("old", 1002)] {
            let mut moves = Moves::default();
            for nth in 0..1000 {
                moves.add((format!("{prefix}/{nth:04}+").as_bytes(), b""), true);
            }
            assert_eq!(moves.worst_bytes(&target, u64::MAX), Ok(scattered_bytes(pages, u64::MAX) + 2 * moves.bytes));
        }
    }
}
