//! The sweep visits versions up to the compacted revision, in order, and drops those that can no longer be read.
//!
//! If base keeps history, the cursor stops at the floor. A second cursor goes on to the compacted revision, and visits
//! only skipped and forgotten keys.
//!
//! A step removes rows from each table in key order. So a commit changes each page once, however many rows it loses,
//! and a page evicted from redb's cache is not read and written again.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use redb::ReadableTable;

use super::index_rows::{self, KeyRow};
use crate::api::error::Error;
use crate::api::history::{OldVersions, OldestRetained};
use crate::api::types::{Revision, RevisionPair};
use crate::base::file::errors::InTable;
use crate::base::read::old_versions::VersionSummary;
use crate::base::read::row_owner::RowOwner;
use crate::base::schema::layout;
use crate::base::schema::meta::Meta;
use crate::base::schema::tables::TableId;
use crate::base::schema::transaction::{BaseTxn, Rows};
use crate::base::{KeptHistory, SweepReport, Totals};

/// Bytes of keys at which a step ends early.
const KEY_BYTES_MAX: usize = 16 << 20;

/// A row of `history` to visit.
struct Visit {
    at: RevisionPair,
    key: Vec<u8>,
    tombstone: bool,
}

/// Runs one step with the cursor that has work, the first one first.
pub(crate) fn step(
    txn: &BaseTxn<'_>,
    before: &Meta,
    compacted: Revision,
    rows_max: usize,
) -> Result<(Meta, SweepReport), Error> {
    let (meta, report) = match KeptHistory::read_in(txn.redb, before)? {
        Some(mut kept) if before.cursor.main >= kept.oldest_retained.min(compacted).min(before.applied.revision) => {
            let cursor = before.cursor.max(RevisionPair { main: kept.gaps_swept, sub: 0 });
            let retained = kept.retained(compacted);
            let (meta, report) =
                advance(txn, &Meta { cursor, ..*before }, &retained, OldVersions::Deleted, compacted, rows_max)?;
            kept.gaps_swept = meta.cursor.main;
            kept.write(txn.redb)?;
            (Meta { cursor: before.cursor, ..meta }, report)
        }
        kept => {
            let oldest_retained = kept.map_or(compacted, |kept| kept.oldest_retained.min(compacted));
            advance(
                txn,
                before,
                &OldestRetained::even(oldest_retained),
                OldVersions::Deleted,
                oldest_retained,
                rows_max,
            )?
        }
    };
    failpoint!(SweepCursor, Err);
    meta.write(txn.redb)?;
    Ok((meta, report))
}

/// Moves a cursor. Invariant: below the cursor each key has at most one version, which is a put or was written exactly
/// at the compacted revision, unless its index is damaged. A key's last visit in a step removes its older versions, both those left by earlier steps
/// and those visited in this one. With `OldVersions::Replaced`, deletions and the version before each stay as well.
pub(super) fn advance(
    txn: &BaseTxn<'_>,
    before: &Meta,
    retained: &OldestRetained,
    versions: OldVersions,
    compacted: Revision,
    rows_max: usize,
) -> Result<(Meta, SweepReport), Error> {
    let mut meta = *before;
    let mut index = Rows::open(txn, TableId::Index, &meta.sums)?;
    let mut history = Rows::open(txn, TableId::History, &meta.sums)?;
    let upto = compacted.min(before.applied.revision);
    let visits = to_visit(&index, &history, meta.cursor, upto, rows_max)?;
    let last = visits.last().map(|visit| visit.at.main);
    let done = last.is_none_or(|last| last >= upto);
    let due = visits.iter().filter(|visit| visit.at.main <= retained.of(&visit.key));
    // The last visit of a key counts.
    let keys: BTreeMap<&[u8], &Visit> = due.map(|visit| (visit.key.as_slice(), visit)).collect();
    let mut removed = Vec::new();
    for visit in keys.into_values() {
        let prefix = layout::key_prefix(&visit.key);
        let (rows, outdated) = outdated(&index, &prefix, visit, versions, retained.of(&visit.key).min(compacted))?;
        let Totals { dead_bytes, .. } = &mut meta.totals;
        for version in &outdated {
            *dead_bytes = dead_bytes.saturating_sub(visit.key.len() as u64 + version.value_bytes);
        }
        let mut gone: Vec<RevisionPair> = outdated.iter().map(|version| version.at).collect();
        gone.sort_unstable();
        index_rows::change(&mut index, &prefix, rows, &gone, std::iter::empty())?;
        removed.extend(gone);
    }
    removed.sort_unstable();
    for at in &removed {
        history.remove_version(*at)?;
    }
    let report = SweepReport { rows_visited: visits.len() as u64, versions_dropped: removed.len() as u64, done };
    index.close(&mut meta.sums);
    history.close(&mut meta.sums);
    // A deletion exactly at the compacted revision stays, so the next compaction must visit that revision again.
    let next = if done { upto } else { last.map_or(upto, Revision::next) };
    meta.cursor = meta.cursor.max(RevisionPair { main: next, sub: 0 });
    Ok((meta, report))
}

