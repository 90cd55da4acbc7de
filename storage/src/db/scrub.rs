//! Looks for corruption in the database file: the scrub in steps between other work, and `verify` all at once.
//!
//! Each step reopens the file with its own small cache. So it bypasses redb's main cache, evicts nothing that requests
//! use, and pins no page. No commit runs during a step, because the same caller runs both.
//!
//! The scrub walks each table in key order and sums the rows that it has passed. A commit that changes a passed row
//! updates this sum as well as the sum in `meta`. At the end of a table the two are equal unless a row vanished or
//! appeared on disk, even though the walk spanned many commits. Fingerprints of the versions in `index` and in
//! `changes` are summed in the same way, and compared after both tables.
//!
//! A defragmented database file has the same rows, so a scrub continues there from the same key. Only the pointers
//! into the WAL have become values, so a walk of `changes` that may have passed some begins again.
//!
//! The scrub also checks that lookups find the rows, that long values have their chunks, and that the values in the WAL
//! match the checksums in their rows. Its findings enter the verdict on the file; a whole scrub without one ends it.

use std::cell::RefCell;
use std::sync::Arc;

use redb::ReadableTable;
use twox_hash::XxHash3_128;

use crate::db::file::errors::{InTable, name_file};
use crate::db::file::verdict::Severity;
use crate::db::open::beside;
use crate::db::read::scan;
use crate::db::read::scan::ScannedRows;
use crate::db::schema::chunk_check::ChunkCheck;
use crate::db::schema::kept_index;
use crate::db::schema::layout;
use crate::db::schema::layout::{ChangeValue, Indexed, Quoted, Row, Stored, VersionAt};
use crate::db::schema::tables::{Sum, TableId};
use crate::db::schema::transaction::RowObserver;
use crate::db::{Db, DbReader, Totals, Version};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::types::{LeaseId, RevisionPair};

/// The most rows per step, regardless of size, because a flush has to wait for the step.
const ROWS_MAX: u64 = 8192;
/// The cache of a step, large enough for the path from root to leaf.
const CACHE_BYTES: usize = 1 << 20;
/// The most rows searched to identify a missing row before the keyspace fails.
const LOCATE_ROWS: u64 = 200_000;

/// The result of a scrub step.
#[derive(Debug, Default)]
pub(crate) struct Scrubbed {
    /// Rows visited.
    pub(crate) rows: u64,
    /// Bytes read from the file.
    pub(crate) bytes_read: u64,
    /// Corrupt rows that cannot cause a wrong answer.
    pub(crate) damage: Vec<Error>,
    /// True if the walk is over.
    pub(crate) done: bool,
}

/// How far a walk has come.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// The index of the current table in `TableId::ALL`.
    table: usize,
    /// The key of the last row visited in that table; empty at its start.
    behind: Vec<u8>,
    /// Per table, the current sum of the rows already passed.
    passed: [Sum; TableId::ALL.len()],
    /// The summed fingerprints of the passed rows of `index` and of `changes`.
    versions: [u128; 2],
    /// Rows of each table that do not match their checksum.
    altered: [u64; TableId::ALL.len()],
    /// The findings of the verdict when the walk began.
    findings_before: u64,
}

impl RowObserver for RefCell<Scrub> {
    fn changed(&self, table: TableId, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        self.borrow_mut().changed(table, key, old, new);
    }
}

impl Scrub {
    /// A row was written, replaced or removed.
    fn changed(&mut self, table: TableId, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let number = table as usize;
        let behind = number < self.table || (number == self.table && !self.behind.is_empty() && *key <= *self.behind);
        let Some(passed) = self.passed.get_mut(number).filter(|_| behind) else { return };
        old.iter().for_each(|row| passed.subtract(table, key, row));
        new.iter().for_each(|row| passed.add(table, key, row));
        if let Some(versions) = self.versions.get_mut(number) {
            let of = |row: Option<&[u8]>| row.map_or(0, |row| fingerprint(table, key, row));
            *versions = versions.wrapping_sub(of(old)).wrapping_add(of(new));
        }
    }

