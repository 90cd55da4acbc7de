//! The sweep: the half of an MVCC compaction that deletes rows.
//!
//! A compaction at revision C only records C in the WAL, and the sweep follows in the background. **It deletes a
//! version below C if it is a tombstone, or if the key has a newer version at or below C.** Everything else stays: the
//! values that a read at C sees, and the changes that a watch from C delivers.
//!
//! `is_garbage` is this rule. A deleted version loses its entry in the table `index`, which is sorted by key, and its
//! rows in the table `changes`, which is sorted by revision.
//!
//! | version of a key | compact 3 | compact 4 | compact 5 |
//! |---|---|---|---|
//! | put at 2 | deleted | deleted | deleted |
//! | put at 3 | stays | deleted | deleted |
//! | tombstone at 4 | stays | stays | deleted |
//! | put at 5 | stays | stays | stays |
//!
//! # Kept history, and the three passes
//!
//! *Kept history* is the compacted versions that stay for a while, so that a mistake can be inspected and undone.
//! etcd's reads and watches still fail below the compacted revision. Kept history reaches back to the *oldest retained
//! revision*, which `engine/maintain/oldest_retained.rs` raises as versions outlive the `HistoryPolicy`'s retention.
//!
//! A *gap* is a range of keys whose kept history begins later than that. Either the keys are *excluded*: the policy
//! skips them, or a `Forget` command has named them. Or their oldest versions were *evicted* to free space.
//!
//! Each pass visits the changes from a cursor of its own (`visits.rs`), and applies the rule with its own C. All three call `run`.
//!
//! | pass | runs up to | does |
//! |---|---|---|
//! | `expire` | the oldest retained revision | deletes the garbage of all keys |
//! | `retire` | the compacted revision | deletes the garbage of excluded keys, applies a server's rule, and moves the other old rows to `kept_index` |
//! | `evict` | a target, for one range | deletes kept history early, when it lacks space, and records that gap |
//!
//! `kept_index` has the rows that only kept history needs, out of the way of etcd's reads. `evict` first takes only the
//! versions that a put has replaced. It takes tombstones, and the put before each, only if that is not enough.
//!
//! Without kept history, the oldest retained revision is the compacted one, and only `expire` runs.
//!
//! # What must hold
//!
//! - **C is durable first.** A crash must not bring back a revision whose versions are gone. The compacted revision is
//!   in the WAL, and the oldest retained one in the database file, before a pass learns of them.
//! - **A step is one commit,** with its cursor. After a crash the pass goes on from its last step.
//! - **No pass overtakes the flush.** Its cursor would skip the versions that are still in a memtable.
//! - **A running read is not affected.** Its redb transaction still sees the deleted rows. Work that spans several
//!   transactions, such as a snapshot, *pins* its revision, and the caller lowers `compacted` to the lowest pin.
//!
//! A flush applies the same rule to the keys that it writes anyway (`drop_plan.rs`), so the sweep often finds less.

use std::collections::HashMap;

use redb::ReadableTable;

use super::index_rows::{self, KeyRow};
use super::visits::next_visits;
use crate::db::read::old_versions::VersionSummary;
use crate::db::read::successions::Visit;
use crate::db::schema::kept_index::IndexTables;
use crate::db::schema::layout;
use crate::db::schema::meta::Meta;
use crate::db::schema::row_cursor::RowCursor;
use crate::db::schema::sorted_edits::is_batch;
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::{Db, KeptHistory, SweepReport};
use crate::model::error::Error;
use crate::model::history::{HistoryGap, OldVersions, OldestRetained, SweepRule};
use crate::model::request::KeyRange;
use crate::model::types::{Revision, RevisionPair};

/// One step of a pass.
pub(super) struct Pass<'a> {
    /// Below this cursor, the pass has deleted all its garbage: each of its keys has at most one version there, unless
    /// the pass spares deletions or the key's rows are corrupt.
    pub(super) cursor: RevisionPair,
    /// The revision at which the pass is done.
    pub(super) target: Revision,
    pub(super) rule: Rule<'a>,
    /// About how many versions the step visits. It bounds the commit, for which a flush may have to wait.
    pub(super) rows_max: usize,
}

/// Which versions a pass may delete.
pub(super) enum Rule<'a> {
    /// Those of all keys, up to the target.
    Expire,
    /// Those of each key up to its own oldest retained revision, which lies ahead of the cursor only in a gap. And of
    /// the keys in the map, those that end with the given visit.
    Retire(&'a OldestRetained, &'a HashMap<Vec<u8>, RevisionPair>),
    /// Those of one range: only the replaced ones, or with `Deleted` also each tombstone and the put before it.
    Evict(&'a KeyRange, OldVersions),
}

