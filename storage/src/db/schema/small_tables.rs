//! Writes and reads the small tables: leases and their keys, alarms, writers, marks.

use redb::ReadableTable;

use super::access_rows;
use super::kept_history::KeptHistory;
use super::layout;
use super::sorted_edits::is_batch;
use super::tables::{Sums, TableId};
use super::transaction::{DbTxn, Rows};
use crate::db::file::errors::InTable;
use crate::db::{Db, DbReader, SmallTables};
use crate::memtable::MemtableData;
use crate::memtable::rows::{AlarmRow, LeaseRow, WriterRow};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::request::AlarmKind;
use crate::model::types::{LeaseId, MemberId, Position, Revision, WriterId};

/// A flush removes up to so many outdated marks more than it adds. `maintain/old_marks.rs` removes a larger backlog.
const MARKS_LEFT_MAX: usize = 1000;
/// The marks in a page that is half full, rounded down.
pub(crate) const MARKS_PER_PAGE: usize = 64;

const NO_SPACE: u8 = 1;
const CORRUPT: u8 = 2;
/// Since format 2.
const NO_SPACE_BY_ITSELF: u8 = 3;

/// The flags of a lease.
const RENEWED: u8 = 1;
const EXPIRING: u8 = 2;

/// Writes the small tables of a memtable. `oldest_retained` is that of the kept history.
pub(crate) fn write(
    txn: &DbTxn<'_>,
    sums: &mut Sums,
    memtable: &MemtableData,
    oldest_retained: Option<Revision>,
) -> Result<(), Error> {
    write_leases(txn, sums, memtable)?;
    write_lease_keys(txn, sums, memtable)?;
    write_alarms(txn, sums, memtable)?;
    write_writers(txn, sums, memtable)?;
    memtable.access.iter().try_for_each(|access| access_rows::write(txn, sums, access))?;
    write_marks(txn, sums, memtable, oldest_retained)
}

fn write_leases(txn: &DbTxn<'_>, sums: &mut Sums, memtable: &MemtableData) -> Result<(), Error> {
    let mut table = Rows::open(txn, TableId::Leases, sums)?;
    for (id, lease) in &memtable.leases {
        let key = id.0.to_be_bytes();
        match lease {
            Some(lease) => table.put(&key, &lease_row(&key, lease))?,
            None => drop(table.remove(&key)?),
        }
    }
    table.close(sums);
    Ok(())
}

fn write_lease_keys(txn: &DbTxn<'_>, sums: &mut Sums, memtable: &MemtableData) -> Result<(), Error> {
    let mut table = Rows::open(txn, TableId::LeaseKeys, sums)?;
    let mut edits = Vec::new();
    for ((id, user_key), attached) in &memtable.lease_keys {
        let key = [id.0.to_be_bytes().as_slice(), user_key].concat();
        // Negative ids come first in the memtable, and last in the table.
        if is_batch(&edits) || edits.last().is_some_and(|(last, _)| *last > key) {
            table.edit(&mut edits)?;
        }
        let row = if *attached { Some(layout::seal(&key, |_| ())) } else { None };
        edits.push((key, row));
    }
    table.edit(&mut edits)?;
    table.close(sums);
    Ok(())
}

fn write_alarms(txn: &DbTxn<'_>, sums: &mut Sums, memtable: &MemtableData) -> Result<(), Error> {
    let mut table = Rows::open(txn, TableId::Alarms, sums)?;
    for ((member, alarm), raised) in &memtable.alarms {
        let mut key = member.0.to_be_bytes().to_vec();
        key.push(match alarm {
            AlarmRow::Asked(AlarmKind::NoSpace) => NO_SPACE,
            AlarmRow::Asked(AlarmKind::Corrupt) => CORRUPT,
            AlarmRow::NoSpace => NO_SPACE_BY_ITSELF,
        });
        put_or_remove(&mut table, &key, *raised)?;
    }
    table.close(sums);
    Ok(())
}

fn write_writers(txn: &DbTxn<'_>, sums: &mut Sums, memtable: &MemtableData) -> Result<(), Error> {
    let mut table = Rows::open(txn, TableId::Writers, sums)?;
    for (member, writer) in &memtable.writers {
        let key = member.0.to_be_bytes();
        let row = layout::seal(&key, |out| {
            [writer.generation, writer.writer.0, writer.number].iter().for_each(|n| out.extend(n.to_be_bytes()));
        });
        table.put(&key, &row)?;
    }
    table.close(sums);
    Ok(())
}

/// The most outdated marks that the flush of this memtable removes.
pub(crate) fn marks_removed_max(memtable: &MemtableData) -> usize {
    memtable.marks.len() + MARKS_LEFT_MAX
}