    /// Checks the next rows. Errors: `Corrupt` if a read could give a wrong answer; `Io`.
    fn step(&mut self, reader: &DbReader, bytes_max: usize) -> Result<Scrubbed, Error> {
        let mut did = Scrubbed::default();
        let Some(table) = reader.meta.sums.tables().nth(self.table) else {
            return Ok(Scrubbed { done: true, ..did });
        };
        let mut lookups = LookupCheck::new(reader, table)?;
        let leases = reader.open_table(TableId::Leases)?;
        let mut bytes = 0;
        let mut more = false;
        let mut chain = ChunkCheck::default();
        let mut value_reader = reader.files.reader();
        reader.rows_behind(table, &self.behind.clone(), |key, row| {
            // Stop only between versions: a whole version may be dropped between two steps.
            if (bytes >= bytes_max || did.rows >= ROWS_MAX) && !table.is_chunk(key) {
                more = true;
                return Ok(false);
            }
            if !self.behind.is_empty() && *key <= *self.behind {
                return Err(layout::out_of_order(table.name(), key));
            }
            lookups.pass(key, row)?;
            if let Err(error) = check_row(reader, &leases, table, key, row) {
                if !is_harmless(reader, table, key, row) {
                    return Err(error);
                }
                did.damage.push(error);
                self.altered.iter_mut().skip(table as usize).take(1).for_each(|altered| *altered += 1);
            }
            if table == TableId::Changes {
                chain.pass(key, row)?;
                if let Some(value) = layout::pointer(key, row) {
                    did.damage.extend(value_reader.read(value).err().map(|error| of_version(error, key, row)));
                    did.bytes_read += u64::from(value.len);
                    bytes += value.len as usize;
                }
            }
            self.pass(table, key, row);
            did.rows += 1;
            bytes += key.len() + row.len();
            Ok(true)
        })?;
        lookups.end_page()?;
        chain.end()?;
        if more
            && table == TableId::Changes
            && let Ok((at, _)) = layout::read_revision_key(&self.behind)
        {
            // A relocation may give the last version chunks. They count as passed.
            self.behind = layout::chunk_key(at, u32::MAX).to_vec();
        }
        if !more {
            self.check_end(reader, table)?;
            self.table += 1;
            self.behind.clear();
            did.done = self.table == reader.meta.sums.tables().count();
        }
        Ok(did)
    }

    /// Forgets the rows of `changes` that were passed, if that table is being walked.
    fn restart_history(&mut self) {
        const HISTORY: usize = TableId::Changes as usize;
        if self.table == HISTORY {
            self.behind.clear();
            self.passed[HISTORY] = Sum::default();
            self.versions[HISTORY] = 0;
            self.altered[HISTORY] = 0;
        }
    }

    fn pass(&mut self, table: TableId, key: &[u8], row: &[u8]) {
        key.clone_into(&mut self.behind);
        self.changed(table, key, None, Some(row));
    }

    /// At the end of a table, compares the sum of the passed rows with the sum in `meta`.
    fn check_end(&self, reader: &DbReader, table: TableId) -> Result<(), Error> {
        let altered = |table: TableId| self.altered.get(table as usize).is_some_and(|altered| *altered > 0);
        let found = self.passed.get(table as usize).copied().unwrap_or_default();
        let expected = reader.meta.sums.of(table);
        if found.rows != expected.rows || (found.checksums != expected.checksums && !altered(table)) {
            let location = locate(reader, table)?;
            return Err(Error::corrupt(table.name(), format!("it has {found} instead of {expected}: {location}")));
        }
        let [index, changes] = self.versions;
        if table == TableId::Changes && index != changes && !altered(TableId::Index) && !altered(TableId::Changes) {
            let location = locate(reader, TableId::Index)?;
            return Err(Error::corrupt("history", format!("it disagrees with index: {location}")));
        }
        Ok(())
    }
}

