//! The reads for a snapshot file and for HashKV: all changes that a compaction leaves, newest first, and their size.

use crate::db::{BackwardReader, ChangeHead, NextVersion};
use crate::model::change_ref::ChangeRef;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::Sources;

impl Sources {
    /// Reads the next `max_bytes` or so of changes, newest first, and visits those that are `wanted`. Returns false if
    /// there was no change left to read.
    pub(crate) fn step_back(
        &self,
        reader: &mut BackwardReader,
        max_bytes: usize,
        wanted: impl Fn(ChangeHead<'_>) -> Result<bool, Error>,
        mut visit: impl FnMut(ChangeRef<'_>),
    ) -> Result<bool, Error> {
        for memtable in self.memtables() {
            let changes = memtable.changes_below(reader.below, max_bytes);
            let Some(oldest) = changes.first() else { continue };
            reader.below = oldest.at;
            for change in changes.iter().rev() {
                let head =
                    ChangeHead { key: &change.key, at: change.at, is_tombstone: change.is_tombstone(), next: None };
                if wanted(head)? {
                    visit(ChangeRef::of(change));
                }
            }
            return Ok(true);
        }
        reader.step(&self.db, max_bytes, wanted, visit)
    }

    /// True if a change survives a compaction at `compacted`: it is no older than that revision, or it is the put that
    /// a read at that revision sees.
    pub(crate) fn outlives(&self, change: ChangeHead<'_>, compacted: Revision) -> Result<bool, Error> {
        Ok(change.at.main >= compacted || self.db.swept() >= compacted || self.is_seen_at(change, compacted)?)
    }

    /// True for the put that a read at `revision` sees. The change must not be newer than that revision.
    pub(crate) fn is_seen_at(&self, change: ChangeHead<'_>, revision: Revision) -> Result<bool, Error> {
        let seen = RevisionPair::last_of(revision);
        Ok(match change.next {
            _ if change.is_tombstone => false,
            Some(NextVersion::At(next)) => next > revision,
            Some(NextVersion::NoneUpTo(reached)) if reached >= revision => true,
            Some(NextVersion::NoneUpTo(reached)) if reached >= self.db.applied().revision => {
                self.memtables().all(|memtable| memtable.get(change.key, seen).is_none())
            }
            _ => self.get(change.key, seen)?.is_some_and(|found| found.revision_pair() == change.at),
        })
    }

    /// Upper bounds for the contents of a snapshot file. Reads `index` only if old versions are more than 3 % of the
    /// data.
    pub(crate) fn sizes(&self, compacted: Revision) -> StoredSizes {
        let db = &self.db;
        let mut sizes =
            StoredSizes { versions: db.changes_stored(), data_bytes: db.data_bytes(), marks: db.marks_stored() };
        if db.kept().is_some() && db.swept() < compacted && db.old_data_bytes() > sizes.data_bytes / 32 {
            // The sizes are upper bounds, and the snapshot's own reads report corruption.
            let (versions, bytes) = db.hidden_by(compacted).unwrap_or_default();
            sizes.versions = sizes.versions.saturating_sub(versions);
            sizes.data_bytes = sizes.data_bytes.saturating_sub(bytes);
        }
        for memtable in self.memtables().map(|memtable| memtable.read()) {
            sizes.versions += memtable.changes.len() as u64;
            sizes.data_bytes += memtable.changes.iter().map(|change| change.data_bytes() as u64).sum::<u64>();
            sizes.marks += memtable.marks.len() as u64;
        }
        sizes
    }
}

/// Upper bounds for the data that can be read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredSizes {
    pub(crate) versions: u64,
    /// The bytes of keys and values.
    pub(crate) data_bytes: u64,
    pub(crate) marks: u64,
}
