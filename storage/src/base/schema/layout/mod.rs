//! The bytes of the rows of base: the checksum of every row, and the rows of `index` and `history`.
//!
//! Every row value begins with a CRC-32 over the row's key and the payload behind it:
//!
//! ```text
//! row value      crc u32 · payload
//!
//! index key      user key with 0x00 → 0x00 0xFF · 0x00 0x01 · !main i64 · !sub i64     (newest version first)
//! index payload  0 | 1 · create · version · lease · value | 2 · create · version · lease · value length
//!                tombstone | value inline                | value in history            (numbers are varints)
//!                3 · versions, newest first               (since format 3; the key has the place of the oldest)
//! in a run       kind and flags u8 · distance · [sub] · [create · version] · [lease] · [value length · [value]]
//!                distance: in revisions, to the next newer version; for the newest, to the oldest.
//!                Flags omit fields: 0x04 same create, version one less · 0x08 same lease · 0x10 sub is 0 ·
//!                0x20 same length, in history
//! history key    main i64 · sub i64
//! history payload  kind as in index · key length varint · key · value, if kind is 2
//!                  3 · key length varint · key · value length varint · first piece of the value
//!                  4 · key length varint · key · segment varint · offset varint · length u32 · crc u32  (in the log)
//!                  5 · key length varint · key · value length varint · crc u32 · steps length varint · first piece of the steps
//!                  6 · key length varint · key · main varint · sub varint · the rest as in 5      (compressed | a difference)
//! further pieces   main i64 · sub i64 · number u32 → piece    (1, 2, … directly behind the row that they continue)
//! leases         id i64                  → ttl i64 · remaining_ms i64 · since_ms u64 · mark u64 · flags u8    (1 renewed, 2 expiring)
//! lease_keys     id i64 · user key       → nothing
//! alarms         member u64 · kind u8    → nothing    (requested: 1 NOSPACE, 2 CORRUPT; automatic: 3 NOSPACE)
//! writers        member u64              → generation u64 · writer u64 · number u64
//! marks          milliseconds u64        → revision i64
//! access         a kind · a name         → see `access_rows.rs`
//! meta           a name                  → see `meta.rs`, `features.rs`, `compression.rs`, `kept_history.rs` and `value_files.rs`
//! ```
//!
//! Fixed-width numbers are big-endian, so that the order of bytes is the order of numbers; inverting a revision puts
//! the newest first. The escape makes every key's rows one run: no encoded key is a prefix of another. The index row
//! repeats the length of a value in history, so that totals are kept without fetching it.

use crate::api::change::{Change, ChangeKind};
use crate::api::error::Error;
use crate::api::fields::Fields;
use crate::api::types::Position;
use crate::log::ValuePointer;
use crate::recent::rows::ValueLocation;

mod correction;
mod encoded;
mod index;
mod key;
mod names;
#[cfg(test)]
mod tests;

pub(crate) use crate::recent::cost::INLINE_MAX_BYTES;
pub(crate) use correction::{as_written, correct_byte};
pub(crate) use encoded::{Encoding, encoding};
pub(crate) use index::{
    Indexed, Stored, VersionAt, begins_row, ends_in_put, index_row, push_indexed, read_index_row, read_indexed,
    version_at, versions_of,
};
pub(crate) use key::{
    PAIR_BYTES, after_key, chunk_key, history_key, index_key, is_chunk, key_prefix, read_history_key,
    read_revision_key, split_index_key, unescape,
};
pub(crate) use names::{Quoted, row_name};

const TOMBSTONE: u8 = 0;
const INLINE: u8 = 1;
const IN_HISTORY: u8 = 2;
const CUT: u8 = 3;
const IN_VALUE_FILE: u8 = 4;
const COMPRESSED: u8 = 5;
const DELTA: u8 = 6;

/// The size of each row's checksum.
pub(crate) const CHECKSUM_BYTES: usize = 4;
/// The initial buffer for a row of unknown length; most rows fit.
const SMALL_ROW_BYTES: usize = 64;

/// A key and a row.
pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// The value field of a history row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HistoryValue<'a> {
    Tombstone,
    InIndex,
    Here(&'a [u8]),
    InValueFile(ValuePointer),
    /// The first piece of a value of `len` bytes; the following rows hold the rest.
    Cut {
        len: u64,
        chunk: &'a [u8],
    },
    /// The first piece of the steps that make the value; the following rows hold the rest.
    Encoded {
        encoding: Encoding,
        chunk: &'a [u8],
    },
}

impl<'a> HistoryValue<'a> {
    /// The length of the whole value, if it lies in `history` or in the log.
    pub(crate) fn len(&self) -> Option<u64> {
        match self {
            HistoryValue::Tombstone | HistoryValue::InIndex => None,
            HistoryValue::Here(value) => Some(value.len() as u64),
            HistoryValue::Cut { len, .. } => Some(*len),
            HistoryValue::Encoded { encoding, .. } => Some(encoding.len),
            HistoryValue::InValueFile(value) => Some(value.len.into()),
        }
    }

    /// The part of the value, or of its steps, that this row holds.
    pub(crate) fn chunk(&self) -> &'a [u8] {
        match self {
            HistoryValue::Tombstone | HistoryValue::InIndex | HistoryValue::InValueFile(_) => &[],
            HistoryValue::Here(chunk) | HistoryValue::Cut { chunk, .. } | HistoryValue::Encoded { chunk, .. } => chunk,
        }
    }
}

/// A row of `history`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryRow<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: HistoryValue<'a>,
}