/// Checks that a lookup finds each row of a walk. A walk ignores the keys in branch pages, but lookups depend on them.
///
/// It looks up only the first and the last row of each page. If both lead to that page, so does every key between them.
struct LookupCheck<'a> {
    table: TableId,
    rows: ScannedRows,
    kept_rows: Option<&'a ScannedRows>,
    /// The last row, unless it was looked up. Its key is empty then.
    unchecked: Row,
    /// Where the last row ends in memory. The rows of one page are adjacent there, and those of two pages are not:
    /// a page begins with a header, and `rows_behind` keeps the last row's page until it has read the next row.
    end: *const u8,
}

impl LookupCheck<'_> {
    fn new(reader: &DbReader, table: TableId) -> Result<LookupCheck<'_>, Error> {
        let rows = reader.open_table(table)?;
        let kept_rows = reader.kept_partition(table);
        Ok(LookupCheck { table, rows, kept_rows, unchecked: Row::default(), end: std::ptr::null() })
    }

    /// Takes the next row, borrowed from its page. The keys must ascend.
    fn pass(&mut self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let addresses = row.as_ptr_range();
        if std::mem::replace(&mut self.end, addresses.end) != addresses.start {
            self.end_page()?;
            return self.look_up(key, row);
        }
        key.clone_into(&mut self.unchecked.0);
        row.clone_into(&mut self.unchecked.1);
        Ok(())
    }

    fn end_page(&mut self) -> Result<(), Error> {
        let (key, row) = &self.unchecked;
        if !key.is_empty() {
            self.look_up(key, row)?;
        }
        self.unchecked.0.clear();
        Ok(())
    }

    fn look_up(&self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let name = self.table.name();
        let mut found = self.rows.get(key).in_table(name)?;
        if let (None, Some(kept)) = (&found, self.kept_rows) {
            found = kept.get(key).in_table(name)?;
        }
        if found.is_some_and(|found| found.value() == row) { Ok(()) } else { Err(layout::not_found(name, key)) }
    }
}

/// Names the key and the revision of a value that cannot be read from the WAL.
fn of_version(error: Error, key: &[u8], row: &[u8]) -> Error {
    match (error, layout::read_change_key(key), layout::read_change_row(key, row)) {
        (Error::Corrupt { place, reason }, Ok(at), Ok(row)) => {
            Error::corrupt(place, format!("{reason} (key {}, revision {})", Quoted(row.key), at.main))
        }
        (error, ..) => error,
    }
}

/// Checks a row's checksum and, where possible, its contents.
fn check_row(
    reader: &DbReader,
    leases: &scan::ScannedRows,
    table: TableId,
    key: &[u8],
    row: &[u8],
) -> Result<(), Error> {
    match table {
        TableId::Index => {
            layout::split_index_key(key)?;
            layout::read_index_row(key, row)?.try_for_each(|version| version.map(drop))
        }
        TableId::Changes => {
            let (_, number) = layout::read_revision_key(key)?;
            if number > 0 {
                layout::read_chunk(key, row).map(drop)
            } else {
                layout::read_change_row(key, row).map(drop)
            }
        }
        TableId::LeaseKeys => {
            layout::unseal(table.name(), key, row)?;
            reader.check_attached(leases, key)
        }
        _ => layout::unseal(table.name(), key, row).map(drop),
    }
}

/// True if every read that needs this corrupt row finds it and fails. That requires an intact key; with a corrupt key
/// the version would silently disappear.
fn is_harmless(reader: &DbReader, table: TableId, key: &[u8], row: &[u8]) -> bool {
    match table {
        // A row of `changes` is found through `index`, by a scan, or as the next chunk. None of these skips it.
        TableId::Changes => layout::read_revision_key(key).is_ok(),
        TableId::Index => has_only_a_wrong_value(table, key, row) || names_its_version(reader, key).unwrap_or(false),
        TableId::LeaseKeys => has_only_a_wrong_value(table, key, row),
        _ => false,
    }
}

