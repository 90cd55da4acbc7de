//! The bytes of the database file's rows. Each version of a key has an entry in `index`, by key, and a row in
//! `changes`, by revision.
//!
//! The file is a set of B-trees in redb, called tables. Two orders are needed, so there are two main tables. A read
//! asks for a key at a revision, and uses `index`. A watch and a compaction walk the revisions, and use `changes`. One
//! commit writes or deletes a version in both. Unlike etcd, the store keeps no index of all keys in memory.
//!
//! `main` and `sub` are a version's revision, and the number of the change within it. An entry in `index` is a
//! tombstone, or a put with its version triple: the create revision and the version are in the payload, and the mod
//! revision is `main`. A value of up to `INLINE_MAX_BYTES` lies in `index` too, and a larger one in `changes`.
//!
//! In the diagrams, `·` separates fields, and a number without a type is a varint. Fixed-width numbers are big-endian,
//! so their bytes sort as the numbers do. `!` inverts a number's bits, and `[ ]` marks an optional field.
//!
//! Every row of every table begins with a CRC-32 of its key and payload. redb does not verify its pages on a read, so
//! this is what keeps a corrupt row from being served:
//!
//! ```text
//! row      crc u32 · payload
//! ```
//!
//! # `index` and `kept_index`
//!
//! Both have the same format. A row moves to `kept_index` once only *kept history* needs it: the compacted versions
//! that `db/write/sweep.rs` spares. So a read of the present does not have to pass it.
//!
//! ```text
//! key      user key with 0x00 → 0x00 0xFF · 0x00 0x01 · !main i64 · !sub i64
//! payload  0                                              a tombstone
//!          1 · create · version · lease · value           a put with a small value
//!          2 · create · version · lease · value length    a put with its value in `changes`
//!          3 · entries, newest first                      a run: consecutive versions of the key
//! entry    kind and flags u8 · distance · [sub] · [create · version] · [lease] · [value length · [value]]
//! ```
//!
//! The escaping keeps the rows of a key together, because no escaped key is a prefix of another. Inverting the revision
//! puts the newest row first. So one seek to (key, revision) finds the row with the newest version at or below that
//! revision. The row repeats the length of a value in `changes`, so that bytes are counted without fetching the value.
//!
//! A run stores the user key once for many versions, and the row's key has the revision of the oldest. So the seek
//! skips the runs that begin above the revision, and lands on the one that contains it.
//!
//! The newest entry's `distance` is its revision minus that of the row's key. Any other entry's `distance` is the next
//! newer revision minus its own. Each flag omits a field:
//!
//! | flag | meaning |
//! |---|---|
//! | 0x04 | `create` is that of the next newer version, and `version` is one less |
//! | 0x08 | `lease` is that of the next newer version |
//! | 0x10 | `sub` is 0 |
//! | 0x20 | the value lies in `changes`, and is as long as that of the next newer version |
//!
//! # `changes`
//!
//! In the file and in errors, this table is named `history`. A value that would overflow a page is cut into *chunks*,
//! because redb rounds a large row up to a power of two. A very large value may stay in its file of the WAL (a
//! *segment*), which is then kept as a *value file*. A *delta* describes a value by the key's next version.
//! A delta or a compressed value is a list of *steps*, each of which appends some bytes (`db/codec/mod.rs`).
//!
//! ```text
//! key      main i64 · sub i64
//! payload  kind u8 · key length · user key · and then, by kind:
//!          0  nothing                                            a tombstone
//!          1  nothing                                            the value lies in index
//!          2  value
//!          3  value length · first chunk                         the value continues in further rows
//!          4  segment · offset · length u32 · crc u32            the value lies in a value file
//!          5  value length · crc u32 · steps length · first chunk of the steps    compressed
//!          6  main · sub · the fields of kind 5                  a delta from the version at main and sub
//!          7  nothing                                            kept history without its value; `index` has the length 0
//!
//! further chunks, numbered from 1, directly after the row that they continue:
//! key      main i64 · sub i64 · number u32
//! payload  chunk
//! ```
//!
//! # The small tables
//!
//! `writers` names the last applied frame that each member wrote: by the count of its process, that process's random
//! id, and the frame's number. `marks` has the times of revisions. `meta` has the WAL position of the last flush, after
//! which a replay begins, and the compacted revision. The files named below are in `db/schema/`, or else in `db/`.
//!
//! ```text
//! leases      id i64                → ttl i64 · remaining_ms i64 · since_ms u64 · renewed_at u64 · flags u8
//!                                     (flags: 1 renewed, 2 expiring)
//! lease_keys  id i64 · user key     → nothing
//! alarms      member u64 · kind u8  → nothing    (requested: 1 NOSPACE, 2 CORRUPT; automatic: 3 NOSPACE)
//! writers     member u64            → generation u64 · writer u64 · number u64
//! marks       milliseconds u64      → revision i64
//! access      a kind · a name       → see `access_rows.rs`
//! meta        a name                → see `meta.rs`, `features.rs`, `compression.rs`, `kept_history.rs`,
//!                                     `kept_index.rs`, `row_count.rs`, `rule_progress.rs`, `undo_marks.rs`,
//!                                     `value_files.rs` and `kept_size/rows.rs`
//! ```