impl Pass<'_> {
    /// The revision C for a visit; `None` if the pass leaves its key alone.
    fn compacted_for(&self, Visit { at, key, .. }: &Visit) -> Option<Revision> {
        match self.rule {
            Rule::Expire => Some(self.target),
            Rule::Retire(_, drops) if drops.get(key) == Some(at) => Some(self.target),
            Rule::Retire(oldest_retained, _) => Some(oldest_retained.of(key).min(self.target)),
            Rule::Evict(range, _) if range.contains(key) => Some(self.target),
            Rule::Evict(..) => None,
        }
    }

    /// True if each tombstone and the put before it must stay, so that a deleted key can still be restored.
    fn spares_deletions(&self) -> bool {
        matches!(self.rule, Rule::Evict(_, OldVersions::Replaced))
    }
}

/// The outcome of a step.
pub(super) struct Swept {
    /// Where the next step of the pass begins.
    pub(super) cursor: RevisionPair,
    pub(super) visits: Vec<Visit>,
    pub(super) report: SweepReport,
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
    debug_assert!(visited.at.main <= compacted, "a version above C replaces nothing that a read at C sees");
    let is_replaced = at < visited.at;
    let is_tombstone = at == visited.at && visited.tombstone;
    at.main < compacted && (is_replaced || is_tombstone)
}

/// Writes `meta`, with the cursors of a step.
pub(super) fn write_meta(txn: &DbTxn<'_>, meta: &Meta) -> Result<(), Error> {
    failpoint!(SweepCursor, Err);
    meta.write(txn.redb)
}

impl Db {
    /// Runs one step of `expire`, or of `retire` once `expire` has caught up, in one durable commit. It visits the next
    /// `rows_max` or so versions up to `compacted`. Errors, all fatal: `Io`, `Corrupt`.
    ///
    /// `expire` goes first, because `retire` would move rows that are about to be deleted.
    pub(crate) fn sweep(
        &self,
        compacted: Revision,
        rows_max: usize,
        rule: Option<&SweepRule>,
    ) -> Result<SweepReport, Error> {
        let rows_max = rows_max.max(1);
        let reader = self.reader()?;
        let kept = reader.kept().cloned();
        let target = kept.as_ref().map_or(compacted, |kept| kept.oldest_retained.min(compacted));
        if let Some(kept) = kept
            && reader.swept() >= target.min(reader.applied().revision)
        {
            return self.retire(reader, kept, compacted, rows_max, rule);
        }

        drop(reader);
        self.commit(|txn, before| {
            let mut meta = *before;
            let swept =
                run(txn, &mut meta, &Pass { cursor: before.cursor, target, rule: Rule::Expire, rows_max }, None)?;
            meta.cursor = swept.cursor;
            write_meta(txn, &meta)?;
            Ok((meta, swept.report))
        })
    }

    /// Deletes these versions of `range` towards `target`, which must be compacted and flushed. Visits about `rows_max`
    /// versions. Returns the revision at which the range's kept history now begins.
    ///
    /// The same commit records the gap, so no reader takes an evicted key for one that did not exist. Errors, all
    /// fatal: `Io`, `Corrupt`.
    pub(crate) fn evict(
        &self,
        range: &KeyRange,
        versions: OldVersions,
        target: Revision,
        rows_max: usize,
    ) -> Result<Revision, Error> {
        self.commit(|txn, before| {
            let Some(mut kept) = KeptHistory::read_in(txn.redb, before)? else { return Ok((*before, target)) };

            // This pass's cursor is the revision at which the range's kept history begins. A tombstone exactly there is
            // still stored, so that revision is visited again, unless tombstones are spared anyway.
            let skipped = match versions {
                OldVersions::Replaced => 1,
                OldVersions::Deleted => 0,
            };
            let cursor = RevisionPair { main: Revision(kept.begins_of(range, versions).0 + skipped), sub: 0 };

            let mut meta = *before;
            let pass = Pass { cursor, target, rule: Rule::Evict(range, versions), rows_max };
            let swept = run(txn, &mut meta, &pass, None)?;
            let begins = if swept.report.done { target } else { Revision(swept.cursor.main.0 - skipped) };

            kept.add_evicted(HistoryGap::evicted(range.clone(), begins, versions));
            kept.write(txn.redb)?;
            meta.write(txn.redb)?;
            Ok((meta, begins))
        })
    }
}

