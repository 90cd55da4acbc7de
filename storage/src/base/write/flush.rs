//! Writes a part to the tables, `index` in key order and `history` in revision order, and drops compacted versions.
//!
//! A flush writes each page that it changes, so larger parts and a cache that holds all dirty pages write less per put.
//! Old versions are scattered in `history`, so a dropped version often costs a page of its own. `benches/README.md`
//! has the bytes written, in the row `written-2m`.

use std::sync::Arc;

use bytes::Bytes;
use redb::ReadableTable;

use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::history::OldestRetained;
use crate::api::types::{Revision, RevisionPair};
use crate::base::file::errors::InTable;
use crate::base::read::old_versions::VersionSummary;
use crate::base::read::scan::SEEK_AFTER_ROWS;
use crate::base::schema::access_rows;
use crate::base::schema::layout;
use crate::base::schema::layout::Row;
use crate::base::schema::meta::Meta;
use crate::base::schema::row_count::RowCount;
use crate::base::schema::small_tables;
use crate::base::schema::tables::TableId;
use crate::base::schema::transaction::{BaseTxn, Rows};
use crate::base::usage::scattered_bytes;
use crate::base::write::encoded_value::{CompressedValues, EncodedValue};
use crate::base::write::history_rows;
use crate::base::write::history_rows::Page;
use crate::base::write::index_rows;
use crate::base::write::index_rows::KeyRow;
use crate::base::{FlushReport, KeptHistory, Totals};
use crate::recent::{PartData, cost};

/// Old versions that a flush may remove per change of the part. The limit keeps the flush within its reserved space.
/// Each put supersedes one version, so flushes alone keep up; the sweep clears any backlog.
const DROPS_PER_CHANGE: usize = 1;
const DROPS_MIN: usize = 1024;

/// The most rows that flushing this part touches, apart from appends to `history`. Each may be on a different page. In
/// `index` each key counts once, because its versions are adjacent. A dropped version counts twice: it can be anywhere
/// in `history` and shares its first and last page with other rows.
pub(crate) fn scattered_rows_max(part: &PartData, garbage: Garbage) -> usize {
    let drops = if garbage == Garbage::Drop { drops_max(part) } else { 0 };
    part.keys.len() + 2 * drops + part.leases.len() + part.lease_keys.len() + MARK_PAGES_MAX
}

/// Marks lie in the order of time, added at one end and removed at the other.
pub(super) const MARK_PAGES_MAX: usize = 2 + small_tables::MARKS_REMOVED_MAX / 64;

fn drops_max(part: &PartData) -> usize {
    small!(DROPS_PER_CHANGE * part.changes.len() + DROPS_MIN, 1)
}

/// The floor that drops no version.
const NOTHING: Revision = Revision(-1);

/// Whether a flush drops compacted versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Garbage {
    Drop,
    Keep,
}

/// Whether a flush leaves large values in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LargeValues {
    Leave,
    Copy,
}

/// Writes a part without committing. Returns the new `meta`. Without `ahead`, it compresses the values itself.
pub(crate) fn write(
    txn: &BaseTxn<'_>,
    before: &Meta,
    part: &PartData,
    garbage: Garbage,
    values: LargeValues,
    ahead: Option<CompressedValues>,
) -> Result<(Meta, FlushReport), Error> {
    assert_continues(before, part);
    let mut meta = Meta { applied: part.applied, ..*before };
    let mut kept = KeptHistory::read_in(txn.redb, before)?;
    if let Some(kept) = kept.as_mut().filter(|_| !part.forgotten.is_empty()) {
        kept.forget(&part.forgotten);
        kept.write(txn.redb)?;
    }
    let retained = match (garbage, &kept) {
        (Garbage::Keep, _) => OldestRetained::even(NOTHING),
        (Garbage::Drop, None) => OldestRetained::even(part.applied.compacted),
        (Garbage::Drop, Some(kept)) => kept.retained(part.applied.compacted),
    };
    let FlushedRows { removed, skipped, report } = write_index(txn, &mut meta, part, &retained)?;
    failpoint!(FlushHistory, Err);
    write_history(txn, &mut meta, part, values, ahead, removed, skipped)?;
    failpoint!(FlushSmall, Err);
    small_tables::write(txn, &mut meta.sums, part, kept.map(|kept| kept.oldest_retained))?;
    failpoint!(FlushMeta, Err);
    meta.write(txn.redb)?;
    Ok((meta, report))
}

