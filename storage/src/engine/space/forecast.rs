//! The free space that a store needs before it exists.

use super::limits::{Limits, WalKind};
use crate::memtable::cost::DELETION_BYTES;
use crate::model::options::Options;

/// The length of a typical key in `index`. `used_bytes` has a margin for longer ones.
const KEY_BYTES: u64 = 64;

/// The size of the data in a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    /// The bytes that count against the quota.
    pub used_bytes: u64,
    /// The versions of all keys, deletions included.
    pub versions: u64,
}

impl DataSize {
    /// The free bytes in which a new store holds this data, and takes puts of half its memory for changes.
    pub fn space_needed(&self, options: &Options, wal: WalKind) -> u64 {
        let deletions = self.versions.saturating_mul(DELETION_BYTES + KEY_BYTES);
        let pages = self.used_bytes.saturating_add(deletions).saturating_add(options.memtable_bytes as u64 / 2);
        Limits::new(options, wal).space_for(pages, 0)
    }
}
