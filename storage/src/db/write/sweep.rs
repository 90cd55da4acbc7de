//! The sweep: the half of an MVCC compaction that deletes rows.
//!
//! A compaction at revision C only records C, and the sweep follows in the background. **It deletes a version below C
//! if it is a tombstone, or if the key has a newer version at or below C.** Everything else stays: the values that a
//! read at C sees, and the changes that a watch from C delivers.
//!
//! `is_garbage` is this rule. A deleted version loses its entry in the key's row of `index`, and its rows in `changes`.
//! A row of `index` is deleted with its last entry.
//!
//! | version of a key | compact 3 | compact 4 | compact 5 |
//! |---|---|---|---|
//! | put at 2 | deleted | deleted | deleted |
//! | put at 3 | stays | deleted | deleted |
//! | tombstone at 4 | stays | stays | deleted |
//! | put at 5 | stays | stays | stays |
//!
//! **A flush drops versions too.** It applies the same rule to the keys that it writes anyway (`drop_plan.rs`). The
//! sweep finds all other keys: it reads `changes` in revision order, from a cursor that is stored in `meta`.
//!
//! With kept history, the oldest retained revision takes the role of C. `gap_sweep.rs` then sweeps the keys whose
//! history is not kept, and moves the old rows of all others out of `index`. A pin, such as a running snapshot's,
//! lowers C too: the caller passes the lowest pin as `compacted`.

use std::collections::BTreeMap;

use redb::ReadableTable;

use super::index_rows::{self, KeyRow};
use super::move_rows::MovePlan;
use super::{busy_gap, gap_sweep};
use crate::db::file::errors::InTable;
use crate::db::read::old_versions::VersionSummary;
use crate::db::read::row_owner::RowOwner;
use crate::db::schema::kept_index::IndexTables;
use crate::db::schema::layout;
use crate::db::schema::meta::Meta;
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::{KeptHistory, SweepReport};
use crate::model::error::Error;
use crate::model::history::{OldVersions, OldestRetained};
use crate::model::types::{Revision, RevisionPair};

/// A step ends early once the keys that it has read take this many bytes.
const KEY_BYTES_MAX: usize = 16 << 20;

/// A version that the sweep has read from `changes`.
pub(super) struct Visit {
    pub(super) at: RevisionPair,
    pub(super) key: Vec<u8>,
    tombstone: bool,
}

/// The outcome of `advance`.
pub(super) struct Advanced {
    /// The new `meta`, which is not written yet.
    pub(super) meta: Meta,
    pub(super) report: SweepReport,
    pub(super) visits: Vec<Visit>,
}

/// The garbage of one key.
#[derive(Default)]
struct KeyGarbage {
    /// Newest first.
    versions: Vec<VersionSummary>,
    /// The rows that contain these versions, newest first: those of `index`, and those of `kept_index`.
    rows: [Vec<KeyRow>; 2],
}

/// True if a compaction at `compacted` deletes the version at `at`. `visited` is a version of the same key, at or below
/// `compacted`. Versions after `visited` are decided when the sweep reaches them.
fn is_garbage(at: RevisionPair, visited: &Visit, compacted: Revision) -> bool {
    let is_replaced = at < visited.at;
    let is_tombstone = at == visited.at && visited.tombstone;
    at.main < compacted && (is_replaced || is_tombstone)
}

/// Sweeps about `rows_max` versions without committing. Returns the new `meta`.
///
/// Sweeps up to the oldest retained revision, which without kept history is `compacted`. Once that is done, sweeps the
/// keys whose history is not kept up to `compacted`.
pub(crate) fn step(
    txn: &DbTxn<'_>,
    before: &Meta,
    compacted: Revision,
    rows_max: usize,
    moves: &MovePlan,
) -> Result<(Meta, SweepReport), Error> {
    let kept = KeptHistory::read_in(txn.redb, before)?;
    let upto = kept.as_ref().map_or(compacted, |kept| kept.oldest_retained.min(compacted));
    let has_caught_up = before.cursor.main >= upto.min(before.applied.revision);

    let Advanced { meta, report, .. } = match kept {
        Some(kept) if has_caught_up => gap_sweep::step(txn, before, kept, compacted, rows_max, moves)?,
        _ => advance(txn, before, &OldestRetained::even(upto), OldVersions::Deleted, upto, rows_max)?,
    };

    failpoint!(SweepCursor, Err);
    meta.write(txn.redb)?;
    Ok((meta, report))
}

