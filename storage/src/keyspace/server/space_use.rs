//! Tells a server what fills the store, and what refused puts lack.

use storage_types::SpaceUse;

use crate::db::DbReader;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::MaintenanceHandle;
use crate::memtable::replaced::VersionSpace;
use crate::model::error::Error;
use crate::model::history::COMPACTOR_KEY;
use crate::model::history::{HistoryErasure, HistoryLoss};
use crate::model::types::{Revision, RevisionPair};

/// The space that refused puts lack, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedPuts {
    /// The free space of the quota or of the volume, whichever sets the limit.
    pub free_bytes: u64,
    /// The free space there with which the last of them would be taken.
    pub needed_bytes: u64,
    /// The data that would have to go instead.
    pub excess_bytes: u64,
}

/// The bytes in use at one moment. Live data is what the other kinds leave of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceByKind {
    /// All bytes in use.
    pub used_bytes: u64,
    /// The kept history, as far as it is counted.
    pub history_bytes: u64,
    /// A lower bound for the compacted versions that are neither dropped nor counted as kept history yet.
    pub compacted_bytes: u64,
    /// A lower bound for the other replaced and deleted versions.
    pub old_bytes: u64,
    /// An estimate in place of `old_bytes`, which is near 0 in a store that compresses well. It takes all values to
    /// compress alike.
    pub old_estimate: u64,
    /// True if all changes are flushed, and no stored version is old. Only then the bounds are known to be exact.
    pub is_all_live: bool,
}

impl Keyspace {
    /// Lets those puts wait for a compaction that need no more than `bytes` from it.
    pub(crate) fn expect_gain(&self, bytes: u64) {
        let shared = &self.inner.shared;
        if std::mem::replace(&mut shared.published().retention.compactable, bytes) != bytes {
            shared.queue.poke();
        }
    }
}