fn has_only_a_wrong_value(table: TableId, key: &[u8], row: &[u8]) -> bool {
    let corrected = layout::as_written(key, row);
    *corrected != *row && layout::unseal(table.name(), key, &corrected).is_ok()
}

fn names_its_version(reader: &DbReader, key: &[u8]) -> Result<bool, Error> {
    let (prefix, at) = layout::split_index_key(key)?;
    let row_key = layout::change_key(at);
    let Some(row) = reader.changes.get(row_key.as_slice()).in_table("history")? else { return Ok(false) };
    Ok(layout::read_change_row(&row_key, row.value())?.key == layout::unescape(prefix)?)
}

/// Identifies a missing row by its counterpart in the other table. After `LOCATE_ROWS` rows it names the whole table.
fn locate(reader: &DbReader, table: TableId) -> Result<String, Error> {
    let other = match table {
        TableId::Index => TableId::Changes,
        TableId::Changes => TableId::Index,
        _ => return Ok("a row is missing, or is one too many".to_owned()),
    };
    let mut rows_checked = 0;
    let mut missing = None;
    let mut visit_row = |key: &[u8], row: &[u8]| {
        rows_checked += 1;
        if other.is_chunk(key) {
            return Ok(rows_checked < LOCATE_ROWS);
        }
        missing = match table {
            TableId::Index => {
                let user_key = layout::read_change_row(key, row)?.key;
                let at = layout::read_change_key(key)?;
                let there = reader.indexed(user_key, at, |_| Ok(()));
                there.err().map(|_| layout::index_key(&layout::key_prefix(user_key), at))
            }
            _ => missing_of(reader, &layout::versions_of(key, row)?)?,
        };
        Ok(missing.is_none() && rows_checked < LOCATE_ROWS)
    };
    reader.rows_behind(other, &[], &mut visit_row)?;
    let rows = reader.open_table(table)?;
    let ends = (rows.first().in_table(table.name())?, rows.last().in_table(table.name())?);
    Ok(match (missing, ends) {
        (Some(row_key), _) => layout::missing(table.name(), &row_key).to_string(),
        (None, (Some((first, _)), Some((last, _)))) => {
            let name = |key| layout::row_name(table.name(), key);
            format!("somewhere from {} to {}", name(first.value()), name(last.value()))
        }
        _ => "it has no row".to_owned(),
    })
}

/// The first of these versions that `changes` does not have.
fn missing_of(reader: &DbReader, versions: &[VersionAt]) -> Result<Option<Vec<u8>>, Error> {
    for (at, _) in versions {
        let row_key = layout::change_key(*at);
        if reader.changes.get(row_key.as_slice()).in_table("history")?.is_none() {
            return Ok(Some(row_key.to_vec()));
        }
    }
    Ok(None)
}

/// The sum of the hashes of a row's versions. A version has the same hash in `index` and `changes`.
fn fingerprint(table: TableId, key: &[u8], row: &[u8]) -> u128 {
    // A corrupt row adds nothing; `altered` counts it.
    versions_of(table, key, row).unwrap_or_default()
}

fn versions_of(table: TableId, key: &[u8], row: &[u8]) -> Result<u128, Error> {
    if table == TableId::Index {
        let (prefix, _) = layout::split_index_key(key)?;
        let mut sum = 0_u128;
        for version in layout::read_index_row(key, row)? {
            let (at, version) = version?;
            let kind = match version {
                Indexed::Tombstone => (0, 0),
                Indexed::Put { value: Stored::Inline(_), .. } => (1, 0),
                Indexed::Put { value: Stored::InChanges(len), .. } => (2, len),
            };
            sum = sum.wrapping_add(mixed(prefix, at, kind));
        }
        return Ok(sum);
    }
    if table.is_chunk(key) {
        return Ok(0);
    }
    let at = layout::read_change_key(key)?;
    let row = layout::read_change_row(key, row)?;
    let kind = match (row.value, row.value.len()) {
        (ChangeValue::Tombstone, _) => (0, 0),
        (_, None) => (1, 0),
        (_, Some(len)) => (2, len),
    };
    Ok(mixed(&layout::key_prefix(row.key), at, kind))
}