/// Adds the marks of a memtable, and removes outdated ones.
fn write_marks(
    txn: &DbTxn<'_>,
    sums: &mut Sums,
    memtable: &MemtableData,
    oldest_retained: Option<Revision>,
) -> Result<(), Error> {
    let mut table = Rows::open(txn, TableId::Marks, sums)?;
    if let Some(first_ms) = memtable.marks.keys().next() {
        remove_marks_from(&mut table, *first_ms)?;
    }
    for (time_ms, revision) in &memtable.marks {
        let key = time_ms.to_be_bytes();
        table.put(&key, &layout::seal(&key, |out| out.extend(revision.0.to_be_bytes())))?;
    }
    remove_outdated_marks(&mut table, oldest_retained, memtable.applied.compacted, marks_removed_max(memtable))?;
    table.close(sums);
    Ok(())
}

/// Removes up to `max` marks below the oldest retained revision, or without kept history below the compacted one.
///
/// The newest mark stays. `apply` writes at most one mark per second, measured from the newest; removing that mark
/// would change its behaviour after a restart.
fn remove_outdated_marks(
    table: &mut Rows<'_>,
    oldest_retained: Option<Revision>,
    compacted: Revision,
    max: usize,
) -> Result<(), Error> {
    let mut outdated = outdated_marks(table, oldest_retained.unwrap_or(compacted), max)?;
    // The last mark below the oldest retained revision tells the time of that revision.
    if oldest_retained.is_some() {
        outdated.pop();
    }
    // The two marks that begin an undated stretch go together, and not before the mark that ends it.
    if let [.., first, second] = outdated[..]
        && second == (first.0 + 1, first.1)
    {
        outdated.truncate(outdated.len() - 2);
    } else if let Some((last_ms, _)) = outdated.last()
        && table.table.get(last_ms.saturating_add(1).to_be_bytes().as_slice()).in_table("marks")?.is_some()
    {
        outdated.pop();
    }

    for (time_ms, _) in outdated {
        table.remove(&time_ms.to_be_bytes())?;
    }
    Ok(())
}

/// There are such marks only after the clock was set back.
fn remove_marks_from(table: &mut Rows<'_>, first_ms: u64) -> Result<(), Error> {
    loop {
        let newest = table.table.last().in_table("marks")?.map(|(key, _)| key.value().to_vec());
        match newest {
            Some(key) if key.as_slice() >= first_ms.to_be_bytes().as_slice() => table.remove_known(&key)?,
            _ => return Ok(()),
        }
    }
}

fn outdated_marks(table: &Rows<'_>, compacted: Revision, max: usize) -> Result<Vec<(u64, Revision)>, Error> {
    let newest = table.table.last().in_table("marks")?.map(|(key, _)| key.value().to_vec());
    let mut outdated = Vec::new();
    for row in table.table.iter().in_table("marks")?.take(max) {
        let (key, row) = row.in_table("marks")?;
        let (time_ms, revision) = read_mark(key.value(), row.value())?;
        if revision >= compacted || newest.as_deref() == Some(key.value()) {
            break;
        }
        outdated.push((time_ms, revision));
    }
    Ok(outdated)
}

fn put_or_remove(table: &mut Rows<'_>, key: &[u8], put: bool) -> Result<(), Error> {
    if put { table.put(key, &layout::seal(key, |_| ())) } else { table.remove(key).map(drop) }
}

fn lease_row(key: &[u8], lease: &LeaseRow) -> Vec<u8> {
    layout::seal(key, |out| {
        out.extend(lease.ttl.to_be_bytes());
        out.extend(lease.remaining_ms.to_be_bytes());
        out.extend(lease.since_ms.to_be_bytes());
        out.extend(lease.renewed_at.0.to_be_bytes());
        out.push(u8::from(lease.renewed) * RENEWED + u8::from(lease.is_expiring) * EXPIRING);
    })
}

impl DbReader {
    /// The small tables at this commit. Errors: `Io`, `Corrupt`.
    pub(crate) fn small_tables(&self) -> Result<SmallTables, Error> {
        let mut small = SmallTables { applied: self.applied(), ..SmallTables::default() };
        self.each_row(TableId::Leases, |key, row| {
            let (id, lease) = read_lease(key, row)?;
            small.leases.insert(id, lease);
            Ok(())
        })?;
        self.each_row(TableId::Alarms, |key, row| {
            small.alarms.push(read_alarm(key, row)?);
            Ok(())
        })?;
        self.each_row(TableId::Writers, |key, row| {
            let (member, writer) = read_writer(key, row)?;
            small.writers.insert(member, writer);
            Ok(())
        })?;
        self.each_row(TableId::Access, |key, row| access_rows::read_into(&mut small.access, key, row))?;
        small.last_mark_ms = self.last_mark()?.map_or(0, |(time_ms, _)| time_ms);
        Ok(small)
    }

    fn last_mark(&self) -> Result<Option<(u64, Revision)>, Error> {
        let table = self.open_table(TableId::Marks)?;
        let Some((key, row)) = table.last().in_table("marks")? else { return Ok(None) };
        read_mark(key.value(), row.value()).map(Some)
    }

