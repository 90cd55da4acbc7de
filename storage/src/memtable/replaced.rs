//! Adds up the space of the versions that a memtable's changes replace or delete, so that nobody has to flush and walk
//! the changes to learn it.

use crate::memtable::cost;
use crate::model::change::Change;
use crate::model::types::Revision;

/// The rows of a version in the database file, beside its key and value.
const ROWS_BYTES: u64 = 64;

/// The estimated space of some versions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VersionSpace {
    /// The keys and values that lie in the database file, before compression.
    pub(crate) compressible_bytes: u64,
    /// All other bytes, as they count against the limit.
    pub(crate) other_bytes: u64,
}

impl VersionSpace {
    /// A flushed version with so many bytes of key and value.
    pub(crate) fn in_file(data_bytes: usize) -> VersionSpace {
        VersionSpace { compressible_bytes: data_bytes as u64, other_bytes: ROWS_BYTES }
    }

    pub(crate) fn in_memtable(change: &Change) -> VersionSpace {
        VersionSpace { compressible_bytes: 0, other_bytes: cost::change_bytes(change) }
    }
}

/// The running sum after each revision that has replaced a version, in ascending order.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplacedVersions(Vec<(Revision, VersionSpace)>);

impl ReplacedVersions {
    /// Records that the newest change replaces or deletes `previous`. A tombstone is itself an old version.
    pub(crate) fn add(&mut self, change: &Change, previous: VersionSpace) {
        let mut sum = self.0.last().map(|(_, sum)| *sum).unwrap_or_default();
        sum.compressible_bytes += previous.compressible_bytes;
        sum.other_bytes += previous.other_bytes;
        if change.is_tombstone() {
            sum.other_bytes += cost::change_bytes(change);
        }

        self.0.pop_if(|(revision, _)| *revision == change.at.main);
        self.0.push((change.at.main, sum));
    }

    /// The versions that the changes up to `revision` have replaced.
    pub(crate) fn upto(&self, revision: Revision) -> VersionSpace {
        let (earlier, _) = self.0.split_at(self.0.partition_point(|(replaced_at, _)| *replaced_at <= revision));
        earlier.last().map(|(_, sum)| *sum).unwrap_or_default()
    }
}