use crate::memtable::rows::ValueLocation;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::Position;
use crate::wal::ValuePointer;

mod correction;
mod encoded;
mod index;
mod key;
mod names;
#[cfg(test)]
mod tests;

pub(crate) use crate::memtable::cost::INLINE_MAX_BYTES;
pub(crate) use correction::{as_written, correct_byte};
pub(crate) use encoded::{Encoding, encoding};
pub(crate) use index::{
    Indexed, Stored, VersionAt, Versions, begins_row, ends_in_put, index_row, push_indexed, read_index_row,
    read_indexed, version_at, versions_of,
};
pub(crate) use key::{
    PAIR_BYTES, after_key, change_key, chunk_key, index_key, index_key_of, is_chunk, key_prefix, read_change_key,
    read_revision_key, split_index_key, unescape, unescaped,
};
pub(crate) use names::{Quoted, row_name};

// The kinds of rows in `changes`. `index` shares the first three; its kind 3 is a run.
const TOMBSTONE: u8 = 0;
const INLINE: u8 = 1;
const IN_CHANGES: u8 = 2;
const CUT: u8 = 3;
const IN_VALUE_FILE: u8 = 4;
const COMPRESSED: u8 = 5;
const DELTA: u8 = 6;
const NOT_KEPT: u8 = 7;

/// The size of each row's checksum.
pub(crate) const CHECKSUM_BYTES: usize = 4;
/// The initial buffer for a row of unknown length; most rows fit.
const SMALL_ROW_BYTES: usize = 64;

/// A row's key, and its checksum with the payload.
pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// What the first row of a version in `changes` says about the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeValue<'a> {
    Tombstone,
    /// The value is small, and lies in `index`.
    InIndex,
    /// The whole value.
    Here(&'a [u8]),
    /// The value lies in a segment of the WAL.
    InValueFile(ValuePointer),
    /// The first chunk of a value of `len` bytes. The following rows contain the rest.
    Cut {
        len: u64,
        chunk: &'a [u8],
    },
    /// The first chunk of a compressed value or a delta. The following rows contain the rest.
    Encoded {
        encoding: Encoding,
        chunk: &'a [u8],
    },
    /// The put is kept history, and its value was dropped.
    NotKept,
}

impl<'a> ChangeValue<'a> {
    /// The length of the whole value; `None` for a tombstone, and for a value in `index`.
    pub(crate) fn len(&self) -> Option<u64> {
        match self {
            ChangeValue::Tombstone | ChangeValue::InIndex => None,
            ChangeValue::NotKept => Some(0),
            ChangeValue::Here(value) => Some(value.len() as u64),
            ChangeValue::Cut { len, .. } => Some(*len),
            ChangeValue::Encoded { encoding, .. } => Some(encoding.len),
            ChangeValue::InValueFile(value) => Some(value.len.into()),
        }
    }

    /// The bytes of the value, plain or encoded, that lie in this row.
    pub(crate) fn chunk(&self) -> &'a [u8] {
        match self {
            ChangeValue::Tombstone | ChangeValue::InIndex | ChangeValue::InValueFile(_) | ChangeValue::NotKept => &[],
            ChangeValue::Here(chunk) | ChangeValue::Cut { chunk, .. } | ChangeValue::Encoded { chunk, .. } => chunk,
        }
    }
}

/// A row of `changes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChangeRow<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: ChangeValue<'a>,
}