/// Writes all versions of a part, but no small tables. `history` holds their history rows, copied from another base.
pub(crate) fn write_changes(txn: &BaseTxn<'_>, before: &Meta, part: &PartData, history: &[Row]) -> Result<Meta, Error> {
    assert_continues(before, part);
    let mut meta = Meta { applied: part.applied, ..*before };
    write_index(txn, &mut meta, part, &OldestRetained::even(NOTHING))?;
    let mut table = Rows::open(txn, TableId::History, &meta.sums)?;
    table.append(history)?;
    table.close(&mut meta.sums);
    Ok(meta)
}

/// Asserts that the part follows base and lists each change both by key and in revision order.
fn assert_continues(before: &Meta, part: &PartData) {
    let old = &before.applied;
    let new = &part.applied;
    assert!(new.position >= old.position, "a part ends at {}, base is at {}", new.position, old.position);
    assert!(new.compacted >= old.compacted, "the compacted revision goes back");
    if let Some(first) = part.changes.first() {
        assert!(first.at.main > old.revision, "a change at {}, base is at {}", first.at.main, old.revision);
    }
    let by_key: usize = part.keys.values().map(|changes| changes.len()).sum();
    assert_eq!(by_key, part.changes.len(), "changes by key and in order");
}

/// The effects that writing `index` has on `history`.
struct FlushedRows {
    /// Versions to remove from `history`.
    removed: Vec<RevisionPair>,
    /// Versions of the part that are not written.
    skipped: Vec<RevisionPair>,
    report: FlushReport,
}

fn write_index(
    txn: &BaseTxn<'_>,
    meta: &mut Meta,
    part: &PartData,
    retained: &OldestRetained,
) -> Result<FlushedRows, Error> {
    let mut work = FlushWork {
        index: Rows::open(txn, TableId::Index, &meta.sums)?,
        totals: meta.totals,
        living: RowCount::default(),
        drops_left: drops_max(part),
        removed: Vec::new(),
        skipped: Vec::new(),
        report: FlushReport::default(),
    };
    for (key, changes) in &part.keys {
        work.write_key(key, changes, retained.of(key).min(part.applied.compacted))?;
    }
    let FlushWork { index, totals, living, removed, skipped, report, .. } = work;
    txn.count.borrow_mut().add(living);
    meta.totals = totals;
    index.close(&mut meta.sums);
    Ok(FlushedRows { removed, skipped, report })
}

/// Bytes of rows per append: cheap to hold twice in memory, and less than redb's own write batch.
const APPEND_BYTES: usize = 512 << 10;

/// Removes in ascending order, because neighbours share pages, then appends. A value that compresses is copied even if
/// it could stay in the log.
fn write_history(
    txn: &BaseTxn<'_>,
    meta: &mut Meta,
    part: &PartData,
    values: LargeValues,
    ahead: Option<CompressedValues>,
    mut removed: Vec<RevisionPair>,
    mut skipped: Vec<RevisionPair>,
) -> Result<(), Error> {
    let mut history = Rows::open(txn, TableId::History, &meta.sums)?;
    removed.sort_unstable();
    skipped.sort_unstable();
    for at in removed {
        history.remove_version(at)?;
    }
    let mut page = Page::last_of(&history.table)?;
    let mut rows = Vec::new();
    let mut bytes = 0;
    let mut starts = part.value_locations.iter().take_while(|_| values == LargeValues::Leave).peekable();
    let mut ahead = ahead.map(|ahead| ahead.into_values(part));
    for (number, change) in part.changes.iter().enumerate() {
        let start = starts.next_if(|(of, _)| *of == number);
        let prepared = ahead.as_mut().and_then(Iterator::next);
        if skipped.binary_search(&change.at).is_err() {
            let compressed =
                if meta.compression.is_on { prepared.unwrap_or_else(|| EncodedValue::of_change(change)) } else { None };
            bytes += if let Some(value) = compressed {
                history_rows::push_encoded(change.at, &change.key, &value, &mut page, &mut rows)
            } else if let Some(row) = start.and_then(|(_, start)| txn.used_files.borrow().pointer_row(change, *start)) {
                page.push(row, &mut rows)
            } else {
                history_rows::push_rows(change, &mut page, &mut rows)
            };
        }
        if bytes >= APPEND_BYTES && page.is_settled() {
            history.append(&rows)?;
            rows.clear();
            bytes = 0;
        }
    }
    history.append(&rows)?;
    history.close(&mut meta.sums);
    Ok(())
}

