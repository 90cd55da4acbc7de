//! The versions in `index`, extracted for a reader that walks `changes` backwards.
//!
//! `changes` lacks the numbers of a version. Looking them up costs a random page of `index` per version, 20 times as
//! much as a row of a pass over the table. So a pass keeps the newest versions that fit into memory, and the next pass
//! begins when those are used up. The extract is a cache: the reader looks up every version that it lacks.
//!
//! ```text
//! record    revision within the group · sub · successor · length of the rest · a version as in an index row
//!           successor: 1 + the distance to the key's next version, in revisions; 0 if there is none    (all varints)
//! ```

use std::collections::BTreeMap;

use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, Indexed};
use crate::db::schema::tables::TableId;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Revision, RevisionPair};

/// The memory for records. Beyond it the oldest group is left to the next pass.
const RECORDS_BYTES: usize = if cfg!(test) { 1500 } else { 16 << 20 };
/// The usual memory of a record, with the spare capacity of its group.
const RECORD_BYTES: usize = 16;
/// The four numbers before a version.
const HEAD_BYTES_MAX: usize = 2 + 10 + 10 + 2;
/// The memory of a group beside its records.
const GROUP_BYTES: usize = 64;
const GROUP_REVISIONS: i64 = if cfg!(test) { 4 } else { 256 };
/// The rows of one step of a pass. The step goes on to the last row of a key.
const STEP_ROWS: usize = if cfg!(test) { 7 } else { 16 << 10 };
/// A pass is worth its time if it walks at most this many rows per version that it keeps.
const ROWS_PER_VERSION: u64 = 16;

/// The next version of a key, as far as the database file had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextVersion {
    /// It has this revision.
    At(Revision),
    /// There is none up to this revision.
    NoneUpTo(Revision),
}

/// Versions by their revision pair.
#[derive(Debug, Default)]
pub(crate) struct IndexExtract {
    /// Unsorted records, by the first revision of their group.
    groups: BTreeMap<i64, Vec<u8>>,
    groups_bytes: usize,
    /// The lowest revision of the last pass; `None` before the first pass.
    lowest: Option<i64>,
    /// The revision of the database file when that pass began.
    reached: Revision,
    /// The row at which the pass goes on; `None` between passes.
    pass: Option<Vec<u8>>,
    /// The versions that were found since that pass.
    found: u64,
    /// The group in use: its first revision, its records, and the unused ones among them in ascending order.
    open: (i64, Vec<u8>, Vec<RecordAt>),
}

/// Revision within the group, sub, and the offset of the fields after them.
type RecordAt = (u32, u32, u32);

impl IndexExtract {
    /// True if the last pass did not reach down to this revision pair, and another is worth its time.
    pub(crate) fn needs_pass(&self, db: &DbReader, at: RevisionPair) -> bool {
        let kept = if self.lowest.is_some() { self.found } else { (RECORDS_BYTES / RECORD_BYTES) as u64 };
        self.lowest.is_none_or(|lowest| at.main.0 < lowest)
            && db.meta.sums.of(TableId::Index).rows <= kept * ROWS_PER_VERSION
    }

    /// Begins a pass, and forgets the last one.
    pub(crate) fn begin_pass(&mut self, db: &DbReader) {
        let reached = db.applied().revision;
        *self = IndexExtract { lowest: Some(0), reached, pass: Some(Vec::new()), ..IndexExtract::default() };
    }

    /// Takes a step of the pass, for the versions below a revision pair. False if no pass is under way. Errors: `Io`,
    /// `Corrupt`.
    pub(crate) fn step(&mut self, db: &DbReader, below: RevisionPair) -> Result<bool, Error> {
        let Some(start) = self.pass.take() else { return Ok(false) };
        let mut rows = db.index_from(&start)?;
        let mut walked = 0;
        let mut key = Vec::new();
        let mut newer = None;
        let mut encoded = Vec::new();
        while let Some((row_key, row)) = rows.next().in_table("index")? {
            let (prefix, _) = layout::split_index_key(row_key.value())?;
            if prefix != key {
                prefix.clone_into(&mut key);
                if walked >= STEP_ROWS {
                    self.pass = Some(key);
                    break;
                }
                newer = None;
            }
            walked += 1;
            for version in layout::read_index_row(row_key.value(), row.value())? {
                let (at, version) = version?;
                let next = newer.replace(at.main);
                if at < below && Some(at.main.0) >= self.lowest {
                    encoded.clear();
                    layout::push_indexed(&mut encoded, version);
                    self.keep(at, next, &encoded);
                }
            }
        }
        Ok(true)
    }

