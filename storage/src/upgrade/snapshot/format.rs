//! The bytes of a snapshot of format 2.
//!
//! ```text
//! offset  size  file; numbers are little-endian
//!      0     8  magic "STERNSNP"
//!      8     4  format: 2
//!     12        blocks: the head, leases, changes, the end
//!               zeros up to a multiple of 512
//!           32  SHA-256 of everything before it
//!
//! offset  size  block
//!      0     4  kind
//!      4     4  number: 0 for the head, one more per block
//!      8     4  length of the content
//!     12     4  CRC-32 of the three fields before it and the content
//!     16        content
//!
//! kind          content
//!    1 head     cluster id u64, revision i64, wall clock in ms u64
//!    2 leases   per lease, in ascending order over all blocks: id i64, TTL in seconds i64, ms left i64
//!    3 changes  per change: main revision i64, sub-revision i64, kind u8 (0 deletion, 1 put), key length u32,
//!               value length u32, create revision i64, version i64, lease i64 (all 0 for a deletion), key, value
//!    4 end      compacted revision i64; counts u64 of leases, changes, keys live at the revision, and bytes of keys
//!               and values; wrapping sums u64 of the CRC-32 of each lease and of each change;
//!               counts u64 of alarms and marks, then their two sums u64
//!    5 alarms   per alarm, in ascending order: member u64 (0 for the member that took the snapshot),
//!               kind u8 (1 NOSPACE, 2 CORRUPT)
//!    6 marks    per mark, in ascending order over all blocks: wall clock in ms u64, the revision reached by then i64
//! ```
//!
//! Blocks of changes are ordered newest first; the changes within a block oldest first.

use bytes::Bytes;

use crate::memtable::rows::Lease;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::request::AlarmKind;
use crate::model::snapshot::{RaisedAlarm, TimeMark, newer, wrong};
use crate::model::types::{LeaseId, MemberId, Revision, RevisionPair};

pub(super) const MAGIC: [u8; 8] = *b"STERNSNP";
/// The only format with blocks that a release wrote.
pub(super) const FORMAT: u32 = 2;
/// Magic and format.
pub(super) const PREFIX_LEN: usize = 12;
pub(super) const BLOCK_HEADER_LEN: usize = 16;
/// The largest block content: enough for a few changes of maximum size.
pub(super) const CONTENT_MAX: usize = 16 << 20;
/// The bytes of a change besides key and value.
pub(super) const CHANGE_OVERHEAD: usize = 49;
pub(super) const LEASE_LEN: usize = 24;
const ALARM_LEN: usize = 9;
pub(super) const MARK_LEN: usize = 16;

const HEAD: u32 = 1;
const LEASES: u32 = 2;
const CHANGES: u32 = 3;
const END: u32 = 4;
const ALARMS: u32 = 5;
const MARKS: u32 = 6;

const NO_SPACE: u8 = 1;
const CORRUPT: u8 = 2;

/// The first block of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SnapshotHead {
    pub(super) cluster: u64,
    pub(super) revision: Revision,
    pub(super) created_ms: u64,
}

/// The last block of a snapshot: the compacted revision, counts and checksum sums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SnapshotEnd {
    pub(super) compacted: Revision,
    pub(super) leases: u64,
    pub(super) changes: u64,
    pub(super) keys: u64,
    pub(super) data_bytes: u64,
    pub(super) lease_sum: u64,
    pub(super) change_sum: u64,
    pub(super) alarms: u64,
    pub(super) marks: u64,
    pub(super) alarm_sum: u64,
    pub(super) mark_sum: u64,
}

impl std::fmt::Display for SnapshotEnd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} changes of {} bytes (checksum {:x}), ", self.changes, self.data_bytes, self.change_sum)?;
        write!(f, "{} leases (checksum {:x}), ", self.leases, self.lease_sum)?;
        write!(f, "{} alarms (checksum {:x}) ", self.alarms, self.alarm_sum)?;
        write!(f, "and {} marks (checksum {:x})", self.marks, self.mark_sum)
    }
}