/// The history row of a change, with all of its value.
pub(crate) fn history_row(key: &[u8], change: &Change) -> Vec<u8> {
    let kind = match &change.kind {
        ChangeKind::Tombstone => TOMBSTONE,
        ChangeKind::Put { value, .. } if value.len() <= INLINE_MAX_BYTES => INLINE,
        ChangeKind::Put { value, .. } => return value_row(key, &change.key, value),
    };
    sealed(key, head_len(&change.key, None), |out| push_head(out, kind, &change.key))
}

/// The history row of a whole value.
pub(crate) fn value_row(key: &[u8], user_key: &[u8], value: &[u8]) -> Vec<u8> {
    sealed(key, head_len(user_key, None) + value.len(), |out| {
        push_head(out, IN_HISTORY, user_key);
        out.extend_from_slice(value);
    })
}

/// The history row of a value that lies in the log.
pub(crate) fn pointer_row(key: &[u8], user_key: &[u8], value: ValuePointer) -> Vec<u8> {
    sealed(key, SMALL_ROW_BYTES + user_key.len(), |out| {
        push_head(out, IN_VALUE_FILE, user_key);
        push_varint(out, value.place.segment.0);
        push_varint(out, value.place.offset);
        out.extend([value.len, value.checksum].into_iter().flat_map(u32::to_be_bytes));
    })
}

/// The value that an intact history row points to. Cheap for other rows.
pub(crate) fn pointer(key: &[u8], row: &[u8]) -> Option<ValuePointer> {
    if is_chunk(key) || row.get(CHECKSUM_BYTES) != Some(&IN_VALUE_FILE) {
        return None;
    }
    if let HistoryValue::InValueFile(value) = read_history_row(key, row).ok()?.value { Some(value) } else { None }
}

/// The first history row of a cut value; `len` is the length of the whole value.
pub(crate) fn cut_row(key: &[u8], user_key: &[u8], len: usize, chunk: &[u8]) -> Vec<u8> {
    sealed(key, head_len(user_key, Some(len)) + chunk.len(), |out| {
        push_head(out, CUT, user_key);
        push_varint(out, len as u64);
        out.extend_from_slice(chunk);
    })
}

/// The length of a history row without its value bytes. `len` is the length of a cut value; `None` if it is uncut.
pub(crate) fn head_len(user_key: &[u8], len: Option<usize>) -> usize {
    let lengths = varint_len(user_key.len() as u64) + len.map_or(0, |len| varint_len(len as u64));
    CHECKSUM_BYTES + 1 + lengths + user_key.len()
}

fn push_head(out: &mut Vec<u8>, kind: u8, user_key: &[u8]) {
    out.push(kind);
    push_varint(out, user_key.len() as u64);
    out.extend_from_slice(user_key);
}

/// A row with a further piece of a value.
pub(crate) fn chunk_row(key: &[u8], chunk: &[u8]) -> Vec<u8> {
    sealed(key, CHECKSUM_BYTES + chunk.len(), |out| out.extend_from_slice(chunk))
}

/// Checks and reads a history row.
pub(crate) fn read_history_row<'a>(key: &[u8], row: &'a [u8]) -> Result<HistoryRow<'a>, Error> {
    history_payload(unseal("history", key, row)?)
}

/// Reads a history row that was checked before.
pub(crate) fn checked_history_row(row: &[u8]) -> Result<HistoryRow<'_>, Error> {
    history_payload(Fields::new("history", row.get(CHECKSUM_BYTES..).unwrap_or_default()))
}

fn history_payload(mut reader: Fields<'_>) -> Result<HistoryRow<'_>, Error> {
    let kind = reader.u8()?;
    let len = reader.varint()?;
    let key = reader.take(len)?;
    let value = match kind {
        TOMBSTONE => HistoryValue::Tombstone,
        INLINE => HistoryValue::InIndex,
        IN_HISTORY => HistoryValue::Here(reader.rest()),
        IN_VALUE_FILE => {
            let place = ValueLocation { segment: Position(reader.varint()?), offset: reader.varint()? };
            HistoryValue::InValueFile(ValuePointer { place, len: reader.u32()?, checksum: reader.u32()? })
        }
        CUT => HistoryValue::Cut { len: reader.varint()?, chunk: reader.rest() },
        COMPRESSED | DELTA => {
            HistoryValue::Encoded { encoding: Encoding::read(kind, &mut reader)?, chunk: reader.rest() }
        }
        other => return Err(Error::corrupt("history", format!("unknown kind {other}"))),
    };
    reader.end()?;
    Ok(HistoryRow { key, value })
}

/// Checks and reads a row with a further piece of a value.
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
    if let Some((head, payload)) = row.split_first_chunk_mut::<4>() {
        *head = checksum(key, payload).to_be_bytes();
    }
    row
}

/// Verifies a row's checksum and returns its payload.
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

/// The error for a piece that belongs to no value or exceeds its value's length.
pub(crate) fn belongs_nowhere(key: &[u8]) -> Error {
    Error::corrupt("history", format!("{} continues no value", row_name("history", key)))
}

/// The error for a row that is out of order.
pub(crate) fn out_of_order(table: &'static str, key: &[u8]) -> Error {
    Error::corrupt(table, format!("{} is not in order", row_name(table, key)))
}

/// The checksum stored in a row, unverified. A table's sum adds these up.
pub(crate) fn stored_checksum(row: &[u8]) -> u64 {
    row.first_chunk::<4>().map_or(0, |head| u64::from(u32::from_be_bytes(*head)))
}

fn checksum(key: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(payload);
    hasher.finalize()
}

fn varint_len(number: u64) -> usize {
    (number.checked_ilog2().unwrap_or(0) / 7 + 1) as usize
}

pub(crate) fn push_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push((number & 0x7F) as u8 | 0x80);
        number >>= 7;
    }
    out.push((number & 0x7F) as u8);
}
