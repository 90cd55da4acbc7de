//! A snapshot replaces a member's files. If it contradicts them, they are copied to `diverged/` first.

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

/// A snapshot that is of use.
#[derive(Debug)]
pub struct AcceptedSnapshot<'a> {
    receiver: SnapshotReceiver<'a>,
    point: LogPoint,
    /// It belongs to another history, and the receiver's files are in `diverged/`.
    is_foreign: bool,
}

impl<'a> SnapshotReceiver<'a> {
    /// Copies the files to `diverged/` if the snapshot is seen to lack one of their committed entries. `None` if it is
    /// older than they are. Errors: `Io`, `NoSpace`, `Corrupt`.
    pub fn accept(self, offer: SnapshotOffer) -> Result<Option<AcceptedSnapshot<'a>>, Error> {
        let SnapshotReceiver { id, directory, store, fs, dir } = self;
        let offered = EntryName::of(&offer.point);

        // A member that has disowned its state has made its copy before.
        let has_writes = directory.is_member() && !store.awaits_state();
        let flushed = if has_writes { directory.flushed()? } else { None };
        let own = store.last_committed(flushed.unwrap_or_default());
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
            return Ok(None);
        }

        if is_foreign {
            let folder = keep_files(fs, dir, &format!("term-{}-entry-{}", own.term, own.index))?;
            error!(path = %folder.display(), "the snapshot lacks writes of this member, so its files are copied first");
        }
        Ok(Some(AcceptedSnapshot { receiver: self, point: offer.point, is_foreign }))
    }
}

impl AcceptedSnapshot<'_> {
    /// Replaces the database file, once all pieces have arrived. Errors: those of the pieces and the files.
    pub fn install(self, pieces: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>) -> Result<(), Error> {
        let AcceptedSnapshot { receiver: SnapshotReceiver { directory, store, .. }, point, is_foreign } = self;

        directory.receive(pieces, |position: Position| {
            if position.0 != point.index {
                let reason = format!("the state was announced for {}", point.index);
                return Err(Error::LogMismatch { position, reason });
            }

            if is_foreign {
                store.disown_at_once()?;
            }
            store.go_on_from(point)
        })
    }
}
