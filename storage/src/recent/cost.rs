//! Estimates the space that changes will use in the database file, for the free-space checks.

use crate::api::change::{Change, ChangeKind};

/// A page of redb.
pub(crate) const PAGE_BYTES: usize = 4096;
/// Values below this length are never split across pages.
pub(crate) const CUT_MIN_BYTES: usize = 512;
/// Values up to this size lie in `index`, larger ones in `history`. Not part of the format: each row says where its
/// value is.
///
/// A value in `index` saves gets and lists a lookup. It also spreads `index` over more pages, which random puts rewrite
/// and lists of keys read. Writes and counts gain more from a low limit than lists lose.
pub(crate) const INLINE_MAX_BYTES: usize = 64;

/// The bytes of a page that are available for rows.
const PAGE_ROOM: u64 = PAGE_BYTES as u64 - 64;
/// redb's overhead per row.
const ROW_BYTES: u64 = 8;
/// Our overhead per row of `history` and of `index`: revisions, metadata and checksums.
const HISTORY_ROW_BYTES: u64 = 24;
const INDEX_ROW_BYTES: u64 = 40;
/// Split values grow by `1 / PIECE_SHARE`: each page needs a row, and very short page ends stay unused.
const PIECE_SHARE: u64 = 64;
/// The size of a row in any other table.
pub(crate) const SMALL_ROW_BYTES: u64 = 64;

/// The estimated page bytes of a change: a `history` row packed among rows of its size, plus an `index` row.
pub(crate) fn change_bytes(change: &Change) -> u64 {
    let value = match &change.kind {
        ChangeKind::Put { value, .. } => value.len() as u64,
        ChangeKind::Tombstone => 0,
    };
    put_bytes(change.key.len() as u64, value)
}

/// The estimated page bytes of a command of `len` bytes, treated as one put with a value of that size.
pub(crate) fn command_bytes(len: u64) -> u64 {
    put_bytes(0, len)
}

/// The estimated page bytes of a row in a small table, with a name of `name` bytes.
pub(crate) fn small_row_bytes(name: usize) -> u64 {
    scattered_bytes(SMALL_ROW_BYTES + name as u64)
}

fn put_bytes(key: u64, value: u64) -> u64 {
    let inline = if value <= INLINE_MAX_BYTES as u64 { value } else { 0 };
    packed_bytes(key + value - inline + HISTORY_ROW_BYTES) + scattered_bytes(key + inline + INDEX_ROW_BYTES)
}

/// The page bytes of a row inserted between others. Pages are half full after a split and then fill up again.
fn scattered_bytes(row: u64) -> u64 {
    (row + ROW_BYTES) * 3 / 2
}

/// The page bytes of a row packed among rows of its size. A row that can be split fills the rest of a page.
fn packed_bytes(row: u64) -> u64 {
    let row = row + ROW_BYTES;
    match PAGE_ROOM / row {
        rows if row < CUT_MIN_BYTES as u64 => (PAGE_BYTES as u64).div_ceil(rows.max(1)),
        _ => split_bytes(row),
    }
}

/// The page bytes of data that is split to fill its pages.
pub(crate) fn split_bytes(bytes: u64) -> u64 {
    bytes + bytes / PIECE_SHARE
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