/// About `rows_max` rows from the cursor on. A revision is never split, so the cursor is always at the start of one. A
/// step never stops just before `upto`, because a cursor at `upto` means that `upto` was visited.
fn to_visit(
    index: &Rows<'_>,
    history: &Rows<'_>,
    cursor: RevisionPair,
    upto: Revision,
    rows_max: usize,
) -> Result<Vec<Visit>, Error> {
    let mut visits: Vec<Visit> = Vec::new();
    let mut key_bytes = 0;
    if cursor.main > upto {
        return Ok(visits);
    }
    let start = layout::history_key(cursor);
    let end = layout::history_key(RevisionPair::last_of(upto));
    for row in history.table.range::<&[u8]>(start.as_slice()..=end.as_slice()).in_table("history")? {
        let (row_key, row) = row.in_table("history")?;
        if layout::is_chunk(row_key.value()) {
            continue;
        }
        let at = layout::read_history_key(row_key.value())?;
        let enough = (visits.len() >= rows_max || key_bytes >= KEY_BYTES_MAX) && at.main < upto;
        if enough && visits.last().is_some_and(|last| last.at.main != at.main) {
            break;
        }
        let owner = RowOwner::of(&index.table, row_key.value(), row.value())?;
        key_bytes += owner.key.len();
        visits.push(Visit { at, key: owner.key.into_owned(), tombstone: owner.is_tombstone });
    }
    Ok(visits)
}

/// The versions that the visited version supersedes, and their rows. Includes the visited version itself if it is a
/// deletion below the compacted revision.
///
/// A damaged row stays, with the older ones, and the scrub reports it. The visited deletion then stays too, to hide them.
fn outdated(
    index: &Rows<'_>,
    prefix: &[u8],
    visit: &Visit,
    versions: OldVersions,
    compacted: Revision,
) -> Result<(Vec<KeyRow>, Vec<VersionSummary>), Error> {
    let start = layout::index_key(prefix, visit.at);
    let end = layout::after_key(prefix);
    let goes = |at: RevisionPair| match at.cmp(&visit.at) {
        Ordering::Greater => false,
        Ordering::Equal => visit.tombstone && at.main < compacted,
        Ordering::Less => at.main < visit.at.main || at.main < compacted,
    };
    let mut rows = Vec::new();
    let mut outdated = Vec::new();
    let mut newer_is_deletion = false;
    for row in index.table.range::<&[u8]>(start.as_slice()..end.as_slice()).in_table("index")? {
        let (row_key, row) = row.in_table("index")?;
        let Ok(row) = KeyRow::read(row_key.value(), row.value()) else {
            outdated.retain(|version: &VersionSummary| version.at != visit.at);
            break;
        };
        let before = outdated.len();
        for version in row.versions.iter().rev().map(VersionSummary::of_version) {
            let is_spared = versions == OldVersions::Replaced && (version.tombstone || newer_is_deletion);
            newer_is_deletion = version.tombstone;
            if goes(version.at) && !is_spared {
                outdated.push(version);
            }
        }
        if outdated.len() > before {
            rows.push(row);
        }
    }
    Ok((rows, outdated))
}
