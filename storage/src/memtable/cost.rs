//! Estimates the space that changes will use in the database file, for the free-space checks.

use crate::model::change::{Change, ChangeKind};
use crate::model::request::{Op, Put, PutLease, PutValue};

/// A page of redb.
pub(crate) const PAGE_BYTES: usize = 4096;
/// Values below this length are never split across pages.
pub(crate) const CUT_MIN_BYTES: usize = 512;
/// Values up to this size lie in `index`, larger ones in `changes`. Not part of the format: each row says where its
/// value is.
///
/// A value in `index` saves gets and lists a lookup. It also spreads `index` over more pages, which random puts change
/// and lists of keys read. Writes and counts gain more from a low limit than lists lose.
pub(crate) const INLINE_MAX_BYTES: usize = 64;
/// The space for flushing the deletion of a key, apart from the key itself.
pub(crate) const DELETION_BYTES: u64 = 320;

/// The bytes of a page that are available for rows.
const PAGE_CAPACITY: u64 = PAGE_BYTES as u64 - 64;
/// redb's overhead per row.
const ROW_BYTES: u64 = 8;
/// Our overhead per row of `changes` and of `index`: revisions, metadata and checksums.
const CHANGE_ROW_BYTES: u64 = 24;
const INDEX_ROW_BYTES: u64 = 40;
/// The least that a stored version takes beside its key and value: a row of `changes`, and an entry in a run of `index`.
pub(crate) const VERSION_BYTES_MIN: u64 = 32;
/// Split values grow by `1 / CHUNK_SHARE`: each page needs a row, and very short page ends stay unused.
const CHUNK_SHARE: u64 = 64;
/// The size of a row in any other table.
const SMALL_ROW_BYTES: u64 = 64;

/// The estimated page bytes of a change: a `changes` row packed among rows of its size, plus an `index` row.
pub(crate) fn change_bytes(change: &Change) -> u64 {
    let key = change.key.len() as u64;
    match &change.kind {
        ChangeKind::Put { value, .. } => put_bytes(key, value.len() as u64),
        // It joins the key's row of `index`.
        ChangeKind::Tombstone => packed_bytes(key + CHANGE_ROW_BYTES) + ROW_BYTES,
    }
}

/// The estimated space that was reserved for this change: each living key has a reserve for its deletion.
pub(crate) fn reserved_bytes(change: &Change) -> u64 {
    match change.kind {
        ChangeKind::Put { .. } => 0,
        ChangeKind::Tombstone => DELETION_BYTES + change.key.len() as u64,
    }
}

/// The estimated page bytes of the operations' puts, with the larger branch of each transaction. Kept values are
/// missing.
pub(crate) fn ops_bytes(ops: &[Op]) -> u64 {
    let of_op = |op: &Op| match op {
        Op::Put(put) => request_bytes(put),
        Op::Txn(txn) => ops_bytes(&txn.success).max(ops_bytes(&txn.failure)),
        Op::Range(_) | Op::DeleteRange(_) => 0,
    };
    ops.iter().map(of_op).sum()
}

/// The same for one put.
pub(crate) fn request_bytes(put: &Put) -> u64 {
    let key = put.key.bytes().len();
    let value = if let PutValue::Set(value) = &put.value { value.len() } else { 0 };
    let attachment = if matches!(put.lease, PutLease::Attach(_)) { small_row_bytes(key) } else { 0 };
    put_bytes(key as u64, value as u64) + attachment
}

/// The estimated page bytes of a row in a small table, with a name of `name` bytes.
pub(crate) fn small_row_bytes(name: usize) -> u64 {
    scattered_bytes(name as u64, SMALL_ROW_BYTES)
}

pub(crate) fn put_bytes(key: u64, value: u64) -> u64 {
    let inline = if value <= INLINE_MAX_BYTES as u64 { value } else { 0 };
    packed_bytes(key + value - inline + CHANGE_ROW_BYTES) + scattered_bytes(key, inline + INDEX_ROW_BYTES)
}

/// The page bytes of a row inserted between others. Pages are half full after a split and then fill up again.
fn scattered_bytes(key: u64, rest: u64) -> u64 {
    ((key + rest + ROW_BYTES) * 3 / 2).max(keyed_row_bytes(key, rest))
}

/// The page bytes of a stored row outside `changes`, with its share of the branches: they contain one key for each
/// leaf.
pub(crate) fn keyed_row_bytes(key: u64, rest: u64) -> u64 {
    let leaf = whole_row_bytes(key + rest);
    leaf + leaf * key.min(PAGE_CAPACITY) / PAGE_CAPACITY
}

/// The page bytes of a stored row of `changes`. A chunk of a value fills the rest of its page.
pub(crate) fn change_row_bytes(row: u64) -> u64 {
    if row + ROW_BYTES <= PAGE_CAPACITY { packed_bytes(row) } else { whole_row_bytes(row) }
}

/// The page bytes of a row packed among rows of its size. A row that can be split fills the rest of a page.
fn packed_bytes(row: u64) -> u64 {
    if row + ROW_BYTES < CUT_MIN_BYTES as u64 { whole_row_bytes(row) } else { split_bytes(row + ROW_BYTES) }
}

/// The page bytes of a row that is not split, packed among rows of its size. Larger pages are powers of two.
fn whole_row_bytes(row: u64) -> u64 {
    let row = row + ROW_BYTES;
    match PAGE_CAPACITY / row {
        0 => row.next_power_of_two(),
        rows => (PAGE_BYTES as u64).div_ceil(rows),
    }
}

/// The page bytes of data that is split to fill its pages.
pub(crate) fn split_bytes(bytes: u64) -> u64 {
    bytes + bytes / CHUNK_SHARE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_be_cut_takes_little_more_than_itself() {
        let packed: Vec<u64> = [10, 400, 490, 1000, 1400, 4040, 8200, 1 << 20].map(packed_bytes).into();
        assert_eq!(packed, [19, 456, 512, 1023, 1430, 4111, 8336, 1_064_968]);
    }
}
