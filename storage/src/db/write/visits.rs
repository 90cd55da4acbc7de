//! Finds the changes that a step of the sweep visits, in the cheaper of two tables.
//!
//! A step needs only the key of each change. `changes` has them in the right order, but between the values: a walk over
//! 100,000 changes of 3 kB reads 300 MB. `index` has the same changes without large values, but a list from there reads
//! all keys of the store. So a step begins to walk, and lists instead if its first changes predict a dearer walk.
//!
//! Either way, a step never splits a revision, so the cursor is always at the start of one. It never stops just before
//! its target either, because a cursor at the target means that the target was visited.

use redb::ReadableTable;

use crate::db::file::errors::InTable;
use crate::db::read::row_owner::RowOwner;
use crate::db::read::successions::Visit;
use crate::db::schema::kept_index::IndexTables;
use crate::db::schema::layout;
use crate::db::schema::transaction::Rows;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// A step ends early once the keys that it has read take this many bytes.
const KEY_BYTES_MAX: usize = 16 << 20;
/// The walk predicts its cost from the revisions in which it has passed this many bytes.
const SAMPLE_BYTES: u64 = 256 << 10;
/// Passing one version in `index` costs about as much as passing this many bytes of values in `changes`.
const VERSION_COST_BYTES: u64 = 256;

/// About `rows_max` changes in revision order, from the cursor up to the revision `upto`. The file has `stored`
/// versions. Errors: `Io`, `Corrupt`.
pub(super) fn next_visits(
    index: &IndexTables<'_>,
    changes: &Rows<'_>,
    stored: u64,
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
    let mut row_bytes = 0;
    let mut may_list = true;
    for row in changes.table.range(start.as_slice()..=end.as_slice()).in_table("history")? {
        let (row_key, row) = row.in_table("history")?;
        row_bytes += row.value().len() as u64;
        // A long value continues in further rows, which are no versions.
        if layout::is_chunk(row_key.value()) {
            continue;
        }

        let at = layout::read_change_key(row_key.value())?;
        if at.main < upto && visits.last().is_some_and(|last| last.at.main != at.main) {
            if visits.len() >= rows_max || key_bytes >= KEY_BYTES_MAX {
                break;
            }

            // The list reads the keys too, so only the values make the walk dearer.
            let value_bytes = row_bytes.saturating_sub(key_bytes as u64);
            if may_list && value_bytes >= SAMPLE_BYTES {
                may_list = false;
                let ahead = changes_ahead(&visits, at.main, upto, rows_max);
                if ahead.saturating_mul(value_bytes / visits.len() as u64) > stored.saturating_mul(VERSION_COST_BYTES) {
                    match list(index, cursor, upto, rows_max) {
                        Ok(Some(listed)) => return Ok(listed),
                        // A corrupt row of another key must not stop the sweep. The scrub reports it.
                        Ok(None) | Err(Error::Corrupt { .. }) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }

        let owner = RowOwner::of(index.tables(), row_key.value(), row.value())?;
        key_bytes += owner.key.len();
        visits.push(Visit { at, key: owner.key.into_owned(), tombstone: owner.is_tombstone });
    }
    Ok(visits)
}

/// The changes that a step still visits from the revision `next` on, if its revisions resemble the `passed` ones.
fn changes_ahead(passed: &[Visit], next: Revision, upto: Revision, rows_max: usize) -> u64 {
    let revisions_passed = passed.first().map_or(1, |first| next.0.abs_diff(first.at.main.0));
    let in_range = upto.0.abs_diff(next.0).saturating_mul(passed.len() as u64) / revisions_passed;
    in_range.min((rows_max - passed.len()) as u64)
}

/// `next_visits` from `index`; `None` if the keys take too much memory. Errors: `Io`, `Corrupt`.
fn list(
    index: &IndexTables<'_>,
    cursor: RevisionPair,
    upto: Revision,
    rows_max: usize,
) -> Result<Option<Vec<Visit>>, Error> {
    let mut visits = Vec::new();
    let mut last = upto;
    let mut cut_at = rows_max.saturating_mul(2);
    let mut key_bytes = 0;

    for table in index.tables() {
        for row in table.iter().in_table("index")? {
            let (row_key, row) = row.in_table("index")?;
            let (prefix, _) = layout::split_index_key(row_key.value())?;
            for version in layout::read_index_row(row_key.value(), row.value())? {
                let (at, version) = version?;
                if at >= cursor && at.main <= last {
                    let key = layout::unescaped(prefix)?.into_owned();
                    key_bytes += key.len();
                    visits.push(Visit { at, key, tombstone: version.is_tombstone() });
                }
            }

            if visits.len() >= cut_at {
                last = keep_oldest(&mut visits, rows_max, upto);
                cut_at = 2 * visits.len();
                key_bytes = visits.iter().map(|visit| visit.key.len()).sum();
            }
            if key_bytes >= 2 * KEY_BYTES_MAX {
                return Ok(None);
            }
        }
    }

    keep_oldest(&mut visits, rows_max, upto);
    visits.sort_unstable_by_key(|visit| visit.at);
    Ok(Some(visits))
}

/// Keeps the oldest `rows_max` visits and the rest of their last revision. Returns the revision at which the step ends.
fn keep_oldest(visits: &mut Vec<Visit>, rows_max: usize, upto: Revision) -> Revision {
    if visits.len() < rows_max {
        return upto;
    }

    let (_, nth, _) = visits.select_nth_unstable_by_key(rows_max - 1, |visit| visit.at);
    let last = if nth.at.main.next() < upto { nth.at.main } else { upto };
    visits.retain(|visit| visit.at.main <= last);
    last
}
