//! The list of value files: the WAL segments that rows of `changes` point into. It is the row `homes` of `meta`.
//!
//! ```text
//! per segment   first position u64 · file length u64 · bytes of values u64 · oldest revision i64 · newest revision i64
//! ```
//!
//! The commit that changes a pointer changes this row too.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{ReadableTable, WriteTransaction};

use super::features::Feature;
use super::layout;
use super::meta::Meta;
use super::meta_rows::{read_row, remove_row, write_row};
use super::tables::{META, TableId};
use crate::db::file::errors::InTable;
use crate::db::file::pacer::Pacer;
use crate::db::schema::layout::Row;
use crate::db::{Db, DbReader};
use crate::memtable::MemtableData;
use crate::memtable::rows::ValueLocation;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::options::SEGMENT_BYTES;
use crate::model::types::{Position, Revision, RevisionPair};
use crate::wal::{LONG, SegmentPin, ValueFiles, ValuePointer};

const NAME: &str = "homes";
/// Every commit writes the whole row. This allows 8 to 128 GiB of values; further ones are copied.
const FILES_MAX: usize = 2048;
/// A segment becomes a value file if one memtable's values fill this share of it.
const FILL_SHARE: u64 = 4;
/// A longer segment may span several memtables. There, the values must fill that share of the stretch in which they
/// lie, or of this length if that is more.
const STRETCH_BYTES_MIN: u64 = LONG * SEGMENT_BYTES;

/// The use that the database file makes of one value file.
#[derive(Clone, Debug)]
pub(crate) struct UsedValueFile {
    len: u64,
    /// Too high after a corrupt row was dropped; relocating the values corrects that.
    bytes: u64,
    /// All pointers lie within these revisions.
    pub(crate) oldest: Revision,
    pub(crate) newest: Revision,
    pin: Arc<SegmentPin>,
}

/// The value files in use at one commit. The list pins them.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsedValueFiles(pub(crate) BTreeMap<Position, UsedValueFile>);

impl UsedValueFiles {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.0.values().map(|file| file.len).sum()
    }

    pub(crate) fn value_bytes(&self) -> u64 {
        self.0.values().map(|file| file.bytes).sum()
    }

    /// All segments, oldest first, each with true if it has left the WAL and is more than half unused.
    pub(crate) fn segments(&self) -> impl Iterator<Item = (Position, bool)> {
        self.0.iter().map(|(segment, file)| (*segment, file.pin.is_retired() && file.bytes < file.len / 2))
    }

    /// The newest segment, with true if it has left the WAL and wastes more than a segment of the usual length could.
    pub(crate) fn newest(&self) -> Option<(Position, bool)> {
        let (segment, file) = self.0.last_key_value()?;
        Some((*segment, file.pin.is_retired() && file.len.saturating_sub(file.bytes) > STRETCH_BYTES_MIN / 2))
    }

    /// The bytes beside the values in segments that still belong to the WAL. No defragmentation frees them.
    pub(crate) fn bytes_of_wal(&self) -> u64 {
        self.0.values().filter(|file| !file.pin.is_retired()).map(|file| file.len.saturating_sub(file.bytes)).sum()
    }

    /// Adds the segments that are worth keeping for the memtable's values.
    pub(crate) fn admit(&mut self, memtable: &MemtableData, files: &ValueFiles) {
        for locations in memtable.value_locations.chunk_by(|(_, one), (_, next)| one.segment == next.segment) {
            let Some(((_, first), (_, last))) = locations.first().zip(locations.last()) else { continue };
            let segment = first.segment;
            let Some(&len) = memtable.segment_lens.get(&segment) else { continue };

            let changes = locations.iter().filter_map(|(number, _)| memtable.changes.get(*number));
            let bytes: u64 = changes.map(|change| (change.data_bytes() - change.key.len()) as u64).sum();
            let stretch = last.offset.saturating_sub(first.offset).max(STRETCH_BYTES_MIN).min(len);
            if bytes >= stretch / FILL_SHARE && self.0.len() < FILES_MAX {
                let oldest = Revision(i64::MAX);
                let newest = Revision(0);
                self.0.entry(segment).or_insert_with(|| UsedValueFile {
                    len,
                    bytes: 0,
                    oldest,
                    newest,
                    pin: files.pin(segment),
                });
            }
        }
    }

    /// Counts the pointer of a row of `changes` that was written or removed.
    pub(crate) fn changed(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        if let Some(value) = old.and_then(|row| layout::pointer(key, row)) {
            self.release(value);
        }
        if let Some(value) = new.and_then(|row| layout::pointer(key, row))
            && let Some(file) = self.0.get_mut(&value.location.segment)
            && let Ok(at) = layout::read_change_key(key)
        {
            file.bytes += u64::from(value.len);
            file.oldest = file.oldest.min(at.main);
            file.newest = file.newest.max(at.main);
        }
    }

    /// The row that points to the value of a change; `None` if its segment is no value file.
    pub(crate) fn pointer_row(&self, change: &Change, start: ValueLocation) -> Option<Row> {
        let ChangeKind::Put { value, .. } = &change.kind else { return None };
        let len = u32::try_from(value.len()).ok().filter(|_| self.0.contains_key(&start.segment))?;
        let row_key = layout::change_key(change.at);
        let value = ValuePointer { location: start, len, checksum: crc32fast::hash(value) };
        Some((row_key.to_vec(), layout::pointer_row(&row_key, &change.key, value)))
    }

    fn release(&mut self, value: ValuePointer) {
        if let Some(file) = self.0.get_mut(&value.location.segment) {
            file.bytes = file.bytes.saturating_sub(value.len.into());
        }
    }

    pub(crate) fn read(
        table: &impl ReadableTable<&'static [u8], &'static [u8]>,
        meta: &Meta,
        files: &ValueFiles,
    ) -> Result<UsedValueFiles, Error> {
        let mut used_files = UsedValueFiles::default();
        if meta.features.has_value_files() {
            read_row(table, NAME, |fields| {
                while !fields.is_empty() {
                    let segment = Position(fields.u64()?);
                    let len = fields.u64()?;
                    let bytes = fields.u64()?;
                    let oldest = Revision(fields.i64()?);
                    let newest = Revision(fields.i64()?);
                    used_files.0.insert(segment, UsedValueFile { len, bytes, oldest, newest, pin: files.pin(segment) });
                }
                Ok(())
            })?;
        }
        Ok(used_files)
    }

    /// Drops empty files from the list, and writes the row and the format.
    pub(crate) fn write(&mut self, txn: &WriteTransaction, meta: &mut Meta, files: &ValueFiles) -> Result<(), Error> {
        self.0.retain(|_, file| file.bytes > 0);
        if self.is_empty() && !meta.features.has_value_files() {
            return Ok(());
        }
        let feature = if files.are_of_member() { Feature::MemberValueFiles } else { Feature::ValueFiles };
        meta.features = meta.features.without_value_files().with(feature, !self.is_empty());
        meta.write(txn)?;
        let mut table = txn.open_table(META).in_table("meta")?;
        if self.is_empty() {
            return remove_row(&mut table, NAME);
        }
        write_row(&mut table, NAME, |out| {
            for (segment, file) in &self.0 {
                out.extend([segment.0, file.len, file.bytes].into_iter().flat_map(u64::to_be_bytes));
                out.extend([file.oldest.0, file.newest.0].into_iter().flat_map(i64::to_be_bytes));
            }
        })
    }
}

