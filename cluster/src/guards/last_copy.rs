//! Installs a snapshot on a member. If it lacks writes of the member, the old files are first copied to `diverged/`.
//!
//! If a snapshot has a later term than the member's last committed entry, but no higher index, the member's log has
//! diverged. The snapshot's sender also lists the last index of each term in its log, which reveals more divergences.
//! But a list that release 0.5.0 stored may have gaps, and so show a false divergence. Therefore the list only causes
//! the copy to `diverged/`, and never bans a member from voting.

use std::path::Path;

use storage::dir::StartBan;
use storage::fs::FileSystem;
use storage::{Error, MemberDirectory, MemberId, Position};
use tracing::error;

use super::defect::keep_files;
use crate::node::Departure;
use crate::records::LogPoint;
use crate::store::RaftStore;
pub use crate::store::TermEnds;

/// A member's locked data directory, into which a Raft snapshot is to be installed.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotReceiver<'a> {
    /// The id of the directory's member, or of the member that it is to become.
    pub id: MemberId,
    /// The locked data directory.
    pub directory: &'a MemberDirectory,
    /// The Raft log in that directory.
    pub store: &'a RaftStore,
    /// The file system of `dir`.
    pub fs: &'a dyn FileSystem,
    /// The path of the data directory.
    pub dir: &'a Path,
}

impl SnapshotReceiver<'_> {
    /// Checks the snapshot at `point` before it is installed. Returns true if `install` may follow. Returns false, and
    /// changes nothing, if the snapshot does not list this member, or is too old (`RaftStore::gains_from`).
    ///
    /// `terms` has the last index of each term in the sender's log. If it shows that an acceptable snapshot lacks
    /// writes of this member, the member's files are first copied to `diverged/`. Errors: `Diverged`, which is also
    /// stored as a `StartBan` so that the member never votes again; file errors.
    pub fn accepts(self, point: &LogPoint, terms: &TermEnds) -> Result<bool, Departure> {
        let SnapshotReceiver { id, directory, store, fs, dir } = self;
        if !directory.is_member() {
            return Ok(point.table.members.contains_key(&id));
        }

        let flushed = directory.flushed()?;
        let committed = store.last_committed(flushed.unwrap_or_default());
        if point.term > committed.term && point.index <= committed.index {
            let departure = Departure::diverged(&format!("the snapshot at position {} has another log", point.index));
            StartBan::impose(fs, dir, &departure.to_string())?;
            return Err(departure);
        }
        if !store.gains_from(point, flushed) || !point.table.members.contains_key(&id) {
            return Ok(false);
        }

        // The stored commit index may be stale. Without a database file to show what was applied, assume that every
        // entry was committed.
        let last = store.last_committed(flushed.unwrap_or(Position(u64::MAX)));
        if terms.exclude(&last) {
            error!("the snapshot lacks writes of this member, so its files are copied to diverged/, which needs space");
            keep_files(fs, dir, store.log_id(), &last)?;
        }
        Ok(true)
    }

    /// Replaces the database file by the snapshot in `chunks`, which `accepts` has approved, once all chunks have
    /// arrived. The Raft log then continues from `point`. Errors: those of `chunks`; file errors; `WalMismatch` if the
    /// snapshot is not at `point.index`.
    pub fn install(
        self,
        point: LogPoint,
        chunks: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>,
    ) -> Result<(), Error> {
        self.directory.receive(chunks, |position: Position| {
            if position.0 != point.index {
                let reason = format!("the state was announced for {}", point.index);
                return Err(Error::WalMismatch { position, reason });
            }
            self.store.go_on_from(point)
        })
    }
}
