//! The row `homes` of `meta`: the log segments that rows of `history` point into. A file with this row has format 6.
//!
//! ```text
//! per segment   first position u64 · file length u64 · bytes of values u64 · oldest revision i64 · newest revision i64
//! ```
//!
//! The commit that changes a pointer changes this row too.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{ReadableTable, WriteTransaction};

use super::layout;
use super::meta::{Meta, read_row};
use super::tables::{META, TableId};
use crate::api::change::{Change, ChangeKind};
use crate::api::error::Error;
use crate::api::types::{Position, Revision};
use crate::base::file::errors::InTable;
use crate::base::write::value_rows::Row;
use crate::base::{Base, Snapshot};
use crate::log::{LoggedValue, SegmentPin, ValueFiles};
use crate::recent::PartData;
use crate::recent::rows::LogSpot;

const NAME: &str = "homes";
/// Every commit writes the whole row. This allows 8 to 32 GiB of values; further ones are copied.
const HOMES_MAX: usize = 2048;
/// A segment becomes a home if one part's values fill this share of it.
const FILL_SHARE: u64 = 4;

/// A segment with values.
#[derive(Clone, Debug)]
pub(crate) struct ValueHome {
    len: u64,
    /// Too high after a damaged row was dropped; carrying corrects that.
    bytes: u64,
    /// All pointers lie within these revisions.
    pub(crate) oldest: Revision,
    pub(crate) newest: Revision,
    pin: Arc<SegmentPin>,
}

/// The homes at one commit. It pins their files.
#[derive(Clone, Debug, Default)]
pub(crate) struct ValueHomes(pub(crate) BTreeMap<Position, ValueHome>);