/// The state that a flush carries from key to key.
struct FlushWork<'t> {
    index: Rows<'t>,
    totals: Totals,
    /// The keys that have begun to live, less those that have ended.
    living: RowCount,
    drops_left: usize,
    /// Versions to remove from `history`.
    removed: Vec<RevisionPair>,
    /// Versions of the part that are not written.
    skipped: Vec<RevisionPair>,
    report: FlushReport,
}

impl FlushWork<'_> {
    fn write_key(&mut self, key: &Bytes, changes: &[Arc<Change>], oldest_retained: Revision) -> Result<(), Error> {
        let prefix = layout::key_prefix(key);
        let base = KeyVersions::find(&self.index.table, &prefix, oldest_retained, self.drops_left)?;
        let briefs: Vec<VersionSummary> = changes.iter().map(|change| VersionSummary::of(change)).collect();
        let plan = DropPlan::new(&briefs, &base, oldest_retained);
        self.count(key, base.newest, briefs.last().copied(), &plan);
        match [base.newest, briefs.last().copied()].map(|newest| newest.is_some_and(|version| !version.tombstone)) {
            [false, true] => self.living.add(RowCount::of_living_key(&prefix)),
            [true, false] => self.living.subtract(RowCount::of_living_key(&prefix)),
            _ => {}
        }

        let mut gone: Vec<RevisionPair> = plan.remove.iter().map(|version| version.at).collect();
        gone.sort_unstable();
        let stays = |change: &&Arc<Change>| plan.write.binary_search_by_key(&change.at, |version| version.at).is_ok();
        let added = changes.iter().filter(stays).map(|change| layout::version_at(change));
        index_rows::change(&mut self.index, &prefix, base.rows, &gone, added)?;
        self.drops_left = self.drops_left.saturating_sub(plan.remove.len());
        self.removed.extend(gone);
        self.skipped.extend(plan.skip.iter().map(|version| version.at));
        Ok(())
    }

    /// Updates the totals. Only a key's newest version can be live, and that version is in the part.
    fn count(&mut self, key: &Bytes, old: Option<VersionSummary>, new: Option<VersionSummary>, plan: &DropPlan) {
        let bytes = |version: &VersionSummary| key.len() as u64 + version.value_bytes;
        let Totals { live_bytes: live, dead_bytes: dead } = &mut self.totals;
        if let Some(old) = old.filter(|old| !old.tombstone) {
            *live = live.saturating_sub(bytes(&old));
            *dead += bytes(&old);
        }
        for version in &plan.write {
            let newest = new.is_some_and(|new| new.at == version.at);
            *if newest && !version.tombstone { &mut *live } else { &mut *dead } += bytes(version);
        }
        for version in &plan.remove {
            *dead = dead.saturating_sub(bytes(version));
        }
        self.report.versions_written += plan.write.len() as u64;
        self.report.versions_dropped += (plan.skip.len() + plan.remove.len()) as u64;
    }
}

/// The stored versions of a key that matter to a flush.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyVersions {
    /// The newest version.
    pub(crate) newest: Option<VersionSummary>,
    /// The newest at or below the compacted revision.
    pub(crate) oldest_retained: Option<VersionSummary>,
    /// Those before `floor`, newest first, up to a limit.
    pub(crate) older: Vec<VersionSummary>,
    /// True if neither the limit nor a damaged row has truncated `older`.
    pub(crate) complete: bool,
    /// The rows that hold these versions, newest first.
    pub(crate) rows: Vec<KeyRow>,
}