impl SnapshotEnd {
    /// Counts a lease, given its bytes.
    pub(super) fn count_lease(&mut self, bytes: &[u8]) {
        self.leases += 1;
        self.lease_sum = self.lease_sum.wrapping_add(u64::from(crc32fast::hash(bytes)));
    }

    fn count_alarm(&mut self, bytes: &[u8]) {
        self.alarms += 1;
        self.alarm_sum = self.alarm_sum.wrapping_add(u64::from(crc32fast::hash(bytes)));
    }

    fn count_mark(&mut self, bytes: &[u8]) {
        self.marks += 1;
        self.mark_sum = self.mark_sum.wrapping_add(u64::from(crc32fast::hash(bytes)));
    }

    /// Counts a change, given its bytes.
    pub(super) fn count_change(&mut self, bytes: &[u8]) {
        self.changes += 1;
        self.data_bytes += bytes.len().saturating_sub(CHANGE_OVERHEAD) as u64;
        self.change_sum = self.change_sum.wrapping_add(u64::from(crc32fast::hash(bytes)));
    }
}

/// The decoded content of a block.
#[derive(Debug)]
pub(super) enum Block {
    Head(SnapshotHead),
    Leases(Vec<Lease>),
    Alarms(Vec<RaisedAlarm>),
    Marks(Vec<TimeMark>),
    Changes(Vec<Change>),
    End(SnapshotEnd),
}

/// The fields before the content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockHeader {
    kind: u32,
    pub(super) number: u32,
    pub(super) len: usize,
    checksum: u32,
}

fn checksum(fields: &[u8], content: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(fields);
    hasher.update(content);
    hasher.finalize()
}

/// Checks the magic and the format. Errors: `Corrupt`; `Io` for a newer format.
pub(super) fn check_prefix(bytes: [u8; PREFIX_LEN]) -> Result<(), Error> {
    let mut fields = Fields::new("snapshot", &bytes);
    if fields.array()? != MAGIC {
        return Err(wrong("it is not a snapshot of this store"));
    }
    match fields.le_u32()? {
        found @ (0 | 1) => Err(wrong(format!("no release wrote format {found}"))),
        FORMAT => Ok(()),
        found => Err(newer(found.into(), FORMAT.into())),
    }
}

impl BlockHeader {
    /// Reads the fields of a block header. Errors: `Corrupt`.
    pub(super) fn decode(bytes: [u8; BLOCK_HEADER_LEN]) -> Result<BlockHeader, Error> {
        let mut fields = Fields::new("snapshot", &bytes);
        let kind = fields.le_u32()?;
        let number = fields.le_u32()?;
        let len = fields.le_u32()?;
        let checksum = fields.le_u32()?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > CONTENT_MAX {
            return Err(wrong(format!("a block of {len} bytes, {CONTENT_MAX} at most")));
        }
        Ok(BlockHeader { kind, number, len, checksum })
    }