impl MaintenanceHandle<'_> {
    /// What fills the store. Takes one lock and touches no file.
    pub fn space_use(self) -> SpaceUse {
        let head = self.0.inner.shared.published();
        let mut space = SpaceUse::default();
        space.limit = head.data_limit();
        space.used_bytes = head.used_bytes();
        space.unflushed_bytes = head.unflushed_bytes();
        space.history_bytes = head.retention.kept_bytes().total();
        space.writes_wait = head.disk.puts_lack_space();
        space
    }

    /// The last compaction of a server that was not routine, and has dropped kept history.
    pub fn history_erasure(self) -> Option<HistoryErasure> {
        self.0.inner.shared.published().retention.erasure()
    }

    /// Divides the bytes in use by kind. It uses running sums, and touches no file.
    pub fn space_by_kind(self) -> SpaceByKind {
        let shared = &self.0.inner.shared;
        // Flushes, sweeps and counts move bytes between the kinds, so all figures are taken under one lock.
        let head = shared.published();
        let sources = head.sources.clone();
        let compacted = head.compacted;
        let used_bytes = head.used_bytes();
        let counted_bytes = head.retention.kept_bytes().total();
        let is_flushed = head.unflushed_bytes() == 0;
        let awaits_sweep = head.retention.pending_sweep().is_some();
        drop(head);

        let db = &sources.db;
        let flushed = db.applied().revision;
        let replaced = |behind: Revision, upto: Revision| {
            let parts = sources.memtables().map(|memtable| memtable.read().replaced.between(behind, upto));
            parts.fold(VersionSpace::default(), |sum, part| VersionSpace {
                compressible_bytes: sum.compressible_bytes + part.compressible_bytes,
                other_bytes: sum.other_bytes + part.other_bytes,
            })
        };
        let hidden = replaced(flushed, compacted);
        let visible = replaced(compacted.max(flushed), Revision(i64::MAX));
        // A deletion also keeps its key's row in the index.
        let deleted_rows_bytes = shared.db().deleted_bytes() / 2;
        // The count lags behind a sweep, and overstates small versions.
        let history_bytes =
            counted_bytes.min(db.old_bytes_with(0, |_, uncompressed| uncompressed) + deleted_rows_bytes);

        // `stored_bytes` says how many bytes the database file takes for values of a given length.
        let bytes_of = |versions: VersionSpace, with_file: bool, stored_bytes: fn(&DbReader, u64) -> u64| {
            let in_file = if with_file {
                let with_history = db.old_bytes_with(versions.compressible_bytes, stored_bytes) + deleted_rows_bytes;
                with_history.saturating_sub(history_bytes)
            } else {
                stored_bytes(db, versions.compressible_bytes)
            };
            in_file + versions.other_bytes
        };
        // The file's compacted versions are no live data while the sweep or the count is on its way to them.
        let is_file_compacted = compacted >= flushed;
        SpaceByKind {
            used_bytes,
            history_bytes,
            compacted_bytes: bytes_of(hidden, is_file_compacted && awaits_sweep, DbReader::stored_bytes_min),
            old_bytes: bytes_of(visible, !is_file_compacted, DbReader::stored_bytes_min),
            old_estimate: bytes_of(visible, !is_file_compacted, DbReader::stored_bytes_mean),
            is_all_live: is_flushed && db.old_data_bytes() == 0,
        }
    }

    /// The figures of the puts that were refused since the last call, or that would be refused now.
    pub fn take_refused_puts(self) -> Option<RefusedPuts> {
        let mut head = self.0.inner.shared.published();
        let to_resume =
            (head.disk.awaits_useful_space() || head.disk.is_commit_blocked()).then(|| head.disk.resume_margin());
        let wanted = head.disk.record_refusal_logged().max(to_resume)?;

        let disk = &head.disk;
        let excess_bytes = disk.lacking(head.unflushed_bytes() + wanted);
        let (free_bytes, needed_bytes) = if disk.limit().by_volume {
            (disk.sizes().free, disk.free_space_for(head.unflushed_bytes() + wanted))
        } else {
            (disk.limits().quota.saturating_sub(head.used_bytes()), wanted)
        };
        (excess_bytes > 0).then_some(RefusedPuts { free_bytes, needed_bytes, excess_bytes })
    }

    /// The bytes of the volume that other programs' files take, and its size.
    pub fn foreign_bytes(self) -> (u64, u64) {
        let disk = &self.0.inner.shared.published().disk;
        (disk.sizes().total.saturating_sub(disk.sizes().available), disk.sizes().total)
    }

    /// While this is true, a put for which no kept history can make space waits for a compaction, and is not refused.
    /// So the caller must watch [`SpaceUse::writes_wait`], and then either compact or pass false.
    pub fn expect_compaction(self, is_expected: bool) {
        self.0.expect_gain(if is_expected { u64::MAX } else { 0 });
    }

    /// Adds up the stored bytes that the flushed changes after `behind` and up to `upto` have replaced or deleted.
    /// Takes one bounded step, and also returns the revision that it reached. Blocks on the disk. Errors: `Io`.
    pub fn bytes_replaced(self, behind: Revision, upto: Revision) -> Result<(u64, Revision), Error> {
        self.0.inner.shared.view().sources.db.bytes_replaced(behind, upto)
    }

    /// True if the compactor of a Kubernetes apiserver uses this store: its key exists, or has a watch of its own.
    /// Blocks on the disk. Errors: `Io`, `Corrupt`.
    pub fn has_apiserver_compactor(self) -> Result<bool, Error> {
        let newest = self.0.inner.shared.view().sources.get_live(COMPACTOR_KEY, RevisionPair::MAX)?;
        Ok(newest.is_some() || self.0.inner.hub.is_watched(COMPACTOR_KEY))
    }

    /// The lowest revision from `from` on that a watch has yet to read from stored data.
    pub fn oldest_awaited(self, from: Revision) -> Option<Revision> {
        self.0.inner.hub.oldest_awaited(from)
    }

    /// The kept history that was dropped before its time since the last call, oldest first.
    pub fn take_history_losses(self) -> Vec<HistoryLoss> {
        self.0.inner.shared.published().retention.losses.take()
    }
}
