//! The running count of the space that the database file's rows take, and its row in `meta`.
//!
//! Every commit adds the rows that it writes and subtracts those that it removes, so the count is exact at any size.
//!
//! The row `space` contains a fingerprint of the tables' sums, and then the three numbers, as big-endian `u64`. It
//! belongs to no feature: an earlier release ignores the row, and its next commit outdates the fingerprint.

use redb::{ReadableTable, WriteTransaction};

use super::layout;
use super::meta_rows::{read_row, write_row};
use super::tables::{META, Sums, TableId};
use crate::db::file::errors::InTable;
use crate::memtable::cost::{self, DELETION_BYTES};
use crate::model::error::Error;

const NAME: &str = "space";
/// Seeds the fingerprint. Raise it when the same rows get another count, so that a start counts them anew.
const FORMULA: u64 = 1;

/// A sum over rows. The change of one commit may be negative, so the numbers wrap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RowCount {
    /// The page bytes that the rows take in a defragmented file.
    pub(crate) page_bytes: u64,
    /// The space to reserve for deleting the living keys. No row knows if it is its key's newest, so the
    /// writers of `index` add and subtract `of_living_key`.
    pub(crate) deletion_bytes: u64,
    /// The part of `page_bytes` that is the keys of deletions in `index`.
    pub(crate) deleted_bytes: u64,
}

impl RowCount {
    pub(crate) fn of_row(table: TableId, key: &[u8], row: &[u8]) -> RowCount {
        let page_bytes = match table {
            TableId::Changes => cost::change_row_bytes((key.len() + row.len()) as u64),
            _ => cost::keyed_row_bytes(key.len() as u64, row.len() as u64),
        };
        let count = RowCount { page_bytes, ..RowCount::default() };

        match table {
            TableId::Index if !layout::ends_in_put(row) => RowCount { deleted_bytes: key.len() as u64, ..count },
            _ => count,
        }
    }

    /// `prefix` is that of the key's rows in `index`.
    pub(crate) fn of_living_key(prefix: &[u8]) -> RowCount {
        RowCount { deletion_bytes: DELETION_BYTES + (prefix.len() + layout::PAIR_BYTES) as u64, ..RowCount::default() }
    }

    pub(crate) fn add(&mut self, other: RowCount) {
        self.combine(other, u64::wrapping_add);
    }

    pub(crate) fn subtract(&mut self, other: RowCount) {
        self.combine(other, u64::wrapping_sub);
    }

    fn combine(&mut self, other: RowCount, with: fn(u64, u64) -> u64) {
        self.page_bytes = with(self.page_bytes, other.page_bytes);
        self.deletion_bytes = with(self.deletion_bytes, other.deletion_bytes);
        self.deleted_bytes = with(self.deleted_bytes, other.deleted_bytes);
    }

    /// The stored count, unless it is missing, corrupt or outdated.
    pub(crate) fn read(table: &impl ReadableTable<&'static [u8], &'static [u8]>, sums: &Sums) -> Option<RowCount> {
        let stored = read_row(table, NAME, |reader| {
            Ok((
                reader.u64()?,
                RowCount { page_bytes: reader.u64()?, deletion_bytes: reader.u64()?, deleted_bytes: reader.u64()? },
            ))
        });
        stored.ok().filter(|(found, _)| *found == fingerprint(sums)).map(|(_, count)| count)
    }

    pub(crate) fn write(&self, txn: &WriteTransaction, sums: &Sums) -> Result<(), Error> {
        let numbers = [fingerprint(sums), self.page_bytes, self.deletion_bytes, self.deleted_bytes];
        let table = &mut txn.open_table(META).in_table("meta")?;
        write_row(table, NAME, |out| out.extend(numbers.into_iter().flat_map(u64::to_be_bytes)))
    }
}

fn fingerprint(sums: &Sums) -> u64 {
    const ODD: u64 = 0x9E37_79B9_7F4A_7C15;
    let numbers = sums.0.iter().flat_map(|sum| [sum.rows, sum.checksums]);
    numbers.fold(FORMULA, |hash, number| hash.wrapping_add(number).wrapping_mul(ODD))
}