    /// Decodes the content and counts its items in `found`. Errors: `Corrupt`.
    pub(super) fn read(&self, content: &Bytes, found: &mut SnapshotEnd) -> Result<Block, Error> {
        let len = u32::try_from(content.len()).unwrap_or(u32::MAX);
        let fields: Vec<u8> = [self.kind, self.number, len].iter().flat_map(|field| field.to_le_bytes()).collect();
        if checksum(&fields, content) != self.checksum {
            return Err(wrong(format!("block {} does not match its checksum", self.number)));
        }
        let mut fields = Fields::new("snapshot", content);
        let block = match self.kind {
            HEAD => Block::Head(SnapshotHead {
                cluster: fields.le_u64()?,
                revision: Revision(fields.le_i64()?),
                created_ms: fields.le_u64()?,
            }),
            LEASES => Block::Leases(read_leases(&mut fields, found)?),
            CHANGES => Block::Changes(read_changes(&mut fields, content, found)?),
            ALARMS => Block::Alarms(read_alarms(&mut fields, found)?),
            MARKS => Block::Marks(read_marks(&mut fields, found)?),
            END => Block::End(SnapshotEnd {
                compacted: Revision(fields.le_i64()?),
                leases: fields.le_u64()?,
                changes: fields.le_u64()?,
                keys: fields.le_u64()?,
                data_bytes: fields.le_u64()?,
                lease_sum: fields.le_u64()?,
                change_sum: fields.le_u64()?,
                alarms: fields.le_u64()?,
                marks: fields.le_u64()?,
                alarm_sum: fields.le_u64()?,
                mark_sum: fields.le_u64()?,
            }),
            kind => return Err(wrong(format!("block {} is of unknown kind {kind}", self.number))),
        };
        if fields.is_empty() { Ok(block) } else { Err(wrong(format!("block {} is too long", self.number))) }
    }
}

fn read_leases(fields: &mut Fields<'_>, found: &mut SnapshotEnd) -> Result<Vec<Lease>, Error> {
    let mut leases = Vec::new();
    while !fields.is_empty() {
        found.count_lease(fields.peek().get(..LEASE_LEN).unwrap_or_default());
        leases.push(Lease { id: LeaseId(fields.le_i64()?), ttl: fields.le_i64()?, left_ms: fields.le_i64()? });
    }
    Ok(leases)
}

fn read_alarms(fields: &mut Fields<'_>, found: &mut SnapshotEnd) -> Result<Vec<RaisedAlarm>, Error> {
    let mut alarms = Vec::new();
    while !fields.is_empty() {
        found.count_alarm(fields.peek().get(..ALARM_LEN).unwrap_or_default());
        let member = Some(MemberId(fields.le_u64()?)).filter(|member| member.0 != 0);
        let kind = match fields.array()? {
            [NO_SPACE] => AlarmKind::NoSpace,
            [CORRUPT] => AlarmKind::Corrupt,
            [other] => return Err(wrong(format!("an alarm of unknown kind {other}"))),
        };
        alarms.push(RaisedAlarm { member, kind });
    }
    Ok(alarms)
}

fn read_marks(fields: &mut Fields<'_>, found: &mut SnapshotEnd) -> Result<Vec<TimeMark>, Error> {
    let mut marks = Vec::new();
    while !fields.is_empty() {
        found.count_mark(fields.peek().get(..MARK_LEN).unwrap_or_default());
        marks.push((fields.le_u64()?, Revision(fields.le_i64()?)));
    }
    Ok(marks)
}

fn read_changes(fields: &mut Fields<'_>, content: &Bytes, found: &mut SnapshotEnd) -> Result<Vec<Change>, Error> {
    let mut changes = Vec::new();
    while !fields.is_empty() {
        let whole = fields.peek();
        let at = RevisionPair { main: Revision(fields.le_i64()?), sub: fields.le_i64()? };
        let [kind] = fields.array()?;
        let key_len = fields.le_u32()?;
        let value_len = fields.le_u32()?;
        let create = Revision(fields.le_i64()?);
        let version = fields.le_i64()?;
        let lease = fields.le_i64()?;
        let key = fields.take(key_len.into())?;
        let value = fields.take(value_len.into())?;
        let kind = match kind {
            0 if (create.0, version, lease) == (0, 0, 0) && value.is_empty() => ChangeKind::Tombstone,
            1 => ChangeKind::Put { create, version, lease, value: content.slice_ref(value) },
            _ => return Err(wrong(format!("revision {}, change {}: of unknown kind {kind}", at.main, at.sub))),
        };
        changes.push(Change { key: content.slice_ref(key), at, kind });
        found.count_change(whole.get(..whole.len() - fields.peek().len()).unwrap_or_default());
    }
    Ok(changes)
}
