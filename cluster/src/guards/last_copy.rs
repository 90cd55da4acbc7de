//! A member's files give way only with proof that the cluster has their writes. Without proof they go to `diverged/`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use storage::data_dir::{Entry, write_atomic};
use storage::fs::{FileSystem, OpenMode};
use storage::{Error, MemberDirectory, MemberId, Position};
use tracing::error;

use super::defect::{keep_files, open_log};
use crate::encoding::{PacketReader, packet};
use crate::records::LogPoint;
pub use crate::store::TermEnds;
use crate::store::{EntryName, RaftStore};
use crate::table::MemberTable;

const TERMS_BYTES_MAX: usize = 64 << 10;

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

/// A snapshot that can destroy no last copy.
#[derive(Debug)]
pub struct AcceptedSnapshot<'a> {
    receiver: SnapshotReceiver<'a>,
    offer: SnapshotOffer,
    /// It may belong to another history, and the receiver's files are in `diverged/`.
    is_unproven: bool,
}

impl<'a> SnapshotReceiver<'a> {
    /// Copies the files to `diverged/` unless the snapshot is known to lose none of their writes. `None` if it is older
    /// than they are. Errors: `Io`, `NoSpace`, `Corrupt`.
    pub fn accept(self, mut offer: SnapshotOffer) -> Result<Option<AcceptedSnapshot<'a>>, Error> {
        let SnapshotReceiver { id, directory, store, fs, dir } = self;
        let offered = EntryName::of(&offer.point);
        offer.terms.learn(offered);

        let is_foreign = directory.is_member() && offer.terms.contradict(&TermsFile::all_terms(store, fs, dir));
        // A member that has disowned its state has made its copy before.
        let has_writes = directory.is_member() && !store.awaits_state();
        let flushed = if has_writes { directory.flushed()? } else { None };
        let own = store.last_acknowledged(flushed);
        let is_continued = has_writes && store.has_entry(offered);
        let is_unproven = has_writes && (is_foreign || (!is_continued && !offer.terms.include(own)));

        let is_of_use = if is_unproven || is_foreign {
            offered >= store.last_entry()
        } else if store.awaits_state() {
            offered >= store.last_entry() || offered.index >= store.hard().commit
        } else {
            offered.index >= store.committed().0 || (is_continued && flushed.is_none())
        };
        if !is_of_use || !offer.point.table.members.contains_key(&id) {
            return Ok(None);
        }

        if is_unproven {
            let folder = keep_files(fs, dir, &format!("term-{}-entry-{}", own.term, own.index))?;
            error!(
                path = %folder.display(),
                "the snapshot is not known to include this member's writes, so its files are copied first"
            );
        }
        Ok(Some(AcceptedSnapshot { receiver: self, offer, is_unproven }))
    }
}

impl AcceptedSnapshot<'_> {
    /// Replaces the database file, once all pieces have arrived. Errors: those of the pieces and the files.
    pub fn install(self, pieces: impl Iterator<Item = Result<impl AsRef<[u8]>, Error>>) -> Result<(), Error> {
        let SnapshotReceiver { directory, store, fs, dir, .. } = self.receiver;
        let SnapshotOffer { point, terms } = self.offer;

        directory.receive(pieces, |position: Position| {
            if position.0 != point.index {
                let reason = format!("the state was announced for {}", point.index);
                return Err(Error::LogMismatch { position, reason });
            }

            if self.is_unproven {
                store.disown_at_once()?;
            }
            if store.awaits_state() {
                TermsFile::remove(fs, dir)?;
            }

            store.go_on_from(point)?;
            store.learn_terms(&terms);
            Ok(())
        })
    }
}

/// What the whole files of a removed or replaced member say.
#[derive(Debug)]
pub struct RemovedMember {
    cluster: u64,
    table: MemberTable,
    acknowledged: EntryName,
    terms: TermEnds,
    has_logged_removal: bool,
}

impl RemovedMember {
    /// Errors: `Io`, `Corrupt`.
    pub fn read(mut directory: MemberDirectory, fs: &dyn FileSystem, dir: &Path) -> Result<RemovedMember, Error> {
        assert!(directory.is_member(), "only a member is removed");
        let store = RaftStore::open(open_log(&mut directory, None)?.log)?;
        let (cluster, id) = directory.ids();

        Ok(RemovedMember {
            cluster,
            table: store.table(),
            acknowledged: store.last_acknowledged(directory.flushed()?),
            terms: TermsFile::all_terms(&store, fs, dir),
            has_logged_removal: store.newest_table().removed.contains(&id),
        })
    }

    /// True if a cluster with these members and terms is known to have all writes of this member.
    pub fn is_included_in(&self, cluster: u64, table: &MemberTable, terms: &TermEnds) -> bool {
        // A forced cluster may use the number of a term again. It keeps only one of the earlier members.
        let is_unforced = self.table.members.keys().filter(|id| table.members.contains_key(id)).count() > 1;
        let has_writes = terms.include(self.acknowledged) && !terms.contradict(&self.terms);

        self.has_logged_removal || (cluster == self.cluster && is_unforced && has_writes)
    }
}

/// The file that keeps the ends of terms beyond the trimming of the log. Without it, other members get fewer proofs.
#[derive(Debug)]
pub struct TermsFile {
    path: PathBuf,
    written: TermEnds,
}

impl TermsFile {
    /// Gives `store` what earlier processes knew. Call this before Raft starts.
    pub fn recall(store: &RaftStore, fs: &dyn FileSystem, dir: &Path) -> TermsFile {
        let path = Entry::Terms.path(dir);
        let read = || {
            let file = fs.open(&path, OpenMode::Read).ok()?;
            let mut bytes = vec![0; usize::try_from(file.len().ok()?).ok()?.min(TERMS_BYTES_MAX)];
            file.read_at(0, &mut bytes).ok()?;

            let mut reader = PacketReader::default();
            reader.push(&bytes);
            reader.take(TERMS_BYTES_MAX).ok()?
        };

        let written = read().unwrap_or_default();
        store.learn_terms(&written);
        TermsFile { path, written }
    }

    /// The terms of the log and of the file together.
    fn all_terms(store: &RaftStore, fs: &dyn FileSystem, dir: &Path) -> TermEnds {
        TermsFile::recall(store, fs, dir);
        TermEnds::of(store)
    }

    /// Writes the file if a term has ended, or has got its first frame.
    pub fn update(&mut self, store: &RaftStore, fs: &dyn FileSystem) -> io::Result<()> {
        let ends = TermEnds::of(store).finished();
        if ends != self.written {
            write_atomic(fs, &self.path, &packet(&ends))?;
            self.written = ends;
        }
        Ok(())
    }

    /// Forgets the terms of a history that the directory leaves. Errors: `Io`.
    fn remove(fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
        let path = Entry::Terms.path(dir);
        match fs.remove(&path).and_then(|()| fs.sync_dir(dir)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(|error| Error::io(format!("remove {}", path.display()), &error)),
        }
    }
}