fn mixed(prefix: &[u8], at: RevisionPair, (kind, len): (u64, u64)) -> u128 {
    let [main, sub] = [at.main.0, at.sub].map(i64::cast_unsigned);
    let numbers = [XxHash3_128::oneshot(prefix), main.into(), sub.into(), kind.into(), len.into()];
    XxHash3_128::oneshot(numbers.map(u128::to_le_bytes).as_flattened())
}

impl Db {
    /// Scrubs about `bytes_max` of rows, starting a new scrub if none is running. No commit may run meanwhile.
    ///
    /// Errors: `Corrupt` for more than altered rows; `Io`. After an error the next step starts a new scrub.
    pub(crate) fn scrub_step(&self, bytes_max: usize) -> Result<Scrubbed, Error> {
        self.check_writable()?;
        // A finding from before this scrub must not outlive it.
        self.record_value_corruption();
        let verdict = self.verdict();
        let findings = verdict.findings();
        let mut state = lock(&self.scrub);
        let scrub =
            state.get_or_insert_with(|| Scrub { findings_before: findings, ..Scrub::default() }.into()).get_mut();
        let findings_before = scrub.findings_before;
        let result = self.scrub_on(scrub, bytes_max);
        if result.as_ref().map_or(true, |did| did.done) {
            *state = None;
        }

        let did = result.map_err(|error| self.named(error)).inspect_err(|error| {
            if matches!(error, Error::Corrupt { .. }) {
                // Reads notice a corrupt page too, but not a contradiction among intact pages.
                let is_page_corrupt = matches!(verdict.worst(), Some((Severity::Unwritable, _)));
                verdict.record(if is_page_corrupt { Severity::Unwritable } else { Severity::Inconsistent }, error);
            }
        })?;
        let damage: Vec<Error> = did.damage.into_iter().map(|error| self.named(error)).collect();
        damage.iter().for_each(|error| verdict.record(Severity::Rows, error));
        if did.done {
            verdict.acquit(findings_before);
        }
        Ok(Scrubbed { damage, ..did })
    }

    /// Puts the file before an error's location that names only a table.
    pub(crate) fn named(&self, error: Error) -> Error {
        name_file(&self.file, error)
    }

    fn scrub_on(&self, scrub: &mut Scrub, bytes_max: usize) -> Result<Scrubbed, Error> {
        let (reader, backend) = beside(&self.fs, &self.file, CACHE_BYTES, Arc::clone(self.verdict()))?;
        let found = reader.meta;
        let written = *self.meta();
        if found != written {
            return Err(Error::corrupt(
                "meta",
                format!("it differs from the last commit: {}", found.diff_from(&written)),
            ));
        }
        let did = scrub.step(&reader, bytes_max)?;
        if did.done {
            backend.guard().expect("only a salvage reads without checks").check_system_tables(&*backend.file())?;
        }
        Ok(Scrubbed { bytes_read: did.bytes_read + backend.bytes_read(), ..did })
    }

    /// Continues the scrub of `old`, which this database file replaces.
    pub(super) fn take_over_scrub(&self, old: &Db) {
        let mut state = lock(&old.scrub).take();
        if let Some(scrub) = state.as_mut().filter(|_| !old.used_files().is_empty()) {
            scrub.get_mut().restart_history();
        }
        if let Some(scrub) = &mut state {
            scrub.get_mut().findings_before = self.verdict().findings();
        }
        *lock(&self.scrub) = state;
    }
}

/// The running scrub, if any. Commits update its sums.
pub(super) type ScrubState = Option<RefCell<Scrub>>;