    fn keep(&mut self, at: RevisionPair, next: Option<Revision>, version: &[u8]) {
        let within = at.main.0 % GROUP_REVISIONS;
        let records = self.groups.entry(at.main.0 - within).or_default();
        let before = memory_of(records);
        if records.capacity() - records.len() < HEAD_BYTES_MAX + version.len() {
            // Doubling would leave up to half of the memory unused.
            records.reserve_exact(HEAD_BYTES_MAX + version.len() + records.len() / 4);
        }
        let successor = next.map_or(0, |next| 1 + next.0.abs_diff(at.main.0));
        for number in [within.cast_unsigned(), at.sub.cast_unsigned(), successor, version.len() as u64] {
            layout::push_varint(records, number);
        }
        records.extend_from_slice(version);
        self.groups_bytes += memory_of(records) - before;
        while self.groups_bytes > RECORDS_BYTES
            && let Some((first, records)) = self.groups.pop_first()
        {
            self.groups_bytes -= memory_of(&records);
            self.lowest = Some(first.saturating_add(GROUP_REVISIONS));
        }
    }

    /// The version at a revision pair, if the extract has it. The revision pairs must descend from call to call.
    pub(crate) fn take(&mut self, at: RevisionPair) -> Result<Option<(Indexed<'_>, NextVersion)>, Error> {
        let within = at.main.0 % GROUP_REVISIONS;
        let first = at.main.0 - within;
        if (self.open.0 != first || self.open.1.is_empty())
            && let Some(records) = self.groups.remove(&first)
        {
            let sorted = sorted(&records)?;
            self.open = (first, records, sorted);
        }
        let (open, records, unused) = &mut self.open;
        let (Ok(within), Ok(sub), true) = (within.try_into(), at.sub.try_into(), *open == first) else {
            return Ok(None);
        };
        // A sweep may have dropped versions since the pass.
        while unused.pop_if(|record| (record.0, record.1) > (within, sub)).is_some() {}
        let Some((.., offset)) = unused.pop_if(|record| (record.0, record.1) == (within, sub)) else { return Ok(None) };
        let mut record = Fields::new("index", records.get(offset as usize..).unwrap_or_default());
        let next = match record.varint()? {
            0 => NextVersion::NoneUpTo(self.reached),
            successor => NextVersion::At(Revision(at.main.0 + successor.cast_signed() - 1)),
        };
        let version = record.varint().and_then(|len| record.take(len))?;
        self.found += 1;
        Ok(Some((layout::read_indexed(version)?, next)))
    }
}

fn memory_of(records: &Vec<u8>) -> usize {
    if records.is_empty() { 0 } else { GROUP_BYTES + records.capacity() }
}

/// The records of a group in ascending order. A record whose numbers exceed 32 bits is left out.
fn sorted(records: &[u8]) -> Result<Vec<RecordAt>, Error> {
    let mut rest = Fields::new("index", records);
    let mut sorted = Vec::new();
    while !rest.is_empty() {
        let numbers = [rest.varint()?, rest.varint()?, (records.len() - rest.peek().len()) as u64];
        if let [Ok(within), Ok(sub), Ok(offset)] = numbers.map(u32::try_from) {
            sorted.push((within, sub, offset));
        }
        rest.varint()?;
        rest.varint().and_then(|len| rest.take(len))?;
    }
    sorted.sort_unstable_by_key(|(within, sub, _)| u64::from(*within) << u32::BITS | u64::from(*sub));
    Ok(sorted)
}
