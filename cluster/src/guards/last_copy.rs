//! A snapshot replaces a member's files. If it contradicts them, they are copied to `diverged/` first.
//!
//! The sender lists where its terms ended, as far as its log and its process remember. That list shows whether the
//! cluster has gone on without an entry that the receiver has committed. A receiver without a database file counts
//! every entry of its log as committed.

use std::path::Path;

use storage::fs::FileSystem;
use storage::{Error, MemberDirectory, MemberId, Position};
use tracing::error;

use super::defect::keep_files;
use crate::records::LogPoint;
pub use crate::store::TermEnds;
use crate::store::{EntryName, RaftStore};

/// What the sender of a snapshot says about it.
#[derive(Debug)]
pub struct SnapshotOffer {
    /// The last entry that it includes.
    pub point: LogPoint,
    /// The sender's terms. A member of 0.3.0 or earlier tells none.
    pub terms: TermEnds,
}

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
    /// Replaces the database file, once all pieces have arrived. False, and no piece is read, if the snapshot is older.
    ///
    /// Copies the files to `diverged/` first if the snapshot is seen to lack one of their committed entries.
    /// Errors: those of the pieces and the files.
    pub fn install(
        self,
        offer: SnapshotOffer,
        pieces: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>,
    ) -> Result<bool, Error> {
        let SnapshotReceiver { id, directory, store, fs, dir } = self;
        let offered = EntryName::of(&offer.point);

        // A member that has disowned its state has made its copy before.
        let has_writes = directory.is_member() && !store.awaits_state();
        let flushed = if has_writes { directory.flushed()? } else { None };
        let own = flushed.map_or(store.last_entry(), |flushed| store.last_committed(flushed));
        let is_continued = has_writes && store.has_entry(offered);
        let is_foreign = has_writes && (offer.terms.exclude(own) || offered.excludes(own));

        let is_of_use = if is_foreign {
            offered >= store.last_entry()
        } else if store.awaits_state() {
            offered >= store.last_entry() || offered.index >= store.hard().commit
        } else {
            offered.index >= store.committed().0 || (is_continued && flushed.is_none())
        };
        if !is_of_use || !offer.point.table.members.contains_key(&id) {
            return Ok(false);
        }

        if is_foreign {
            error!("the snapshot lacks writes of this member, so its files are copied to diverged/, which needs space");
            keep_files(fs, dir, &format!("term-{}-entry-{}", own.term, own.index))?;
        }

        directory.receive(pieces, |position: Position| {
            if position.0 != offered.index {
                let reason = format!("the state was announced for {}", offered.index);
                return Err(Error::LogMismatch { position, reason });
            }

            if is_foreign {
                store.disown_at_once()?;
            }
            store.go_on_from(offer.point)
        })?;
        Ok(true)
    }
}