impl DbReader {
    /// Scrubs everything, decodes the encoded values, and compares the totals. Cost: the whole file up to three
    /// times, and two lookups per page. Errors: `Corrupt`, `Io`.
    pub(crate) fn verify(&self) -> Result<(), Error> {
        let mut scrub = Scrub::default();
        loop {
            let did = scrub.step(self, usize::MAX)?;
            did.damage.into_iter().next().map_or(Ok(()), Err)?;
            if did.done {
                break;
            }
        }
        let swept = self.meta.cursor.main;
        let revision = self.meta.applied.revision;
        if swept > revision {
            return Err(Error::corrupt(
                "meta",
                format!("the sweep is at revision {swept}, the file only at {revision}"),
            ));
        }
        self.verify_value_files()?;
        self.verify_encoded()?;
        self.verify_kept_index()?;
        let (versions, totals) = self.count_versions()?;
        let stored = self.changes_stored();
        if stored != versions {
            return Err(Error::corrupt("history", format!("it has {stored} versions, index has {versions}")));
        }
        if totals != self.meta.totals {
            return Err(Error::corrupt("index", format!("it has totals of {totals} instead of {}", self.meta.totals)));
        }
        Ok(())
    }

    /// Checks that reads of the present lose nothing by leaving `kept_index` alone.
    fn verify_kept_index(&self) -> Result<(), Error> {
        let Some(kept) = &self.kept_index else { return Ok(()) };
        for row in kept.iter().in_table("index")? {
            let (key, row) = row.in_table("index")?;
            let (prefix, oldest) = layout::split_index_key(key.value())?;
            let user_key = layout::unescape(prefix)?;

            let end = layout::after_key(prefix);
            let has_older_row = self.index.range(key.value()..end.as_slice()).in_table("index")?.next().is_some();
            let has_newer_row = || {
                let newest = self.get(&user_key, RevisionPair::MAX)?;
                let own = layout::read_index_row(key.value(), row.value())?.newest(RevisionPair::MAX)?;
                Ok::<bool, Error>(newest.is_some_and(|(at, _)| at > own.0))
            };
            let is_deleted = kept_index::is_deleted_by(key.value(), row.value(), self.meta.moved_upto);
            if has_older_row || oldest.main > self.meta.moved_upto || !(is_deleted || has_newer_row()?) {
                let name = layout::row_name("index", key.value());
                return Err(Error::corrupt("index", format!("{name} lies in kept_index, but has not ended")));
            }
        }
        Ok(())
    }

    /// The rows of all tables.
    pub(crate) fn rows(&self) -> u64 {
        TableId::ALL.into_iter().map(|table| self.meta.sums.of(table).rows).sum()
    }

    /// Checks a row of `lease_keys`: the lease exists, and the key exists and names it. The reverse is not required: a
    /// key may name a lease that it is detached from.
    fn check_attached(&self, leases: &ScannedRows, row_key: &[u8]) -> Result<(), Error> {
        let (id, key) = row_key.split_first_chunk().ok_or_else(|| Error::corrupt("lease_keys", "a short key"))?;
        let lease = LeaseId(i64::from_be_bytes(*id));
        let wrong = |why: &str| Error::corrupt("lease_keys", format!("key {} is on lease {lease}, {why}", Quoted(key)));
        if leases.get(id.as_slice()).in_table("leases")?.is_none() {
            return Err(wrong("which does not exist"));
        }
        let found = self.get(key, RevisionPair::MAX);
        if matches!(found, Err(Error::Corrupt { .. })) {
            // The walk of `index` checks that row.
            return Ok(());
        }

        match found? {
            Some((_, Version::Put { lease: named, .. })) if named == lease.0 => Ok(()),
            Some((_, Version::Put { lease: 0, .. })) => Err(wrong("but names no lease")),
            Some((_, Version::Put { lease: named, .. })) => Err(wrong(&format!("but names lease {}", LeaseId(named)))),
            _ => Err(wrong("but the key does not exist")),
        }
    }

