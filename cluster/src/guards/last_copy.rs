//! Replaces a member's files by a snapshot. If the snapshot lacks their writes, they are copied to `diverged/` first.
//!
//! A snapshot with a later term at an earlier position proves that the member's log is wrong. The sender's list of
//! terms reveals more such cases. But a list that 0.5.0 stored may have gaps, so the list alone never bans a member
//! from voting.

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

/// A locked directory that is to get a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotReceiver<'a> {
    /// The id of the directory's member, or of the member that it is to become.
    pub id: MemberId,
    /// Its files.
    pub directory: &'a MemberDirectory,
    /// Its log.
    pub store: &'a RaftStore,
    /// The file system of `dir`.
    pub fs: &'a dyn FileSystem,
    /// Its path.
    pub dir: &'a Path,
}

impl SnapshotReceiver<'_> {
    /// True if the snapshot at `point` is usable. Errors: the member has diverged, which is recorded for later starts.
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

        // Without a database file, the stored commit index may be stale, so every entry counts as committed.
        let last = store.last_committed(flushed.unwrap_or(Position(u64::MAX)));
        if terms.exclude(&last) {
            error!("the snapshot lacks writes of this member, so its files are copied to diverged/, which needs space");
            keep_files(fs, dir, store.log_id(), &last)?;
        }
        Ok(true)
    }

    /// Replaces the database file by an accepted snapshot, once all chunks have arrived. Errors: those of the chunks
    /// and the files.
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