impl KeyVersions {
    /// Looks a key up and lists at most `older_max` old versions. Skips versions above `compacted`, with a seek if
    /// there are many, so the cost depends on the number of droppable versions.
    pub(crate) fn find(
        table: &impl ReadableTable<&'static [u8], &'static [u8]>,
        prefix: &[u8],
        compacted: Revision,
        older_max: usize,
    ) -> Result<KeyVersions, Error> {
        let end = layout::after_key(prefix);
        let mut rows = table.range::<&[u8]>(prefix..end.as_slice()).in_table("index")?;
        let mut found = KeyVersions { complete: true, ..KeyVersions::default() };
        let mut above = 0;
        while let Some(row) = rows.next() {
            let (key, value) = row.in_table("index")?;
            let (_, oldest) = layout::split_index_key(key.value())?;
            if found.newest.is_some() && oldest.main > compacted {
                if compacted < Revision(0) {
                    // Nothing can be dropped, and there is no place to seek.
                    break;
                }
                above += 1;
                if above == SEEK_AFTER_ROWS {
                    let oldest_retained = layout::index_key(prefix, RevisionPair::last_of(compacted));
                    rows = table.range::<&[u8]>(oldest_retained.as_slice()..end.as_slice()).in_table("index")?;
                }
                continue;
            }
            let row = KeyRow::read(key.value(), value.value());
            if row.is_err() && found.newest.is_some() {
                // A write needs only the newest row. The scrub reports this one.
                found.complete = false;
                break;
            }

            let row = row?;
            row.versions
                .iter()
                .rev()
                .for_each(|version| found.meet(VersionSummary::of_version(version), compacted, older_max));
            found.rows.push(row);
            if !found.complete {
                break;
            }
        }
        Ok(found)
    }

    /// Records the next version; versions arrive newest first.
    fn meet(&mut self, version: VersionSummary, compacted: Revision, older_max: usize) {
        self.newest.get_or_insert(version);
        if version.at.main > compacted {
            return;
        }
        if self.oldest_retained.is_none() {
            self.oldest_retained = Some(version);
        } else if self.older.len() < older_max {
            self.older.push(version);
        } else {
            self.complete = false;
        }
    }
}

/// The fate of a key's versions in one flush.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DropPlan {
    /// Versions of the part to write, oldest first.
    pub(crate) write: Vec<VersionSummary>,
    /// Versions of the part that are not written.
    pub(crate) skip: Vec<VersionSummary>,
    /// Versions to remove from base.
    pub(crate) remove: Vec<VersionSummary>,
}

impl DropPlan {
    /// Let n be the newest version at or below `compacted`, in the part or in base. Versions before n are dropped,
    /// except those written exactly at `compacted`: a watch that starts there must see the whole revision. If n is a
    /// tombstone below `compacted`, it is dropped too, but only together with all older versions. Otherwise an older
    /// put would reappear.
    pub(crate) fn new(part: &[VersionSummary], base: &KeyVersions, compacted: Revision) -> DropPlan {
        let in_part = part.iter().rev().find(|version| version.at.main <= compacted);
        let Some(oldest_retained) = in_part.or(base.oldest_retained.as_ref()).copied() else {
            return DropPlan { write: part.to_vec(), ..DropPlan::default() };
        };
        let floor_goes = oldest_retained.tombstone && oldest_retained.at.main < compacted && base.complete;
        let goes = |version: &VersionSummary| {
            let together = oldest_retained.at.main == compacted && version.at.main == compacted;
            (version.at < oldest_retained.at && !together) || (version.at == oldest_retained.at && floor_goes)
        };
        let mut plan = DropPlan::default();
        for version in part {
            let list = if goes(version) { &mut plan.skip } else { &mut plan.write };
            list.push(*version);
        }
        plan.remove.extend(base.oldest_retained.iter().chain(&base.older).filter(|version| goes(version)));
        plan
    }
}

/// The most disk space that flushing this part needs: the scattered rows, plus twice the data, because split pages are
/// half full.
pub(crate) fn worst_flush_bytes(part: &PartData, garbage: Garbage, in_use: u64) -> u64 {
    bytes_with_leaves(part, scattered_rows_max(part, garbage), in_use)
}

/// The same if the flush rewrites at most so many leaves.
pub(super) fn bytes_with_leaves(part: &PartData, leaves: usize, in_use: u64) -> u64 {
    let data = part.changes.iter().map(|change| cost::change_bytes(change)).sum::<u64>().max(part.page_bytes);
    scattered_bytes(leaves, in_use) + 2 * (data + part.access.as_deref().map_or(0, access_rows::bytes))
}