    /// The versions in `index`, and their totals.
    fn count_versions(&self) -> Result<(u64, Totals), Error> {
        let mut versions = 0;
        let mut totals = Totals::default();
        let mut last: (Vec<u8>, Option<RevisionPair>) = (Vec::new(), None);
        self.each_row(TableId::Index, |key, row| {
            let (prefix, _) = layout::split_index_key(key)?;
            let user_key = layout::unescape(prefix)?;
            if last.0 != prefix {
                prefix.clone_into(&mut last.0);
                last.1 = None;
            }
            for version in layout::read_index_row(key, row)? {
                let (at, version) = version?;
                if last.1.is_some_and(|newer| newer <= at) {
                    return Err(layout::out_of_order("index", key));
                }
                let live = last.1.is_none() && !version.is_tombstone();
                *if live { &mut totals.live_bytes } else { &mut totals.dead_bytes } +=
                    user_key.len() as u64 + version.value_len();
                versions += 1;
                last.1 = Some(at);
            }
            Ok(())
        })?;
        Ok((versions, totals))
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]
mod tests {
    use redb::ReadableDatabase;

    use super::*;

    const PAGE_BYTES: usize = 4096;
    const TABLE: TableId = TableId::Index;

    /// The positions of the rows that a lookup misses, and whether `LookupCheck` reports any. It opens the file with
    /// plain redb, because our own backend would refuse a changed page by its checksum.
    fn missed_and_reported(path: &std::path::Path) -> (Vec<usize>, bool) {
        let db = redb::ReadOnlyDatabase::open(path).unwrap();
        let txn = db.begin_read().unwrap();
        let open = || txn.open_table(TABLE.definition()).unwrap();
        let table = open();
        let rows: Vec<_> = table.iter().unwrap().map(Result::unwrap).collect();
        let missed = (0..rows.len()).filter(|nth| table.get(rows[*nth].0.value()).unwrap().is_none()).collect();

        let end = std::ptr::null();
        let mut check = LookupCheck { table: TABLE, rows: open(), kept_rows: None, unchecked: Row::default(), end };
        let checked = rows.iter().try_for_each(|(key, row)| check.pass(key.value(), row.value()));
        (missed, checked.and_then(|()| check.end_page()).is_err())
    }

    #[test]
    fn a_branch_that_hides_only_the_first_or_the_last_row_of_a_page_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.redb");
        let db = redb::Database::create(&path).unwrap();
        let txn = db.begin_write().unwrap();
        let mut table = txn.open_table(TABLE.definition()).unwrap();
        for key in 0..200_u8 {
            table.insert([b'k', key].as_slice(), [key; 100].as_slice()).unwrap();
        }
        drop(table);
        txn.commit().unwrap();
        drop(db);
        assert_eq!(missed_and_reported(&path), (Vec::new(), false));

        // The branch is the page of kind 2 whose keys are ours; `file/page.rs` has its layout.
        let image = std::fs::read(&path).unwrap();
        let keys_of = |start: usize| {
            let count = usize::from(image[start + 2]);
            let first = start + 8 + 24 * (count + 1) + 4 * count;
            (first..first + 2 * count).step_by(2)
        };
        let branches = (0..image.len()).step_by(PAGE_BYTES).filter(|start| image[*start] == 2);
        let keys: Vec<usize> = branches.flat_map(keys_of).filter(|at| image[*at] == b'k').collect();
        assert!(keys.len() >= 4, "{keys:?}");

        // A key in a branch is the last of the page on its left.
        for at in keys {
            let last = image[at + 1];
            for (wrong, hidden) in [(last - 1, last), (last + 1, last + 1)] {
                let mut changed = image.clone();
                changed[at + 1] = wrong;
                std::fs::write(&path, changed).unwrap();
                assert_eq!(missed_and_reported(&path), (vec![usize::from(hidden)], true), "{last} as {wrong}");
            }
        }
    }
}