impl ValueHomes {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.0.values().map(|home| home.len).sum()
    }

    pub(crate) fn value_bytes(&self) -> u64 {
        self.0.values().map(|home| home.bytes).sum()
    }

    /// All segments, oldest first, each with true if it has left the log and is more than half unused.
    pub(crate) fn segments(&self) -> impl Iterator<Item = (Position, bool)> {
        self.0.iter().map(|(segment, home)| (*segment, home.pin.is_retired() && home.bytes < home.len / 2))
    }

    /// Adds the segments that are worth keeping for the part's values.
    pub(crate) fn admit(&mut self, part: &PartData, files: &ValueFiles) {
        let mut bytes = BTreeMap::<Position, u64>::new();
        for (change, spot) in part.spots.iter().filter_map(|(number, spot)| Some((part.changes.get(*number)?, spot))) {
            *bytes.entry(spot.segment).or_default() += (change.data_bytes() - change.key.len()) as u64;
        }
        for (&segment, &len) in &part.segment_lens {
            if bytes.get(&segment).is_some_and(|bytes| *bytes >= len / FILL_SHARE) && self.0.len() < HOMES_MAX {
                let oldest = Revision(i64::MAX);
                let newest = Revision(0);
                self.0.entry(segment).or_insert_with(|| ValueHome {
                    len,
                    bytes: 0,
                    oldest,
                    newest,
                    pin: files.pin(segment),
                });
            }
        }
    }

    /// Counts the pointer of a row of `history` that was written or removed.
    pub(crate) fn changed(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        if let Some(value) = old.and_then(|row| layout::pointer(key, row)) {
            self.release(value);
        }
        if let Some(value) = new.and_then(|row| layout::pointer(key, row))
            && let Some(home) = self.0.get_mut(&value.spot.segment)
            && let Ok(at) = layout::read_history_key(key)
        {
            home.bytes += u64::from(value.len);
            home.oldest = home.oldest.min(at.main);
            home.newest = home.newest.max(at.main);
        }
    }

    /// The row that points to the value of a change; `None` if its segment is no home.
    pub(crate) fn pointer_row(&self, change: &Change, spot: LogSpot) -> Option<Row> {
        let ChangeKind::Put { value, .. } = &change.kind else { return None };
        let len = u32::try_from(value.len()).ok().filter(|_| self.0.contains_key(&spot.segment))?;
        let place = layout::history_key(change.at);
        let value = LoggedValue { spot, len, checksum: crc32fast::hash(value) };
        Some((place.to_vec(), layout::pointer_row(&place, &change.key, value)))
    }

    fn release(&mut self, value: LoggedValue) {
        if let Some(home) = self.0.get_mut(&value.spot.segment) {
            home.bytes = home.bytes.saturating_sub(value.len.into());
        }
    }

    pub(crate) fn read(
        table: &impl ReadableTable<&'static [u8], &'static [u8]>,
        meta: &Meta,
        files: &ValueFiles,
    ) -> Result<ValueHomes, Error> {
        let mut homes = ValueHomes::default();
        if meta.has_homes {
            read_row(table, NAME, |fields| {
                while !fields.is_empty() {
                    let segment = Position(fields.u64()?);
                    let len = fields.u64()?;
                    let bytes = fields.u64()?;
                    let oldest = Revision(fields.i64()?);
                    let newest = Revision(fields.i64()?);
                    homes.0.insert(segment, ValueHome { len, bytes, oldest, newest, pin: files.pin(segment) });
                }
                Ok(())
            })?;
        }
        Ok(homes)
    }

    /// Drops empty homes, and writes the row and the format.
    pub(crate) fn write(&mut self, txn: &WriteTransaction, meta: &mut Meta) -> Result<(), Error> {
        self.0.retain(|_, home| home.bytes > 0);
        if self.is_empty() && !meta.has_homes {
            return Ok(());
        }
        meta.has_homes = !self.is_empty();
        meta.write(txn)?;
        let mut table = txn.open_table(META).in_table("meta")?;
        if self.is_empty() {
            return table.remove(NAME.as_bytes()).in_table("meta").map(drop);
        }
        let row = layout::seal(NAME.as_bytes(), |out| {
            for (segment, home) in &self.0 {
                out.extend([segment.0, home.len, home.bytes].into_iter().flat_map(u64::to_be_bytes));
                out.extend([home.oldest.0, home.newest.0].into_iter().flat_map(i64::to_be_bytes));
            }
        });
        table.insert(NAME.as_bytes(), row.as_slice()).in_table("meta").map(drop)
    }
}

impl Base {
    /// Has the values that a flush left in the log cached, as a copy would be. Without that an apiserver's first list
    /// takes twice as long, and each previous value of a watch waits for the disk.
    pub(crate) fn prefetch_values(&self, part: &PartData) {
        for spots in part.spots.chunk_by(|(_, one), (_, next)| one.segment == next.segment) {
            let Some(((_, first), (number, last))) = spots.first().zip(spots.last()) else { continue };
            if self.homes().0.contains_key(&first.segment) {
                let last_len = part.changes.get(*number).map_or(0, |change| change.data_bytes());
                self.files.prefetch(*first, usize::try_from(last.offset - first.offset).unwrap_or(0) + last_len);
            }
        }
    }
}

impl Snapshot {
    pub(crate) fn homes(&self) -> &ValueHomes {
        &self.homes
    }

    /// Checks that no file would be removed before its last pointer. Errors: `Corrupt`, `Io`.
    pub(crate) fn verify_homes(&self) -> Result<(), Error> {
        let mut left = self.homes.clone();
        self.each_row(TableId::History, |key, row| {
            let Some(value) = layout::pointer(key, row) else { return Ok(()) };
            let at = layout::read_history_key(key)?.main;
            let home = left.0.get(&value.spot.segment);
            if !home.is_some_and(|home| (home.oldest..=home.newest).contains(&at) && home.bytes >= value.len.into()) {
                return Err(Error::corrupt("meta", format!("the value of revision {at} has no home")));
            }
            left.release(value);
            Ok(())
        })
    }
}
