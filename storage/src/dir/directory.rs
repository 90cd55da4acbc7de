//! A data directory that this process has locked: its lock, and the checks before opening it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::entries::{Entry, SORT_FILE_PREFIX};
use super::files::{exists, write_atomic};
use super::hand_back::HandBack;
use super::identity::{COMPLETE, CREATING, FILLING, Identity, encode, random_id, read_identity};
use super::layout::{locate, locate_whole};
use super::listing::{
    beginning, file_in, is_lock_or_guard, list_names, names, obstacle, remains_of_store, stored_data, trace_of_data,
};
use super::member_folder::add_guards;
use super::state::Contents;
use super::wal_folder::wal_folder;
use super::write_lock::{WalLocks, lock_for_writes};
use crate::dir::write_lock::locked;
use crate::fs::{FileSystem, HeldLock, OpenMode, Repairs};
use crate::locks::lock;
use crate::model::env::Entropy;
use crate::model::error::Error;
use crate::model::types::MemberId;
use crate::wal::{LocalWal, Naming, Wal, WalEnd};

/// A data directory that this process has locked.
#[derive(Debug)]
pub(crate) struct Directory {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    /// The folder of a single node's WAL.
    wal_folder: PathBuf,
    pub(crate) identity: Identity,
    /// The directory still has to be filled and completed.
    pub(crate) fresh: bool,
    /// Dropped before `lock`. A reader has none.
    wal_locks: WalLocks,
    lock: Option<Box<dyn HeldLock>>,
    /// The changes that wait for `accept`.
    repairs: Mutex<Vec<Arc<Repairs>>>,
}

impl Directory {
    /// Locks a directory, and initialises it if it is missing or holds the data of no store. Changes nothing if the
    /// directory is locked, foreign, corrupt, too new, or an unfinished import.
    pub(crate) fn open(fs: &Arc<dyn FileSystem>, path: &Path, entropy: &dyn Entropy) -> Result<Directory, Error> {
        if let Some(reason) = remains_of_store(fs.as_ref(), path)
            && Contents::read(fs.as_ref(), path).is_ok_and(|contents| contents.is_new())
        {
            return Err(Error::foreign_directory(path, &reason));
        }

        let directory = Directory::open_any(fs, path, entropy)?;
        if directory.identity.replicated {
            return Err(Error::foreign_directory(path, "it belongs to a member of a cluster"));
        }
        Ok(directory)
    }

    /// The same for a directory that may be a member's.
    pub(crate) fn open_any(fs: &Arc<dyn FileSystem>, path: &Path, entropy: &dyn Entropy) -> Result<Directory, Error> {
        Directory::open_as(fs, path, entropy, CREATING)
    }

    /// Locks a directory for an import or restore. It must be missing, empty, or an unfinished import, which is erased.
    /// `open` refuses it until it is completed. Changes nothing if it is locked or contains anything else.
    pub(crate) fn open_for_import(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        entropy: &dyn Entropy,
    ) -> Result<Directory, Error> {
        Directory::open_as(fs, path, entropy, FILLING)
    }

    fn open_as(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        entropy: &dyn Entropy,
        unfinished: u32,
    ) -> Result<Directory, Error> {
        let path = &locate_whole(fs.as_ref(), path)?;
        let absolute = fs.absolute(path).map_err(|error| Error::foreign_directory(path, &error.to_string()))?;
        admit(fs.as_ref(), path, unfinished)?;
        fs.create_dir(path).map_err(|error| Error::io(format!("create {}", path.display()), &error))?;
        let deed = if unfinished == FILLING { FILLED } else { OPENED };
        let (lock, wal_locks) = lock_for_writes(fs.as_ref(), path, &lock_note(fs.as_ref(), path, deed))?;
        // Look again: another process may have filled the directory, or moved its files, before the lock was taken.
        let (identity, fresh) = match admit_locked(fs.as_ref(), path, unfinished)? {
            Some((identity, COMPLETE)) => (identity, false),
            Some((identity, _)) => (Identity { naming: Naming::Current, ..identity }, true),
            None => (random_id(entropy), true),
        };
        let directory = Directory {
            fs: fs.clone(),
            wal_folder: wal_folder(fs.as_ref(), &absolute),
            path: absolute,
            identity,
            fresh,
            wal_locks,
            lock: Some(lock),
            repairs: Mutex::default(),
        };
        if fresh {
            // A note in the lock file without an identity marks a part of a directory.
            directory.write_identity(unfinished)?;
            directory.sign()?;
            directory.keep_etcd_out()?;
            directory.clear()?;
        }
        Ok(directory)
    }

