//! The size limits of the memtables, which decide when a flush begins and when writes wait for it.

use crate::memtable::Memtable;
use crate::model::options::Options;

/// The limits of both memtables together. The active one is flushed when it reaches half of `bytes` or of `changes`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) bytes: usize,
    pub(crate) changes: usize,
    pub(crate) batch_bytes: usize,
}

/// Where the limit follows the size of the store, the memtables may take `1 / LIVE_SHARE` of the live data, and at
/// least the standard size. Larger memtables save disk writes only if `index` is large.
const LIVE_SHARE: u64 = 4;

impl Bounds {
    /// The bounds for a store with `live_bytes` of current keys and values. They never exceed `self`.
    pub(crate) fn following(self, live_bytes: u64) -> Bounds {
        let share = usize::try_from(live_bytes / LIVE_SHARE).unwrap_or(usize::MAX);
        Bounds { bytes: share.max(Options::standard().memtable_bytes).min(self.bytes), ..self }
    }

    /// The bounds for a store with `available` bytes of disk space. They never exceed `self`.
    pub(crate) fn within(self, available: u64) -> Bounds {
        let (bytes, changes) = Options::memtable_bytes_for(available);
        Bounds { bytes: bytes.min(self.bytes), changes: changes.min(self.changes), ..self }
    }

    /// The bytes by which memtables of this total weight exceed the bounds. Only a large frame causes that.
    pub(crate) fn excess(&self, weight: usize) -> usize {
        weight.saturating_sub(self.bytes)
    }

    /// True if the memtable is large enough to be flushed.
    pub(crate) fn reached(&self, memtable: &Memtable) -> bool {
        self.fill(memtable) >= 1.0
    }

    /// How full a memtable is. 1.0 means half the limit; the other half is reserved for the memtable that is being
    /// flushed.
    pub(crate) fn fill(&self, memtable: &Memtable) -> f64 {
        let memtable = memtable.read();
        let share = |value: usize, bound: usize| value as f64 / (bound.max(2) / 2) as f64;
        // Frames that change nothing still fill the WAL. Ordinary puts reach the other limits first.
        let wal = share(memtable.log_bytes, self.bytes.saturating_mul(2));
        share(memtable.weight, self.bytes).max(share(memtable.changes.len(), self.changes)).max(wal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_follow_the_live_data_from_the_standard_size_up_to_their_own() {
        let following = |limit_mib: usize, live_mib: u64| {
            Bounds { bytes: limit_mib << 20, changes: 1, batch_bytes: 1 }.following(live_mib << 20).bytes >> 20
        };
        assert_eq!([0, 256, 1024, 100_000].map(|live| following(512, live)), [64, 64, 256, 512]);
        assert_eq!(following(16, 1024), 16);
    }
}