/// Encodes a change as a single row of `changes`. Here and below, `key` is the row's key, which the checksum covers.
pub(crate) fn change_row(key: &[u8], change: &Change) -> Vec<u8> {
    let kind = match &change.kind {
        ChangeKind::Tombstone => TOMBSTONE,
        ChangeKind::Put { value, .. } if value.len() <= INLINE_MAX_BYTES => INLINE,
        ChangeKind::Put { value, .. } => return value_row(key, &change.key, value),
    };
    sealed(key, head_len(&change.key, None), |out| push_head(out, kind, &change.key))
}

/// Encodes a row of `changes` that contains a whole value.
pub(crate) fn value_row(key: &[u8], user_key: &[u8], value: &[u8]) -> Vec<u8> {
    sealed(key, head_len(user_key, None) + value.len(), |out| {
        push_head(out, IN_CHANGES, user_key);
        out.extend_from_slice(value);
    })
}

/// Encodes the row of `changes` for a put whose value is not kept.
pub(crate) fn not_kept_row(key: &[u8], user_key: &[u8]) -> Vec<u8> {
    sealed(key, head_len(user_key, None), |out| push_head(out, NOT_KEPT, user_key))
}

/// Encodes a row of `changes` that points into a value file.
pub(crate) fn pointer_row(key: &[u8], user_key: &[u8], value: ValuePointer) -> Vec<u8> {
    sealed(key, SMALL_ROW_BYTES + user_key.len(), |out| {
        push_head(out, IN_VALUE_FILE, user_key);
        push_varint(out, value.location.segment.0);
        push_varint(out, value.location.offset);
        out.extend([value.len, value.checksum].into_iter().flat_map(u32::to_be_bytes));
    })
}

/// The pointer in a row of `changes`; `None` if the row has none or is corrupt. Verifies only the rows that have one.
pub(crate) fn pointer(key: &[u8], row: &[u8]) -> Option<ValuePointer> {
    if is_chunk(key) || row.get(CHECKSUM_BYTES) != Some(&IN_VALUE_FILE) {
        return None;
    }
    if let ChangeValue::InValueFile(value) = read_change_row(key, row).ok()?.value { Some(value) } else { None }
}

/// Encodes the first row of a value that is split into chunks. `len` is the length of the whole value.
pub(crate) fn cut_row(key: &[u8], user_key: &[u8], len: usize, chunk: &[u8]) -> Vec<u8> {
    debug_assert!(chunk.len() <= len, "a chunk is a part of its value");
    sealed(key, head_len(user_key, Some(len)) + chunk.len(), |out| {
        push_head(out, CUT, user_key);
        push_varint(out, len as u64);
        out.extend_from_slice(chunk);
    })
}

/// The length of a row of `changes` without the bytes of its value. `len` is the value's length if the value is split
/// into chunks, because only then the row stores it.
pub(crate) fn head_len(user_key: &[u8], len: Option<usize>) -> usize {
    let lengths = varint_len(user_key.len() as u64) + len.map_or(0, |len| varint_len(len as u64));
    CHECKSUM_BYTES + 1 + lengths + user_key.len()
}

fn push_head(out: &mut Vec<u8>, kind: u8, user_key: &[u8]) {
    out.push(kind);
    push_varint(out, user_key.len() as u64);
    out.extend_from_slice(user_key);
}

/// Encodes a row with a further chunk of a value.
pub(crate) fn chunk_row(key: &[u8], chunk: &[u8]) -> Vec<u8> {
    sealed(key, CHECKSUM_BYTES + chunk.len(), |out| out.extend_from_slice(chunk))
}

/// Verifies and decodes the first row of a version in `changes`.
pub(crate) fn read_change_row<'a>(key: &[u8], row: &'a [u8]) -> Result<ChangeRow<'a>, Error> {
    change_payload(unseal("history", key, row)?)
}

/// Decodes such a row without verifying its checksum. The caller must have done that.
pub(crate) fn checked_change_row(row: &[u8]) -> Result<ChangeRow<'_>, Error> {
    change_payload(Fields::new("history", row.get(CHECKSUM_BYTES..).unwrap_or_default()))
}