    /// Locks a complete directory for reading, and changes nothing. If the lock file is missing, no process has the
    /// directory open. Errors: `Io`, also if it is locked or incomplete; `Corrupt`.
    pub(crate) fn open_read_only(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Directory, Error> {
        let path = &locate_whole(fs.as_ref(), path)?;
        Directory::open_read_only_as(fs, path, || complete_identity(fs, path))
    }

    /// The same for a salvage. If the identity is lost, the WAL tells its own id, and the loss is
    /// returned too. The ids of cluster and member are then 0.
    pub(crate) fn open_for_salvage(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<(Directory, Option<Error>), Error> {
        let loss = match Directory::open_read_only(fs, path) {
            Err(loss @ Error::Corrupt { .. }) => loss,
            opened => return Ok((opened?, None)),
        };
        let path = &locate(fs.as_ref(), path);
        let is_member = file_in(fs.as_ref(), &Entry::Raft.path(path), LocalWal::owns_file).is_some();
        let folder = if is_member { Entry::Raft.path(path) } else { wal_folder(fs.as_ref(), path) };
        let Some(wal) = LocalWal::stored_id(fs.as_ref(), &folder) else {
            let advice = if is_member { "replace this member, or restore a snapshot" } else { "restore a snapshot" };
            return Err(Error::foreign_directory(path, &format!("{loss}; no log can stand in for it: {advice}")));
        };
        let has_end_file = exists(fs.as_ref(), &end_entry(is_member).path(path));
        let naming = if has_end_file { Naming::Current } else { Naming::Former };
        let identity = Identity { cluster: 0, member: MemberId(0), wal, replicated: is_member, naming };
        Ok((Directory::open_read_only_as(fs, path, || Ok(identity))?, Some(loss)))
    }

    /// Asks for the identity before and after taking the lock.
    fn open_read_only_as(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        identity: impl Fn() -> Result<Identity, Error>,
    ) -> Result<Directory, Error> {
        identity()?;
        let lock = if names(fs.as_ref(), path)?.iter().any(|name| name == Entry::Lock.name()) {
            Some(take_lock(fs.as_ref(), path, "")?)
        } else {
            None
        };
        Ok(Directory {
            fs: fs.clone(),
            path: path.to_owned(),
            wal_folder: wal_folder(fs.as_ref(), path),
            identity: identity()?,
            fresh: false,
            wal_locks: WalLocks::default(),
            lock,
            repairs: Mutex::default(),
        })
    }

    /// True if no keyspace has opened the directory since an import, restore or salvage filled it.
    pub(crate) fn is_as_filled(&self) -> bool {
        let note = beginning(self.fs.as_ref(), &Entry::Lock.path(&self.path));
        note.is_ok_and(|note| String::from_utf8_lossy(&note).contains(FILLED))
    }

    /// Opens a part of the directory. Its repairs wait for `accept`, or for the first change of that part.
    pub(crate) fn open_unchanged<T>(
        &self,
        fs: &Arc<dyn FileSystem>,
        open: impl FnOnce(Arc<dyn FileSystem>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (opened, repairs) = Repairs::record(fs, open);
        opened.inspect(|_| self.repair_later(repairs))
    }

    /// Leaves repairs to `accept`.
    pub(crate) fn repair_later(&self, repairs: Arc<Repairs>) {
        lock(&self.repairs).push(repairs);
    }

    /// Drops the waiting repairs. The parts that wanted them must be closed.
    pub(crate) fn forget_repairs(&self) {
        lock(&self.repairs).clear();
    }

    /// Makes the changes that a refused start must not make.
    pub(crate) fn accept(&self) -> Result<(), Error> {
        self.sign()?;
        self.keep_etcd_out()?;
        self.keep_etcd_out_of_parent()?;
        self.remove_leftovers()?;
        let repaired = lock(&self.repairs).drain(..).try_for_each(|repairs| repairs.apply());
        repaired.map_err(|error| Error::io("recovering", &error))
    }

    /// Creates the guard, which is durable after the next sync. Without it, etcd would start here, empty and ready.
    /// A start accepts the guard only beside an identity.
    fn keep_etcd_out(&self) -> Result<(), Error> {
        let guard = Entry::EtcdMember.path(&self.path);
        let create = || match self.fs.metadata(&guard)? {
            Some(_) => Ok(()),
            None => self.fs.open(&guard, OpenMode::CreateNew).map(drop),
        };
        unless_full(create()).map_err(|error| Error::io(format!("create {}", guard.display()), &error))
    }

    /// The same for the directory above a folder `member`. Installers take these guards for a sign of data, so an
    /// unfinished folder has none.
    fn keep_etcd_out_of_parent(&self) -> Result<(), Error> {
        if !self.path.ends_with(Entry::EtcdMember) {
            return Ok(());
        }
        let added = unless_full(add_guards(self.fs.as_ref(), &self.path));
        added.map_err(|error| Error::io(format!("create snap and wal in {}", self.path.display()), &error))
    }

    /// Names this process in the lock file.
    fn sign(&self) -> Result<(), Error> {
        let signed = self.lock.iter().try_for_each(|lock| lock.sign());
        signed.map_err(|error| Error::io(format!("lock {}", Entry::Lock.path(&self.path).display()), &error))
    }

    /// Binds the directory permanently to an external WAL. Errors: `WalMismatch` if it is bound to another WAL.
    pub(crate) fn bind_wal(&mut self, wal: &dyn Wal) -> Result<(), Error> {
        if self.fresh {
            self.identity.wal = wal.id();
        }
        if self.identity.wal == wal.id() {
            return Ok(());
        }
        let reason = format!("{} belongs to log {}, this is log {}", self.path.display(), self.identity.wal, wal.id());
        Err(Error::WalMismatch { position: wal.first(), reason })
    }

    /// Marks the directory complete. From now on, a missing database file or WAL is an error.
    pub(crate) fn complete(&mut self) -> Result<(), Error> {
        // A creation or a conversion has made the folder of the WAL by now.
        self.wal_locks.take_missing(self.fs.as_ref(), &self.path)?;
        self.keep_etcd_out_of_parent()?;
        self.sync()?;
        let path = end_entry(self.identity.replicated).path(&self.path);
        self.write_end_and_identity(Arc::clone(&self.fs).as_ref())
            .map_err(|error| Error::io(format!("write {} and identity", path.display()), &error))?;
        self.fresh = false;
        Ok(())
    }

    /// Writes an empty record of the WAL's end, and then the identity that relies on it.
    pub(crate) fn write_end_and_identity(&mut self, fs: &dyn FileSystem) -> std::io::Result<()> {
        let identity = Identity { naming: Naming::Current, ..self.identity };
        let end_file = end_entry(identity.replicated).path(&self.path);
        write_atomic(fs, &end_file, &WalEnd::default().file_bytes(identity.wal))?;
        write_atomic(fs, &Entry::Identity.path(&self.path), &encode(&identity, COMPLETE))?;
        self.identity = identity;
        Ok(())
    }

    /// The folder of a single node's WAL.
    pub(crate) fn wal_folder(&self) -> &Path {
        &self.wal_folder
    }

    /// Looks for that folder again, after a rename.
    pub(crate) fn find_wal_folder(&mut self) {
        self.wal_folder = wal_folder(self.fs.as_ref(), &self.path);
    }

    pub(crate) fn is_symlink(&self, entry: Entry) -> bool {
        self.fs.is_symlink(&entry.path(&self.path))
    }

    fn remove_end_file(&self, of_member: bool) -> Result<(), Error> {
        let path = end_entry(of_member).path(&self.path);
        let removed = if exists(self.fs.as_ref(), &path) { self.fs.remove(&path) } else { Ok(()) };
        removed.map_err(|error| Error::io(format!("remove {}", path.display()), &error))
    }

    /// The file that records the end of the WAL. A directory has none before its upgrade.
    pub(crate) fn end_file(&self) -> Option<PathBuf> {
        (self.identity.naming == Naming::Current).then(|| end_entry(self.identity.replicated).path(&self.path))
    }

    /// How far the WAL has reached at least. Errors: `Corrupt` if the record is lost; `Io`.
    pub(crate) fn wal_end(&self) -> Result<Option<WalEnd>, Error> {
        self.end_file().map(|path| WalEnd::read(self.fs.as_ref(), &path, self.identity.wal)).transpose()
    }

    /// The content of the file `identity`.
    pub(crate) fn identity_bytes(&self) -> Vec<u8> {
        encode(&self.identity, COMPLETE)
    }

    /// The content of the lock file while a keyspace is open.
    pub(crate) fn lock_note(&self) -> String {
        lock_note(self.fs.as_ref(), &self.path, OPENED)
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Where the database file is.
    pub(crate) fn db(&self) -> PathBuf {
        Entry::Db.path(&self.path)
    }

    /// Where the WAL is.
    pub(crate) fn wal(&self) -> PathBuf {
        if self.identity.replicated { self.records() } else { self.wal_folder.clone() }
    }

    /// Where the WAL of a member is.
    pub(crate) fn records(&self) -> PathBuf {
        Entry::Raft.path(&self.path)
    }

    /// Empties the WAL of the other kind of directory, which a conversion has left or begun.
    pub(crate) fn clear_unused_wal(&self) -> Result<(), Error> {
        let wal = if self.identity.replicated { self.wal_folder.clone() } else { self.records() };
        // The identity that makes the WAL unused must be durable first.
        self.sync()?;
        self.remove_end_file(!self.identity.replicated)?;
        self.clear_wal(&wal).map_err(|error| Error::io(format!("clear {}", wal.display()), &error))
    }

    fn clear_wal(&self, wal: &Path) -> std::io::Result<()> {
        if self.fs.metadata(wal)?.is_none() {
            return Ok(());
        }
        for name in self.fs.list(wal)?.iter().filter(|name| LocalWal::owns_file(name)) {
            self.fs.remove(&wal.join(name))?;
        }
        self.fs.sync_dir(wal)
    }

    /// Where the ballast is.
    pub(crate) fn ballast(&self) -> PathBuf {
        Entry::Ballast.path(&self.path)
    }

    /// Removes the copy of an unfinished defragmentation and syncs the directory. The previous process may have died
    /// between a rename and its sync, and trimming the WAL relies on the renamed file.
    pub(crate) fn remove_leftovers(&self) -> Result<(), Error> {
        let path = Entry::DbDraft.path(&self.path);
        let fail = |error| Error::io(format!("remove {}", path.display()), &error);
        if self.fs.metadata(&path).map_err(fail)?.is_some() {
            self.fs.remove(&path).map_err(fail)?;
        }
        self.sync()
    }

    /// Releases the locks.
    pub(crate) fn release(&mut self) {
        self.wal_locks = WalLocks::default();
        self.lock = None;
    }

    /// Removes the files of an unfinished creation or import.
    pub(crate) fn clear(&self) -> Result<(), Error> {
        let fail = |error| Error::io(format!("clear {}", self.path.display()), &error);
        self.clear_wal(&self.wal()).map_err(fail)?;
        if self.fs.metadata(&self.db()).map_err(fail)?.is_some() {
            self.fs.remove(&self.db()).map_err(fail)?;
        }
        for run in list_names(self.fs.as_ref(), &self.path)?.iter().filter(|name| name.starts_with(SORT_FILE_PREFIX)) {
            self.fs.remove(&self.path.join(run)).map_err(fail)?;
        }
        self.sync()
    }

    /// Removes a directory that an import has created and not completed. Files of others stay, and keep it in place.
    pub(crate) fn remove_unfinished(&self) -> Result<(), Error> {
        self.clear()?;
        let fail = |error| Error::io(format!("remove {}", self.path.display()), &error);
        for entry in [Entry::Identity, Entry::EtcdMember, Entry::Lock] {
            super::files::unless_missing(self.fs.remove(&entry.path(&self.path))).map_err(fail)?;
        }
        self.fs.remove_dir(&self.path).map_err(fail)
    }

    fn write_identity(&self, state: u32) -> Result<(), Error> {
        let path = Entry::Identity.path(&self.path);
        let written = write_atomic(self.fs.as_ref(), &path, &encode(&self.identity, state));
        written.map_err(|error| Error::io(format!("write {}", path.display()), &error))
    }

    fn sync(&self) -> Result<(), Error> {
        self.fs.sync_dir(&self.path).map_err(|error| Error::io(format!("fsync {}", self.path.display()), &error))
    }
}

/// In the lock file, until the first start after an import, restore or salvage.
const FILLED: &str = "was filled by process";
const OPENED: &str = "was last opened by process";

fn lock_note(fs: &dyn FileSystem, path: &Path, deed: &str) -> String {
    format!("{} {deed} {}\n", path.display(), fs.process_id())
}

fn end_entry(of_member: bool) -> Entry {
    if of_member { Entry::RaftEnd } else { Entry::WalEnd }
}

/// Errors: `Corrupt` if the identity is corrupt, or missing beside data; `Io`.
fn complete_identity(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Identity, Error> {
    let names = names(fs.as_ref(), path)?;
    match read_identity(fs.as_ref(), path, &names)? {
        Some((identity, COMPLETE)) => Ok(identity),
        Some(_) => Err(Error::foreign_directory(path, "it was never completed")),
        None if stored_data(fs.as_ref(), path, &names).is_some() => {
            Err(Error::corrupt(path.display().to_string(), "its file identity is missing"))
        }
        None => {
            let ways_on = HandBack::ways_on(fs.as_ref(), path);
            Err(Error::foreign_directory(path, ways_on.as_deref().unwrap_or("it is not a data directory")))
        }
    }
}

/// Refuses a directory that may be neither opened nor created.
fn admit(fs: &dyn FileSystem, path: &Path, unfinished: u32) -> Result<(), Error> {
    let is_created = admit_locked(fs, path, unfinished)?.is_none() && unfinished == CREATING;
    let reason = is_created.then(|| trace_of_data(fs, path)).flatten();
    reason.map_or(Ok(()), |reason| Err(Error::foreign_directory(path, &reason)))
}

/// The identity and the state of a directory that may be opened; `None` if it may be created. Overlooks traces of data,
/// because a file system may write the note of a lock at once.
fn admit_locked(fs: &dyn FileSystem, path: &Path, unfinished: u32) -> Result<Option<(Identity, u32)>, Error> {
    let names = names(fs, path)?;
    let known = read_identity(fs, path, &names)?;
    check_state(path, known, unfinished)?;

    let reason = match known {
        Some(_) => None,
        None if unfinished == FILLING => obstacle(fs, path, &names).or_else(|| {
            // A replica begins its spool before its first copy.
            let is_empty =
                names.iter().all(|name| is_lock_or_guard(fs, path, name) || name == Entry::SourceSpool.name());
            (!is_empty).then(|| "it holds other files; choose a missing or empty directory".to_owned())
        }),
        None => obstacle(fs, path, &names),
    };
    reason.map_or(Ok(known), |reason| Err(Error::foreign_directory(path, &reason)))
}

/// Only a normal start may redo an unfinished creation, and only an import may redo an unfinished import.
fn check_state(path: &Path, known: Option<(Identity, u32)>, unfinished: u32) -> Result<(), Error> {
    match known {
        Some((_, FILLING)) if unfinished != FILLING => Err(Error::foreign_directory(
            path,
            "an import into it did not end, or a restore: do it again, or remove the directory",
        )),
        Some((_, COMPLETE)) if unfinished == FILLING => {
            Err(Error::foreign_directory(path, "it holds a keyspace already"))
        }
        Some((_, CREATING)) if unfinished == FILLING => Err(Error::foreign_directory(
            path,
            "it has the files of a first start that did not end; stop that server, and move this folder away",
        )),
        _ => Ok(()),
    }
}

pub(super) fn take_lock(fs: &dyn FileSystem, path: &Path, note: &str) -> Result<Box<dyn HeldLock>, Error> {
    fs.lock_unsigned(&Entry::Lock.path(path), note).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => locked(path, &error, error.to_string().trim()),
        _ => Error::io(format!("lock {}", path.display()), &error),
    })
}

/// A full disk must not stop a start, and the next one tries again.
fn unless_full(outcome: std::io::Result<()>) -> std::io::Result<()> {
    outcome.or_else(|error| if error.kind() == ErrorKind::StorageFull { Ok(()) } else { Err(error) })
}
