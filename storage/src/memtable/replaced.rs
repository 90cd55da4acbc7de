//! Adds up the space of the versions that a memtable's changes replace or delete, so that nobody has to flush and walk
//! the changes to learn it.

use crate::memtable::cost;
use crate::model::change::Change;
use crate::model::types::Revision;

/// The space of some versions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VersionSpace {
    /// The values that the database file may have compressed, at their full length.
    pub(crate) compressible_bytes: u64,
    /// All other bytes, as they count against the limit.
    pub(crate) other_bytes: u64,
}

impl VersionSpace {
    /// A version that is flushed before the change that replaces it.
    pub(crate) fn in_file(key_len: usize, value_len: usize) -> VersionSpace {
        VersionSpace { compressible_bytes: value_len as u64, other_bytes: key_len as u64 + cost::VERSION_BYTES_MIN }
    }

    /// A version in the same memtable as the change that replaces it.
    pub(crate) fn in_memtable(change: &Change) -> VersionSpace {
        VersionSpace { compressible_bytes: 0, other_bytes: cost::change_bytes(change) }
    }
}

/// The running sum after each revision that has replaced a version, in ascending order.
#[derive(Debug, Default)]
pub(crate) struct ReplacedVersions(Vec<(Revision, VersionSpace)>);

impl ReplacedVersions {
    /// Records that the newest change replaces or deletes `previous`. A tombstone is itself an old version.
    /// Returns the memory that the record takes.
    pub(crate) fn add(&mut self, change: &Change, previous: VersionSpace) -> usize {
        let mut sum = self.0.last().map(|(_, sum)| *sum).unwrap_or_default();
        sum.compressible_bytes += previous.compressible_bytes;
        sum.other_bytes += previous.other_bytes;
        if change.is_tombstone() {
            sum.other_bytes += cost::change_bytes(change);
        }

        let of_same_revision = self.0.pop_if(|(revision, _)| *revision == change.at.main);
        self.0.push((change.at.main, sum));
        if of_same_revision.is_some() { 0 } else { size_of::<(Revision, VersionSpace)>() }
    }

    /// The versions that the changes after `behind` and up to `upto` have replaced.
    pub(crate) fn between(&self, behind: Revision, upto: Revision) -> VersionSpace {
        let [start, end] = [behind, upto.max(behind)].map(|revision| self.upto(revision));
        VersionSpace {
            compressible_bytes: end.compressible_bytes - start.compressible_bytes,
            other_bytes: end.other_bytes - start.other_bytes,
        }
    }

    fn upto(&self, revision: Revision) -> VersionSpace {
        let (earlier, _) = self.0.split_at(self.0.partition_point(|(replaced_at, _)| *replaced_at <= revision));
        earlier.last().map(|(_, sum)| *sum).unwrap_or_default()
    }
}
