//! A snapshot replaces a member's database file, unless it is seen to contradict the member's committed entries.

use std::path::Path;

use storage::data_dir::StartBan;
use storage::fs::FileSystem;
use storage::{Error, MemberDirectory, MemberId, Position};

use crate::node::Departure;
use crate::records::LogPoint;
use crate::store::RaftStore;

/// A locked directory that is to get a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotReceiver<'a> {
    /// The member that it is, or is to become.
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
    /// True if the snapshot at this point is of use. Errors: the member has diverged, and later starts will know that.
    pub fn accepts(self, point: &LogPoint) -> Result<bool, Departure> {
        let flushed = if self.directory.is_member() { self.directory.flushed()? } else { None };
        if self.store.contradicts(point, flushed.unwrap_or_default()) {
            let departure = Departure::diverged(&format!("the snapshot at position {} has another log", point.index));
            StartBan::impose(self.fs, self.dir, &departure.to_string())?;
            return Err(departure);
        }

        Ok(self.store.gains_from(point, flushed) && point.table.members.contains_key(&self.id))
    }

    /// Replaces the database file by an accepted snapshot, once all pieces have arrived. Errors: those of the pieces and
    /// the files.
    pub fn install(
        self,
        point: LogPoint,
        pieces: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>,
    ) -> Result<(), Error> {
        self.directory.receive(pieces, |position: Position| {
            if position.0 != point.index {
                let reason = format!("the state was announced for {}", point.index);
                return Err(Error::LogMismatch { position, reason });
            }
            self.store.go_on_from(point)
        })
    }
}