impl Db {
    /// Pins its value files in `files` from now on: a member opens its log before its database file. Errors: `Io`,
    /// `Corrupt`.
    pub(crate) fn share_value_files(&mut self, files: &Arc<ValueFiles>) -> Result<(), Error> {
        self.files = Arc::clone(files);
        let reader = self.reader()?;
        self.used_files().clone_from(&reader.used_files);
        Ok(())
    }

    /// Has the values that a flush left in the WAL cached, as a copy would be. Without that an apiserver's first list
    /// takes twice as long, and each previous value of a watch waits for the disk.
    pub(crate) fn prefetch_values(&self, memtable: &MemtableData) {
        for of_segment in memtable.value_locations.chunk_by(|(_, one), (_, next)| one.segment == next.segment) {
            let Some(((_, first), (number, last))) = of_segment.first().zip(of_segment.last()) else { continue };
            if self.used_files().0.contains_key(&first.segment) {
                let last_len = memtable.changes.get(*number).map_or(0, |change| change.data_bytes());
                let len = usize::try_from(last.offset - first.offset).unwrap_or(0) + last_len;
                self.files.prefetch(*first, len, Pacer::read_back_bytes);
            }
        }
    }
}

impl DbReader {
    pub(crate) fn used_files(&self) -> &UsedValueFiles {
        &self.used_files
    }

    /// The offset of the last value in a segment that a readable row points to.
    pub(crate) fn last_value_in(&self, segment: Position) -> Option<u64> {
        let file = self.used_files.0.get(&segment)?;
        let behind = layout::chunk_key(RevisionPair::last_of(Revision(file.oldest.0 - 1)), u32::MAX);
        let mut last = None;

        // A corrupt row stops no start. A read of it, or the scrub, reports it.
        drop(self.rows_behind(TableId::Changes, &behind, |key, row| {
            let value = layout::pointer(key, row).filter(|value| value.location.segment == segment);
            last = last.max(value.map(|value| value.location.offset));
            Ok(layout::read_revision_key(key)?.0.main <= file.newest)
        }));
        last
    }

    /// Checks that no file would be removed before its last pointer. Errors: `Corrupt`, `Io`.
    pub(crate) fn verify_value_files(&self) -> Result<(), Error> {
        let mut left = self.used_files.clone();
        self.each_row(TableId::Changes, |key, row| {
            let Some(value) = layout::pointer(key, row) else { return Ok(()) };
            let at = layout::read_change_key(key)?.main;
            let file = left.0.get(&value.location.segment);
            if !file.is_some_and(|file| (file.oldest..=file.newest).contains(&at) && file.bytes >= value.len.into()) {
                return Err(Error::corrupt("meta", format!("the value of revision {at} lies in no listed value file")));
            }
            left.release(value);
            Ok(())
        })
    }
}
