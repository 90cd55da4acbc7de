//! Chooses the form in which a flush stores a value in `changes`: compressed, as a pointer into a value file, or plain.
//!
//! A value file is an old segment of the WAL that stays on the disk, so that its large values need not be written a
//! second time. A value that compresses is stored compressed, even if it could stay in the WAL.

use super::change_rows::{self, Page};
use super::encoded_value::{CompressedValues, EncodedValue};
use super::flush::{self, Garbage, LargeValues};
use crate::db::schema::layout::Row;
use crate::db::schema::meta::Meta;
use crate::db::schema::transaction::DbTxn;
use crate::db::{Db, FlushReport};
use crate::memtable::MemtableData;
use crate::memtable::rows::ValueLocation;
use crate::model::change::Change;
use crate::model::error::Error;

/// A change to flush, with what is already known about its value.
pub(super) struct PendingChange<'p> {
    pub(super) change: &'p Change,
    /// Where the value lies in the WAL, if it may stay there.
    location: Option<ValueLocation>,
    /// The result of compressing the value on another thread; `Some(None)` if the value does not compress.
    precompressed: Option<Option<EncodedValue>>,
}

/// The changes of a memtable, in revision order.
pub(super) fn pending_changes(
    memtable: &MemtableData,
    values: LargeValues,
    precompressed: Option<CompressedValues>,
) -> impl Iterator<Item = PendingChange<'_>> {
    let locations = if values == LargeValues::Leave { memtable.value_locations.as_slice() } else { &[] };
    let mut locations = locations.iter().peekable();
    let mut precompressed = precompressed.map(|precompressed| precompressed.into_values(memtable));

    memtable.changes.iter().enumerate().map(move |(index, change)| PendingChange {
        change,
        location: locations.next_if(|(of, _)| *of == index).map(|(_, location)| *location),
        precompressed: precompressed.as_mut().and_then(Iterator::next),
    })
}

impl PendingChange<'_> {
    /// Adds the change's rows of `changes` to `rows`, continuing in `page`. Returns their size in bytes.
    pub(super) fn push_rows(self, txn: &DbTxn<'_>, meta: &Meta, page: &mut Page, rows: &mut Vec<Row>) -> usize {
        let PendingChange { change, location, precompressed } = self;
        if meta.compression.is_on
            && let Some(value) = precompressed.unwrap_or_else(|| EncodedValue::of_change(change))
        {
            return change_rows::push_encoded(change.at, &change.key, &value, page, rows);
        }
        if let Some(location) = location
            && let Some(row) = txn.used_files.borrow().pointer_row(change, location)
        {
            return page.push(row, rows);
        }
        change_rows::push_rows(change, page, rows)
    }
}

impl Db {
    /// False if the WAL segments of this memtable cannot become value files, for example because one was deleted.
    pub(in crate::db) fn can_point_to_values(&self, memtable: &MemtableData) -> bool {
        !self.files.is_closed_for(memtable.segment_lens.keys().copied())
    }

    /// Like `flush`, but leaves the large values in those segments of the WAL that are worth keeping as value files.
    pub(in crate::db) fn flush_leaving_values(
        &self,
        memtable: &MemtableData,
        garbage: Garbage,
    ) -> Result<FlushReport, Error> {
        let report = self.commit(|txn, meta| {
            txn.used_files.borrow_mut().admit(memtable, &self.files);
            flush::write(txn, meta, memtable, garbage, LargeValues::Leave, None)
        })?;

        self.prefetch_values(memtable);
        Ok(report)
    }

    /// Like `flush`, with values that another thread has compressed. It writes the same bytes.
    pub(crate) fn flush_compressed(
        &self,
        memtable: &MemtableData,
        garbage: Garbage,
        values: CompressedValues,
    ) -> Result<FlushReport, Error> {
        self.commit(|txn, meta| flush::write(txn, meta, memtable, garbage, LargeValues::Copy, Some(values)))
    }
}