/// Moves the cursor of `before` towards `target` by about `rows_max` versions, and deletes the garbage of their keys.
///
/// `oldest_retained` gives each key its revision C of the rule; it is `target` for all keys, unless kept history has
/// gaps. Only `busy_gap.rs` limits the garbage by `versions`; all other callers pass `OldVersions::Deleted`, which
/// includes every kind.
///
/// Invariant: below the cursor that `step` passes, each key has at most one version, unless its rows of `index` are
/// corrupt. That version is a put, or was written exactly at C. `gap_sweep.rs` and `busy_gap.rs` pass cursors of their
/// own, which promise this only for the keys of their gaps.
///
/// Each table loses its rows in key order. So a commit changes each page once, however many rows the page loses, and a
/// page that redb's cache has evicted is not read and written again.
pub(super) fn advance(
    txn: &DbTxn<'_>,
    before: &Meta,
    oldest_retained: &OldestRetained,
    versions: OldVersions,
    target: Revision,
    rows_max: usize,
) -> Result<Advanced, Error> {
    let mut meta = *before;
    let mut index = IndexTables::open(txn, &meta)?;
    let mut changes = Rows::open(txn, TableId::Changes, &meta.sums)?;

    // Read the next versions from `changes`. Revisions that are not flushed yet wait for a later step.
    let upto = target.min(before.applied.revision);
    let visits = next_visits(&index, &changes, meta.cursor, upto, rows_max)?;
    let last = visits.last().map(|visit| visit.at.main);
    let done = last.is_none_or(|last| last >= upto);

    // A key's newest visit supersedes its other visits, and whatever earlier steps have left of the key.
    let due = visits.iter().filter(|visit| visit.at.main <= oldest_retained.of(&visit.key));
    let newest_by_key: BTreeMap<&[u8], &Visit> = due.map(|visit| (visit.key.as_slice(), visit)).collect();

    // Delete the garbage from `index`.
    let mut removed = Vec::new();
    for visit in newest_by_key.into_values() {
        let prefix = layout::key_prefix(&visit.key);
        let compacted = oldest_retained.of(&visit.key).min(target);
        let garbage = find_garbage(&index, &prefix, visit, versions, compacted)?;
        for version in &garbage.versions {
            let bytes = visit.key.len() as u64 + version.value_bytes;
            meta.totals.dead_bytes = meta.totals.dead_bytes.saturating_sub(bytes);
        }

        let mut gone: Vec<RevisionPair> = garbage.versions.iter().map(|version| version.at).collect();
        gone.sort_unstable();
        for (table, rows) in std::iter::once(&mut index.present).chain(&mut index.kept).zip(garbage.rows) {
            index_rows::remove(table, &prefix, rows, &gone)?;
        }
        removed.extend(gone);
    }

    // Delete the same versions from `changes`.
    removed.sort_unstable();
    for at in &removed {
        changes.remove_version(*at)?;
    }

    let report = SweepReport { rows_visited: visits.len() as u64, versions_dropped: removed.len() as u64, done };
    index.close(&mut meta)?;
    changes.close(&mut meta.sums);

    // A tombstone exactly at the compacted revision stays, so the next compaction must visit that revision again.
    let next = if done { upto } else { last.map_or(upto, Revision::next) };
    meta.cursor = meta.cursor.max(RevisionPair { main: next, sub: 0 });
    Ok(Advanced { meta, report, visits })
}

/// Reads about `rows_max` versions from `changes`, from the cursor up to the revision `upto`.
///
/// It never splits a revision, so the cursor is always at the start of one. It never stops just before `upto` either,
/// because a cursor at `upto` means that `upto` was visited.
fn next_visits(
    index: &IndexTables<'_>,
    changes: &Rows<'_>,
    cursor: RevisionPair,
    upto: Revision,
    rows_max: usize,
) -> Result<Vec<Visit>, Error> {
    let mut visits: Vec<Visit> = Vec::new();
    if cursor.main > upto {
        return Ok(visits);
    }

    let start = layout::change_key(cursor);
    let end = layout::change_key(RevisionPair::last_of(upto));
    let mut key_bytes = 0;
    for row in changes.table.range::<&[u8]>(start.as_slice()..=end.as_slice()).in_table("history")? {
        let (row_key, row) = row.in_table("history")?;
        if layout::is_chunk(row_key.value()) {
            continue;
        }

        let at = layout::read_change_key(row_key.value())?;
        let has_enough = (visits.len() >= rows_max || key_bytes >= KEY_BYTES_MAX) && at.main < upto;
        if has_enough && visits.last().is_some_and(|last| last.at.main != at.main) {
            break;
        }

        let owner = RowOwner::of(index.tables(), row_key.value(), row.value())?;
        key_bytes += owner.key.len();
        visits.push(Visit { at, key: owner.key.into_owned(), tombstone: owner.is_tombstone });
    }
    Ok(visits)
}

/// Applies `is_garbage` to the visited version and to the older versions of its key.
fn find_garbage(
    index: &IndexTables<'_>,
    prefix: &[u8],
    visit: &Visit,
    versions: OldVersions,
    compacted: Revision,
) -> Result<KeyGarbage, Error> {
    let start = layout::index_key(prefix, visit.at);
    let end = layout::after_key(prefix);
    let mut garbage = KeyGarbage::default();
    let mut newer_is_tombstone = false;

    for (table, rows) in index.tables().zip(&mut garbage.rows) {
        for row in table.range::<&[u8]>(start.as_slice()..end.as_slice()).in_table("index")? {
            let (row_key, row) = row.in_table("index")?;
            let Ok(row) = KeyRow::read(row_key.value(), row.value()) else {
                // The corrupt row stays, and so do the older rows; the scrub reports it. A visited tombstone must then
                // stay too, or their puts would reappear.
                garbage.versions.retain(|version| version.at != visit.at);
                return Ok(garbage);
            };

            let found_before = garbage.versions.len();
            for version in row.versions.iter().rev().map(VersionSummary::of_version) {
                let is_spared = busy_gap::spares(versions, version, newer_is_tombstone);
                if is_garbage(version.at, visit, compacted) && !is_spared {
                    garbage.versions.push(version);
                }
                newer_is_tombstone = version.tombstone;
            }
            if garbage.versions.len() > found_before {
                rows.push(row);
            }
        }
    }
    Ok(garbage)
}
