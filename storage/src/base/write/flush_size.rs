//! Bounds the disk space of a flush by looking at the tables, where the bound from the part alone is too high.
//!
//! `worst_flush_bytes` assumes a page for each key. But keys with few stored rows between them share their pages: a
//! range of 100,000 deleted keys rewrites 2,000 pages, and 100,000 new keys of one prefix rewrite two.

use redb::ReadableTable;

use crate::api::error::Error;
use crate::base::file::errors::InTable;
use crate::base::schema::layout;
use crate::base::schema::tables::TableId;
use crate::base::usage::PAGE_BYTES;
use crate::base::write::flush::{self, Garbage};
use crate::base::{Base, BaseReader};
use crate::recent::PartData;

/// The least bytes of rows in a leaf. redb merges a leaf that is less than a third full.
const LEAF_BYTES_MIN: u64 = PAGE_BYTES / 4;
/// redb's overhead per row.
const ROW_BYTES: u64 = 8;

impl Base {
    /// The most disk space that flushing this part needs if it drops no version. Reads nothing.
    pub(crate) fn worst_flush_bytes(&self, part: &PartData) -> u64 {
        flush::worst_flush_bytes(part, Garbage::Keep, self.size_bytes())
    }

    /// The same, after looking up each key of the part. Errors: `Io`, `Corrupt`.
    pub(crate) fn measured_flush_bytes(&self, part: &PartData) -> Result<u64, Error> {
        let reader = self.reader()?;
        let keys = part.keys.keys().map(|key| layout::key_prefix(key));
        let leases = part.leases.keys().map(|id| id.0.to_be_bytes().to_vec());
        let lease_keys = part.lease_keys.keys().map(|(id, key)| [id.0.to_be_bytes().as_slice(), key].concat());

        let leaves = reader.leaves_max(TableId::Index, keys)?
            + reader.leaves_max(TableId::Leases, leases)?
            + reader.leaves_max(TableId::LeaseKeys, lease_keys)?;
        Ok(flush::bytes_with_leaves(part, leaves + flush::MARK_PAGES_MAX, self.size_bytes()))
    }

    /// Lets the next commit take only the blocks that it writes.
    pub(crate) fn allocate_nothing_ahead(&self) {
        self.backend.allow_ahead(0);
    }
}

/// Consecutive keys with less than a leaf of stored rows between each two.
#[derive(Default)]
struct KeyRun {
    keys: usize,
    stored_bytes: u64,
}

impl KeyRun {
    /// Every leaf but the first and the last consists of the rows between the keys.
    fn leaves_max(&self) -> usize {
        self.keys.min(usize::try_from(2 + self.stored_bytes / LEAF_BYTES_MIN).unwrap_or(usize::MAX))
    }
}

impl BaseReader {
    /// The most leaves of a table in which these keys lie, or would lie. They come mostly in ascending order.
    fn leaves_max(&self, id: TableId, keys: impl Iterator<Item = Vec<u8>>) -> Result<usize, Error> {
        let table = self.open_table(id)?;
        let mut leaves = 0;
        let mut run = KeyRun::default();
        let mut previous: Option<Vec<u8>> = None;
        for key in keys {
            let between = match previous {
                Some(previous) if previous < key => bytes_between(&table, id, &previous, &key)?,
                _ => LEAF_BYTES_MIN,
            };

            if between < LEAF_BYTES_MIN {
                run.stored_bytes += between;
            } else {
                leaves += std::mem::take(&mut run).leaves_max();
            }
            run.keys += 1;
            previous = Some(key);
        }
        Ok(leaves + run.leaves_max())
    }
}

/// The bytes of the rows in [from, to). The count stops at `LEAF_BYTES_MIN`.
fn bytes_between(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    id: TableId,
    from: &[u8],
    to: &[u8],
) -> Result<u64, Error> {
    let mut bytes = 0;
    for row in table.range::<&[u8]>(from..to).in_table(id.name())? {
        let (key, row) = row.in_table(id.name())?;
        bytes += (key.value().len() + row.value().len()) as u64 + ROW_BYTES;
        if bytes >= LEAF_BYTES_MIN {
            break;
        }
    }
    Ok(bytes)
}