    /// The newest mark at or before a wall-clock time, in milliseconds: the store had reached that revision by then.
    /// Errors: `Io`, `Corrupt`.
    pub(crate) fn mark_at(&self, time_ms: u64) -> Result<Option<(u64, Revision)>, Error> {
        let table = self.open_table(TableId::Marks)?;
        let bound = time_ms.to_be_bytes();
        let Some(row) = table.range(..=bound.as_slice()).in_table("marks")?.next_back() else {
            return Ok(None);
        };
        let (key, row) = row.in_table("marks")?;
        read_mark(key.value(), row.value()).map(Some)
    }
}

impl Db {
    /// Removes the outdated marks of up to so many pages, in one durable commit. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn remove_outdated_marks(&self, pages: usize) -> Result<(), Error> {
        self.commit(|txn, before| {
            let oldest_retained = KeptHistory::read_in(txn.redb, before)?.map(|kept| kept.oldest_retained);
            let mut meta = *before;
            let mut table = Rows::open(txn, TableId::Marks, &meta.sums)?;
            remove_outdated_marks(&mut table, oldest_retained, before.applied.compacted, pages * MARKS_PER_PAGE)?;
            table.close(&mut meta.sums);
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}

impl DbReader {
    /// The marks below this revision are outdated.
    pub(crate) fn marks_needed_from(&self) -> Revision {
        self.kept().map_or(self.applied().compacted, |kept| kept.oldest_retained)
    }

    /// False if `has_backlog_of_marks` is certainly false. Reads nothing.
    pub(crate) fn may_have_backlog_of_marks(&self) -> bool {
        self.marks_stored() > MARKS_LEFT_MAX as u64
    }

    /// True if more than `MARKS_LEFT_MAX` marks are outdated. Errors: `Io`, `Corrupt`.
    pub(crate) fn has_backlog_of_marks(&self) -> Result<bool, Error> {
        let oldest = self.marks(None, MARKS_LEFT_MAX + 1)?;
        Ok(oldest.get(MARKS_LEFT_MAX).is_some_and(|(_, revision)| *revision < self.marks_needed_from()))
    }

    /// Up to `max` marks after the time `behind`, oldest first. Errors: `Io`, `Corrupt`.
    pub(crate) fn marks(&self, behind: Option<u64>, max: usize) -> Result<Vec<(u64, Revision)>, Error> {
        let mut marks = Vec::new();
        let behind = behind.map_or(Vec::new(), |time_ms| time_ms.to_be_bytes().to_vec());
        self.rows_behind(TableId::Marks, &behind, |key, row| {
            marks.push(read_mark(key, row)?);
            Ok(marks.len() < max)
        })?;
        Ok(marks)
    }
}

pub(crate) fn read_lease(key: &[u8], row: &[u8]) -> Result<(LeaseId, LeaseRow), Error> {
    let mut name = Fields::new("leases", key);
    let id = LeaseId(name.i64()?);
    name.end()?;
    let mut reader = layout::unseal("leases", key, row)?;
    let ttl = reader.i64()?;
    let remaining_ms = reader.i64()?;
    let since_ms = reader.u64()?;
    let renewed_at = Position(reader.u64()?);
    let flags = reader.u8()?;
    reader.end()?;

    let renewed = flags & RENEWED != 0;
    Ok((id, LeaseRow { ttl, remaining_ms, since_ms, renewed_at, renewed, is_expiring: flags & EXPIRING != 0 }))
}

pub(crate) fn read_alarm(key: &[u8], row: &[u8]) -> Result<(MemberId, AlarmRow), Error> {
    layout::unseal("alarms", key, row)?.end()?;
    let mut name = Fields::new("alarms", key);
    let member = MemberId(name.u64()?);
    let kind = match name.u8()? {
        NO_SPACE => AlarmRow::Asked(AlarmKind::NoSpace),
        CORRUPT => AlarmRow::Asked(AlarmKind::Corrupt),
        NO_SPACE_BY_ITSELF => AlarmRow::NoSpace,
        other => return Err(Error::corrupt("alarms", format!("unknown kind {other}"))),
    };
    name.end()?;
    Ok((member, kind))
}

pub(crate) fn read_writer(key: &[u8], row: &[u8]) -> Result<(MemberId, WriterRow), Error> {
    let mut name = Fields::new("writers", key);
    let member = MemberId(name.u64()?);
    name.end()?;
    let mut reader = layout::unseal("writers", key, row)?;
    let writer = WriterRow { generation: reader.u64()?, writer: WriterId(reader.u64()?), number: reader.u64()? };
    reader.end()?;
    Ok((member, writer))
}

pub(crate) fn read_mark(key: &[u8], row: &[u8]) -> Result<(u64, Revision), Error> {
    let mut name = Fields::new("marks", key);
    let time_ms = name.u64()?;
    name.end()?;
    let mut reader = layout::unseal("marks", key, row)?;
    let revision = Revision(reader.i64()?);
    reader.end()?;
    Ok((time_ms, revision))
}