/// The bytes come from the disk, so whatever is wrong with them is `Corrupt`, and never a panic.
fn change_payload(mut reader: Fields<'_>) -> Result<ChangeRow<'_>, Error> {
    let kind = reader.u8()?;
    let len = reader.varint()?;
    let key = reader.take(len)?;
    let value = match kind {
        TOMBSTONE => ChangeValue::Tombstone,
        INLINE => ChangeValue::InIndex,
        NOT_KEPT => ChangeValue::NotKept,
        IN_CHANGES => ChangeValue::Here(reader.rest()),
        IN_VALUE_FILE => {
            let location = ValueLocation { segment: Position(reader.varint()?), offset: reader.varint()? };
            ChangeValue::InValueFile(ValuePointer { location, len: reader.u32()?, checksum: reader.u32()? })
        }
        CUT => ChangeValue::Cut { len: reader.varint()?, chunk: reader.rest() },
        COMPRESSED | DELTA => {
            ChangeValue::Encoded { encoding: Encoding::read(kind, &mut reader)?, chunk: reader.rest() }
        }
        other => return Err(Error::corrupt("history", format!("unknown kind {other}"))),
    };
    reader.end()?;
    Ok(ChangeRow { key, value })
}

/// Verifies a row with a further chunk of a value, and returns the chunk.
pub(crate) fn read_chunk<'a>(key: &[u8], row: &'a [u8]) -> Result<&'a [u8], Error> {
    Ok(unseal("history", key, row)?.rest())
}

/// Builds a row value: the checksum of key and payload, then the payload that `fill` writes.
pub(crate) fn seal(key: &[u8], fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    sealed(key, SMALL_ROW_BYTES, fill)
}

/// Like `seal`, for a row of known length, so that the buffer need not grow.
fn sealed(key: &[u8], len: usize, fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut row = Vec::with_capacity(len);
    row.resize(CHECKSUM_BYTES, 0);
    fill(&mut row);

    let (head, payload) = row.split_first_chunk_mut::<CHECKSUM_BYTES>().expect("`fill` only appends");
    *head = checksum(key, payload).to_be_bytes();
    row
}

/// Verifies a row's checksum and returns its payload.
#[inline]
pub(crate) fn unseal<'a>(table: &'static str, key: &[u8], row: &'a [u8]) -> Result<Fields<'a>, Error> {
    match row.split_first_chunk::<4>() {
        Some((head, payload)) if u32::from_be_bytes(*head) == checksum(key, payload) => Ok(Fields::new(table, payload)),
        Some(_) => Err(Error::corrupt(table, format!("{} does not match its checksum", row_name(table, key)))),
        None => Err(Error::corrupt(table, format!("{} has {} bytes", row_name(table, key), row.len()))),
    }
}

/// The error for a missing row that another row refers to.
pub(crate) fn missing(table: &'static str, key: &[u8]) -> Error {
    Error::corrupt(table, format!("{} is missing", row_name(table, key)))
}

/// The error for a row that a scan finds but a lookup does not.
pub(crate) fn not_found(table: &'static str, key: &[u8]) -> Error {
    Error::corrupt(table, format!("{} is there, but looking it up does not find it", row_name(table, key)))
}

/// The error for a chunk that belongs to no value or exceeds its value's length.
pub(crate) fn belongs_nowhere(key: &[u8]) -> Error {
    Error::corrupt("history", format!("{} continues no value", row_name("history", key)))
}

/// The error for a row that is out of order.
pub(crate) fn out_of_order(table: &'static str, key: &[u8]) -> Error {
    Error::corrupt(table, format!("{} is not in order", row_name(table, key)))
}

/// The checksum stored in a row, unverified. `meta` has their sum for each table, which reveals a missing row.
pub(crate) fn stored_checksum(row: &[u8]) -> u64 {
    row.first_chunk::<4>().map_or(0, |head| u64::from(u32::from_be_bytes(*head)))
}

/// Covers the key too, so that an intact payload under a corrupt key is detected.
#[inline]
fn checksum(key: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(payload);
    hasher.finalize()
}

fn varint_len(number: u64) -> usize {
    (number.checked_ilog2().unwrap_or(0) / 7 + 1) as usize
}

/// Seven bits a byte, the lowest first. The high bit says that another byte follows.
pub(crate) fn push_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push((number & 0x7F) as u8 | 0x80);
        number >>= 7;
    }
    out.push((number & 0x7F) as u8);
}