/// Runs one step of any pass: finds the next versions, and deletes the garbage of their keys. Updates
/// the sizes and checksums in `meta`. The caller stores the cursor. It passes `visits` if it has read all versions up to the
/// target already.
///
/// Each table loses its rows in key order, and neighbours together (`schema/sorted_edits.rs`). So a commit changes each
/// page once, and a page that has left redb's cache is not read and written again.
pub(super) fn run(
    txn: &DbTxn<'_>,
    meta: &mut Meta,
    pass: &Pass<'_>,
    visits: Option<Vec<Visit>>,
) -> Result<Swept, Error> {
    let mut index = IndexTables::open(txn, meta)?;
    let mut changes = Rows::open(txn, TableId::Changes, &meta.sums)?;

    // `meta.applied` is the state of the last flush. Later revisions wait for a later step.
    let upto = pass.target.min(meta.applied.revision);
    let has_all = visits.is_some();
    let stored = meta.sums.of(TableId::Changes).rows;
    let visits = visits.map_or_else(|| next_visits(&index, &changes, stored, pass.cursor, upto, pass.rows_max), Ok)?;
    let last = visits.last().map(|visit| visit.at.main);
    let done = has_all || last.is_none_or(|last| last >= upto);

    // A key's newest visit at or below its C decides: it replaces the key's other visits, and whatever earlier steps
    // have left of the key.
    let mut newest_by_key: Vec<(&Visit, Revision)> = Vec::new();
    for visit in visits.iter().rev() {
        if let Some(compacted) = pass.compacted_for(visit)
            && visit.at.main <= compacted
        {
            newest_by_key.push((visit, compacted));
        }
    }
    newest_by_key.sort_by_key(|(visit, _)| visit.key.as_slice());
    newest_by_key.dedup_by_key(|(visit, _)| visit.key.as_slice());

    let mut removed = remove_from_index(&mut index, meta, &newest_by_key, pass)?;
    removed.sort_unstable();
    changes.remove_versions(&removed)?;

    let report = SweepReport { rows_visited: visits.len() as u64, versions_dropped: removed.len() as u64, done };
    index.close(meta)?;
    changes.close(&mut meta.sums);

    // A tombstone exactly at the compacted revision stays, so the next compaction must visit that revision again.
    let next = if done { upto } else { last.map_or(upto, Revision::next) };
    let cursor = pass.cursor.max(RevisionPair { main: next, sub: 0 });
    Ok(Swept { cursor, visits, report })
}

/// Deletes the garbage of these keys (ascending, each with its C) from `index`. Returns the deleted versions.
fn remove_from_index(
    index: &mut IndexTables<'_>,
    meta: &mut Meta,
    keys: &[(&Visit, Revision)],
    pass: &Pass<'_>,
) -> Result<Vec<RevisionPair>, Error> {
    let mut removed = Vec::new();
    let mut edits = [Vec::new(), Vec::new()];
    let mut keys = keys.iter().peekable();

    while keys.peek().is_some() {
        let mut cursors: Vec<_> = index.tables().map(|table| RowCursor::new(table, "index")).collect();
        while !edits.iter().any(|edits| is_batch(edits))
            && let Some((visit, compacted)) = keys.next()
        {
            let prefix = layout::key_prefix(&visit.key);
            let garbage = find_garbage(&mut cursors, &prefix, visit, *compacted, pass)?;
            for version in &garbage.versions {
                let bytes = visit.key.len() as u64 + version.value_bytes;
                meta.totals.dead_bytes = meta.totals.dead_bytes.saturating_sub(bytes);
            }

            let mut gone: Vec<RevisionPair> = garbage.versions.iter().map(|version| version.at).collect();
            gone.sort_unstable();
            for (edits, rows) in edits.iter_mut().zip(garbage.rows) {
                index_rows::remove(edits, &prefix, rows, &gone);
            }
            removed.extend(gone);
        }

        drop(cursors);
        for (table, edits) in std::iter::once(&mut index.present).chain(&mut index.kept).zip(&mut edits) {
            table.edit_known(edits)?;
        }
    }
    Ok(removed)
}

/// Applies `is_garbage` to the visited version and to the older versions of its key.
fn find_garbage(
    cursors: &mut [RowCursor<'_, impl ReadableTable<&'static [u8], &'static [u8]>>],
    prefix: &[u8],
    visit: &Visit,
    compacted: Revision,
    pass: &Pass<'_>,
) -> Result<KeyGarbage, Error> {
    // A key's versions sort newest first, so the visited version and all older ones follow from here.
    let start = layout::index_key(prefix, visit.at);
    let mut garbage = KeyGarbage::default();
    let mut newer_is_tombstone = false;

    for (cursor, rows) in cursors.iter_mut().zip(&mut garbage.rows) {
        cursor.skip_to(&start)?;
        while let Some((row_key, row)) = cursor.next_with(prefix)? {
            let Ok(row) = KeyRow::read(row_key.value(), row.value()) else {
                // The corrupt row stays, and so do the older rows; the background check for corruption reports it. A
                // visited tombstone must then stay too, or their puts would reappear.
                garbage.versions.retain(|version| version.at != visit.at);
                return Ok(garbage);
            };

            let found_before = garbage.versions.len();
            for version in row.versions.iter().rev().map(VersionSummary::of_version) {
                let is_spared = pass.spares_deletions() && (version.tombstone || newer_is_tombstone);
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
