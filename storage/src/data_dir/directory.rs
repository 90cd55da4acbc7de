//! The data directory: its lock, its identity file, and the checks before opening it.
//!
//! ```text
//! lock        held while a keyspace is open, or looked at; names the process that opened it last, or filled it
//! identity    who this is: format, cluster, member, log id
//! member      an empty file; etcd needs a folder of this name, so it refuses to start here
//! base.redb   the store of record
//! base.new    its successor while it is being written; means nothing to a start, which removes it
//! log/        the write-ahead log, and former segments that hold large values
//! raft/       in its place for a member of a cluster: the records of the shared log, and its former segments
//!
//! offset  size  identity
//!      0     8  magic "STERNPST"
//!      8     4  format, little-endian as every number here
//!     12     4  state: 1 while the directory is being created, 3 while it is being filled from elsewhere, 2 once it is complete
//!     16     8  cluster id
//!     24     8  member id
//!     32     8  log id
//!     40     4  CRC-32 of everything before it
//! ```

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::api::env::Entropy;
use crate::api::error::Error;
use crate::api::types::{LogId, MemberId};
use crate::base;
use crate::fs::{FileSystem, HeldLock, OpenMode, Repairs};
use crate::locks::lock;
use crate::log::{LOG_DIRECTORY as LOG, LocalLog, Log, RECORDS_DIRECTORY as RECORDS};

/// The format of the directory of a single node.
pub(crate) const FORMAT: u32 = 1;
/// The format of a member's directory. Served alone, it would begin a second history.
const MEMBER_FORMAT: u32 = 2;

const MAGIC: &[u8; 8] = b"STERNPST";
const IDENTITY_LEN: usize = 44;
const CREATING: u32 = 1;
const COMPLETE: u32 = 2;
const FILLING: u32 = 3;

/// The cluster, member and log that a data directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster: u64,
    pub(crate) member: MemberId,
    pub(crate) log: LogId,
    /// True for a member of a cluster.
    pub(crate) replicated: bool,
}

/// A data directory that this process holds.
#[derive(Debug)]
pub(crate) struct Directory {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    pub(crate) identity: Identity,
    /// The directory still has to be filled and completed.
    pub(crate) fresh: bool,
    lock: Option<Box<dyn HeldLock>>,
    /// The changes that wait for `accept`.
    repairs: Mutex<Vec<Arc<Repairs>>>,
}

impl Directory {
    /// Locks a directory, and initialises it if it is missing or holds the data of no store. Changes nothing if the
    /// directory is locked, foreign, damaged, too new, or an unfinished import.
    pub(crate) fn open(fs: &Arc<dyn FileSystem>, path: &Path, entropy: &dyn Entropy) -> Result<Directory, Error> {
        let directory = Directory::open_any(fs, path, entropy)?;
        if directory.identity.replicated {
            return Err(refuse(path, "it belongs to a member of a cluster"));
        }
        Ok(directory)
    }

    /// The same for a directory that may be a member's.
    pub(crate) fn open_any(fs: &Arc<dyn FileSystem>, path: &Path, entropy: &dyn Entropy) -> Result<Directory, Error> {
        Directory::open_as(fs, path, entropy, CREATING)
    }

    /// True for the directory of a member. Changes nothing.
    pub(crate) fn is_member(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<bool, Error> {
        Ok(read_identity(fs, path, &names(fs, path)?)?.is_some_and(|(identity, _)| identity.replicated))
    }

    /// True if it is the complete directory of a single node. Changes nothing.
    pub(crate) fn is_single_node(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<bool, Error> {
        let known = read_identity(fs, path, &names(fs, path)?)?;
        Ok(known.is_some_and(|(identity, state)| state == COMPLETE && !identity.replicated))
    }

    /// Locks a directory for an import or restore. It must be missing, empty, or an unfinished import, which is erased.
    /// `open` refuses it until it is completed. Changes nothing if it is locked or holds anything else.
    pub(crate) fn open_for_import(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        entropy: &dyn Entropy,
    ) -> Result<Directory, Error> {
        Directory::open_as(fs, path, entropy, FILLING)
    }

    /// True if `open` would create a keyspace here. Changes nothing.
    pub(crate) fn is_new(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<bool, Error> {
        let names = names(fs, path)?;
        Ok(match read_identity(fs, path, &names)? {
            Some((_, state)) => state == CREATING,
            None => obstacle(fs, path, &names).is_none(),
        })
    }

    fn open_as(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        entropy: &dyn Entropy,
        unfinished: u32,
    ) -> Result<Directory, Error> {
        let absolute = fs.absolute(path).map_err(|error| refuse(path, &error.to_string()))?;
        let names = names(fs, path)?;
        let known = read_identity(fs, path, &names)?;
        if let Some(reason) = known.is_none().then(|| obstacle(fs, path, &names)).flatten() {
            return Err(refuse(path, &reason));
        }
        if known.is_none() && unfinished == FILLING && !names.iter().all(|name| is_lock_or_guard(fs, path, name)) {
            return Err(refuse(path, "it holds other files; choose a missing or empty directory"));
        }
        check_state(path, known, unfinished)?;
        fs.create_dir(path).map_err(|error| Error::io(format!("create {}", path.display()), &error))?;
        let deed = if unfinished == FILLING { FILLED } else { OPENED };
        let note = format!("{} {deed} {}\n", path.display(), std::process::id());
        let lock = take_lock(fs, path, &note)?;
        // Read the identity again: it may have changed before the lock was taken.
        let known = read_identity(fs, path, &list_names(fs, path)?)?;
        check_state(path, known, unfinished)?;
        let (identity, fresh) = match known {
            Some((identity, state)) => (identity, state != COMPLETE),
            None => (random_id(entropy), true),
        };
        let directory =
            Directory { fs: fs.clone(), path: absolute, identity, fresh, lock: Some(lock), repairs: Mutex::default() };
        if fresh {
            directory.sign()?;
            directory.write_identity(unfinished)?;
            directory.keep_etcd_out()?;
            directory.clear()?;
        }
        Ok(directory)
    }

    /// Locks a complete directory for reading, and changes nothing. If the lock file is missing, no process has the
    /// directory open. Errors: `Io`, also if it is locked or incomplete; `Corrupt`.
    pub(crate) fn open_read_only(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Directory, Error> {
        Directory::open_read_only_as(fs, path, || complete_identity(fs, path))
    }

    /// The same for a salvage. If the identity of a single node is lost, the log tells its own id, and the loss is
    /// returned too. The ids of cluster and member are then 0.
    pub(crate) fn open_for_salvage(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<(Directory, Option<Error>), Error> {
        let loss = match Directory::open_read_only(fs, path) {
            Err(loss @ Error::Corrupt { .. }) => loss,
            opened => return Ok((opened?, None)),
        };
        let is_member = file_in(fs, &path.join(RECORDS), LocalLog::owns_file).is_some();
        let Some(log) = LocalLog::stored_id(fs.as_ref(), &path.join(LOG)).filter(|_| !is_member) else {
            let advice = if is_member { "replace this member, or restore a snapshot" } else { "restore a snapshot" };
            return Err(refuse(path, &format!("{loss}; only a single node's log can stand in for it: {advice}")));
        };
        let identity = Identity { cluster: 0, member: MemberId(0), log, replicated: false };
        Ok((Directory::open_read_only_as(fs, path, || Ok(identity))?, Some(loss)))
    }

    /// Asks for the identity before and after taking the lock.
    fn open_read_only_as(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        identity: impl Fn() -> Result<Identity, Error>,
    ) -> Result<Directory, Error> {
        identity()?;
        let lock = if names(fs, path)?.iter().any(|name| name == LOCK) { Some(take_lock(fs, path, "")?) } else { None };
        Ok(Directory {
            fs: fs.clone(),
            path: path.to_owned(),
            identity: identity()?,
            fresh: false,
            lock,
            repairs: Mutex::default(),
        })
    }

    /// True if no keyspace has opened the directory since an import, restore or salvage filled it.
    pub(crate) fn is_as_filled(&self) -> bool {
        let note = beginning(self.fs.as_ref(), &self.path.join(LOCK));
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

    /// Makes the changes that a refused start must not make.
    pub(crate) fn accept(&self) -> Result<(), Error> {
        self.sign()?;
        self.keep_etcd_out()?;
        self.remove_leftovers()?;
        let repaired = lock(&self.repairs).drain(..).try_for_each(|repairs| repairs.carry_out());
        repaired.map_err(|error| Error::io("recovering", &error))
    }

    /// Creates the guard, which is durable after the next sync. Without it, etcd would start here, empty and ready.
    /// Earlier releases accept the guard only beside an identity.
    fn keep_etcd_out(&self) -> Result<(), Error> {
        let guard = self.path.join(GUARD);
        let create = || match self.fs.metadata(&guard)? {
            Some(_) => Ok(()),
            None => self.fs.open(&guard, OpenMode::CreateNew).map(drop),
        };
        match create() {
            // A full disk must not stop a start, and the next one tries again.
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(()),
            created => created.map_err(|error| Error::io(format!("create {}", guard.display()), &error)),
        }
    }

    /// Names this process in the lock file.
    fn sign(&self) -> Result<(), Error> {
        let signed = self.lock.iter().try_for_each(|lock| lock.sign());
        signed.map_err(|error| Error::io(format!("lock {}", self.path.join(LOCK).display()), &error))
    }

    /// Binds the directory permanently to an external log. Errors: `LogMismatch` if it is bound to another log.
    pub(crate) fn bind_log(&mut self, log: &dyn Log) -> Result<(), Error> {
        if self.fresh {
            self.identity.log = log.id();
        }
        if self.identity.log == log.id() {
            return Ok(());
        }
        let reason = format!("{} belongs to log {}, this is log {}", self.path.display(), self.identity.log, log.id());
        Err(Error::LogMismatch { position: log.first(), reason })
    }

    /// Marks the directory complete. From now on, a missing base or log is an error.
    pub(crate) fn complete(&mut self) -> Result<(), Error> {
        self.sync()?;
        self.write_identity(COMPLETE)?;
        self.fresh = false;
        Ok(())
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Where base is.
    pub(crate) fn base(&self) -> PathBuf {
        self.path.join(BASE)
    }

    /// Where the log is.
    pub(crate) fn log(&self) -> PathBuf {
        if self.identity.replicated { self.records() } else { self.path.join(LOG) }
    }

    /// Where the log of a member is.
    pub(crate) fn records(&self) -> PathBuf {
        self.path.join(RECORDS)
    }

    /// Empties the log of the other kind of directory, which a conversion has left or begun.
    pub(crate) fn clear_unused_log(&self) -> Result<(), Error> {
        let log = self.path.join(if self.identity.replicated { LOG } else { RECORDS });
        // The identity that makes the log unused must be durable first.
        self.sync()?;
        self.clear_log(&log).map_err(|error| Error::io(format!("clear {}", log.display()), &error))
    }

    fn clear_log(&self, log: &Path) -> std::io::Result<()> {
        if self.fs.metadata(log)?.is_none() {
            return Ok(());
        }
        for name in self.fs.list(log)?.iter().filter(|name| LocalLog::owns_file(name)) {
            self.fs.remove(&log.join(name))?;
        }
        self.fs.sync_dir(log)
    }

    /// Where the ballast is.
    pub(crate) fn ballast(&self) -> PathBuf {
        self.path.join(BALLAST)
    }

    /// Removes the copy of an unfinished rewrite and syncs the directory. The previous process may have died between a
    /// rename and its sync, and trimming the log relies on the renamed file.
    pub(crate) fn remove_leftovers(&self) -> Result<(), Error> {
        let path = base::unfinished(&self.base());
        let fail = |error| Error::io(format!("remove {}", path.display()), &error);
        if self.fs.metadata(&path).map_err(fail)?.is_some() {
            self.fs.remove(&path).map_err(fail)?;
        }
        self.sync()
    }

    /// Releases the lock.
    pub(crate) fn release(&mut self) {
        self.lock = None;
    }

    /// Removes the files of an unfinished creation or import.
    pub(crate) fn clear(&self) -> Result<(), Error> {
        let fail = |error| Error::io(format!("clear {}", self.path.display()), &error);
        self.clear_log(&self.log()).map_err(fail)?;
        if self.fs.metadata(&self.base()).map_err(fail)?.is_some() {
            self.fs.remove(&self.base()).map_err(fail)?;
        }
        for run in list_names(&self.fs, &self.path)?.iter().filter(|name| name.starts_with(base::SORT_FILE_PREFIX)) {
            self.fs.remove(&self.path.join(run)).map_err(fail)?;
        }
        self.sync()
    }

    fn write_identity(&self, state: u32) -> Result<(), Error> {
        let temporary = self.path.join(IDENTITY_NEW);
        let path = self.path.join(IDENTITY);
        let write = || {
            if self.fs.metadata(&temporary)?.is_some() {
                self.fs.remove(&temporary)?;
            }
            let file = self.fs.open(&temporary, OpenMode::CreateNew)?;
            file.write_at(0, &encode(&self.identity, state))?;
            file.sync()?;
            self.fs.rename(&temporary, &path)?;
            self.fs.sync_dir(&self.path)
        };
        write().map_err(|error| Error::io(format!("write {}", path.display()), &error))
    }

    fn sync(&self) -> Result<(), Error> {
        self.fs.sync_dir(&self.path).map_err(|error| Error::io(format!("sync {}", self.path.display()), &error))
    }
}

/// The database file in the data directory of an etcd.
const ETCD_FILE: &str = "member/snap/db";
const LOCK: &str = "lock";
const GUARD: &str = "member";
const IDENTITY: &str = "identity";
const IDENTITY_NEW: &str = "identity.new";
const BASE: &str = "base.redb";
const BALLAST: &str = "ballast";
/// In the lock file, until the first start after an import, restore or salvage.
const FILLED: &str = "was filled by process";
const OPENED: &str = "was last opened by process";
/// In the lock file of every release.
const IN_EVERY_NOTE: &str = " by process ";
const LOST_AND_FOUND: &str = "lost+found";
const NOTE_BYTES_MAX: usize = 8192;

/// Names that give a store away.
const OTHER_STORES: [(&str, &str); 10] = [
    ("etcd-member/snap", "an etcd from before an adoption"),
    ("member/snap", "an etcd"),
    ("member/wal", "an etcd"),
    ("snap/db", "an etcd"),
    ("wal", "an etcd"),
    ("state.db", "kine"),
    ("version-2", "ZooKeeper"),
    ("CURRENT", "LevelDB or RocksDB"),
    ("PG_VERSION", "PostgreSQL"),
    ("ibdata1", "MySQL"),
];

/// Why no keyspace may be created in a directory without an identity. It would hide other data, or overwrite it.
fn obstacle(fs: &Arc<dyn FileSystem>, path: &Path, names: &[String]) -> Option<String> {
    let exists = |file: &Path| fs.metadata(file).is_ok_and(|found| found.is_some());
    let is_empty_dir = |dir: &Path| fs.list(dir).is_ok_and(|files| files.iter().all(|name| is_placeholder(name)));
    let has_content = |name: &str| exists(&path.join(name)) && !is_empty_dir(&path.join(name));
    let folders = || std::iter::once(path.to_owned()).chain(names.iter().map(|name| path.join(name)));
    if let Some(file) = folders().map(|folder| folder.join(ETCD_FILE)).find(|file| exists(file)) {
        let command = format!("sternpost import etcd {} --data-dir NEW", file.display());
        return Some(format!(
            "it holds the data of an etcd; {command} makes a data directory of it, \
             and --adopt-etcd-data takes it over in place"
        ));
    }
    if let Some((name, store)) = OTHER_STORES.iter().find(|(name, _)| has_content(name)) {
        return Some(format!("it holds {name}, the data of {store}; choose another directory"));
    }
    if let Some(inner) = folders().skip(1).find(|folder| exists(&folder.join(IDENTITY)) && exists(&folder.join(BASE))) {
        return Some(format!("it holds the data directory {}; start on that, or choose another", inner.display()));
    }
    if let Some(name) = [LOCK, IDENTITY_NEW].into_iter().find(|name| is_foreign(fs.as_ref(), path, name)) {
        return Some(format!(
            "it holds a file {name} that a start would overwrite; move it, or choose another directory"
        ));
    }
    if let Some(file) = stored_data(fs, path, names) {
        let command = format!("sternpost verify --salvage NEW {}", path.display());
        return Some(format!(
            "it holds {file} but no {IDENTITY} file; put {} back, save the data with `{command}`, or restore a snapshot",
            path.join(IDENTITY).display()
        ));
    }
    let name = reserved_name(fs, path, names)?;
    Some(format!("it holds {name}, a name that the server reserves; move that file, or choose another directory"))
}

/// The database file, or else a file of a log.
fn stored_data(fs: &Arc<dyn FileSystem>, path: &Path, names: &[String]) -> Option<String> {
    names.iter().find(|name| *name == BASE).cloned().or_else(|| file_in_logs(fs, path, LocalLog::owns_file))
}

/// A file that holds none of our data, but that a start would overwrite, remove or stumble over.
fn reserved_name(fs: &Arc<dyn FileSystem>, path: &Path, names: &[String]) -> Option<String> {
    let unfinished = base::unfinished(Path::new(BASE));
    let is_reserved = |name: &&String| match name.as_str() {
        LOG | RECORDS => fs.list(&path.join(name)).is_err(),
        BALLAST => true,
        name => name.starts_with(base::SORT_FILE_PREFIX) || Path::new(name) == unfinished,
    };
    names.iter().find(is_reserved).cloned().or_else(|| file_in_logs(fs, path, LocalLog::refuses_file))
}

/// The first such file in `log/` or `raft/`, with its folder.
fn file_in_logs(fs: &Arc<dyn FileSystem>, path: &Path, is_wanted: fn(&str) -> bool) -> Option<String> {
    [LOG, RECORDS].into_iter().find_map(|log| Some(format!("{log}/{}", file_in(fs, &path.join(log), is_wanted)?)))
}

fn file_in(fs: &Arc<dyn FileSystem>, folder: &Path, is_wanted: fn(&str) -> bool) -> Option<String> {
    fs.list(folder).ok()?.into_iter().find(|name| is_wanted(name))
}

/// Errors: `Corrupt` if the identity is damaged, or missing beside data; `Io`.
fn complete_identity(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Identity, Error> {
    let names = names(fs, path)?;
    match read_identity(fs, path, &names)? {
        Some((identity, COMPLETE)) => Ok(identity),
        Some(_) => Err(refuse(path, "it was never completed")),
        None if stored_data(fs, path, &names).is_some() => {
            Err(Error::corrupt(path.display().to_string(), format!("its file {IDENTITY} is missing")))
        }
        None => Err(refuse(path, "it is not a data directory")),
    }
}

fn is_lock_or_guard(fs: &Arc<dyn FileSystem>, path: &Path, name: &str) -> bool {
    let is_empty_file = || matches!(fs.metadata(&path.join(name)), Ok(Some(found)) if !found.is_dir && found.len == 0);
    name == LOCK || name == GUARD && is_empty_file()
}

/// True for an entry that an empty folder may have: a hidden file such as `.keep`, or the `lost+found` of a volume.
fn is_placeholder(name: &str) -> bool {
    name == LOST_AND_FOUND || name.starts_with('.')
}

/// True if `name`, the lock file or the new identity, holds something that no interrupted first start has written.
fn is_foreign(fs: &dyn FileSystem, dir: &Path, name: &str) -> bool {
    let file = dir.join(name);
    match fs.metadata(&file) {
        Ok(Some(found)) if found.is_dir => return true,
        Ok(Some(found)) if found.len > 0 => {}
        _ => return false,
    }
    let Ok(bytes) = beginning(fs, &file) else { return true };
    // A crash can leave zeros in place of any bytes.
    let could_begin_with = |ours: &[u8]| bytes.iter().zip(ours).all(|(found, ours)| *found == 0 || found == ours);
    if name == IDENTITY_NEW {
        return bytes.len() > IDENTITY_LEN || !could_begin_with(MAGIC);
    }
    let is_note = String::from_utf8_lossy(&bytes).contains(IN_EVERY_NOTE);
    !is_note && !could_begin_with(format!("{} was ", dir.display()).as_bytes())
}

/// The first bytes of a file, enough for the note in a lock file.
fn beginning(fs: &dyn FileSystem, file: &Path) -> std::io::Result<Vec<u8>> {
    let file = fs.open(file, OpenMode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX).min(NOTE_BYTES_MAX)];
    file.read_at(0, &mut bytes).map(|()| bytes)
}

fn names(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Vec<String>, Error> {
    match fs.metadata(path) {
        Ok(None) => Ok(Vec::new()),
        Ok(Some(metadata)) if !metadata.is_dir => Err(refuse(path, "it is a file, not a directory")),
        Ok(Some(_)) => list_names(fs, path),
        Err(error) => Err(Error::io(format!("look at {}", path.display()), &error)),
    }
}

/// Only a normal start may redo an unfinished creation, and only an import may redo an unfinished import.
fn check_state(path: &Path, known: Option<(Identity, u32)>, unfinished: u32) -> Result<(), Error> {
    match known {
        Some((_, FILLING)) if unfinished != FILLING => {
            Err(refuse(path, "an import into it did not end, or a restore: do it again, or remove the directory"))
        }
        Some((_, COMPLETE | CREATING)) if unfinished == FILLING => Err(refuse(path, "it holds a keyspace already")),
        _ => Ok(()),
    }
}

fn list_names(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Vec<String>, Error> {
    let mut names = fs.list(path).map_err(|error| Error::io(format!("read {}", path.display()), &error))?;
    // Neither a half-written identity nor the `lost+found` of an empty volume counts as data.
    names.retain(|name| name != IDENTITY_NEW && name != LOST_AND_FOUND);
    // The server may already listen on a socket in its data directory.
    names.retain(|name| !fs.is_socket(&path.join(name)));
    Ok(names)
}

fn take_lock(fs: &Arc<dyn FileSystem>, path: &Path, note: &str) -> Result<Box<dyn HeldLock>, Error> {
    fs.lock_unsigned(&path.join(LOCK), note).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => refuse(path, &format!("another process holds it ({})", error.to_string().trim())),
        _ => Error::io(format!("lock {}", path.display()), &error),
    })
}

fn read_identity(fs: &Arc<dyn FileSystem>, path: &Path, names: &[String]) -> Result<Option<(Identity, u32)>, Error> {
    if !names.iter().any(|name| name == IDENTITY) {
        return Ok(None);
    }
    let file = path.join(IDENTITY);
    let fail = |error| Error::io(format!("read {}", file.display()), &error);
    let open = fs.open(&file, OpenMode::Read).map_err(fail)?;
    let len = usize::try_from(open.len().map_err(fail)?).unwrap_or(usize::MAX).min(IDENTITY_LEN);
    let mut bytes = vec![0; len];
    open.read_at(0, &mut bytes).map_err(fail)?;
    decode(&bytes, &file).map(Some)
}

fn encode(identity: &Identity, state: u32) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(IDENTITY_LEN);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&if identity.replicated { MEMBER_FORMAT } else { FORMAT }.to_le_bytes());
    bytes.extend_from_slice(&state.to_le_bytes());
    bytes.extend_from_slice(&identity.cluster.to_le_bytes());
    bytes.extend_from_slice(&identity.member.0.to_le_bytes());
    bytes.extend_from_slice(&identity.log.0.to_le_bytes());
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8], file: &Path) -> Result<(Identity, u32), Error> {
    let place = || file.display().to_string();
    let number = |at: usize| bytes.get(at..at + 4).and_then(|part| part.try_into().ok()).map(u32::from_le_bytes);
    let long = |at: usize| bytes.get(at..at + 8).and_then(|part| part.try_into().ok()).map(u64::from_le_bytes);
    if bytes.get(..MAGIC.len()) != Some(MAGIC) {
        return Err(Error::corrupt(place(), "it is not the identity of a data directory"));
    }
    match number(8) {
        Some(FORMAT | MEMBER_FORMAT) => {}
        Some(found) => {
            let reason = format!("format {found}; this version knows format {FORMAT} and format {MEMBER_FORMAT}");
            return Err(Error::Io { doing: format!("open {}", place()), reason });
        }
        None => return Err(Error::corrupt(place(), format!("{} of {IDENTITY_LEN} bytes", bytes.len()))),
    }
    let sum = bytes.get(..IDENTITY_LEN - 4).map(crc32fast::hash);
    let fields = (number(12), long(16), long(24), long(32));
    match fields {
        (Some(state @ (CREATING | COMPLETE | FILLING)), Some(cluster), Some(member), Some(log))
            if sum == number(40) =>
        {
            Ok((
                Identity {
                    cluster,
                    member: MemberId(member),
                    log: LogId(log),
                    replicated: number(8) == Some(MEMBER_FORMAT),
                },
                state,
            ))
        }
        _ => Err(Error::corrupt(place(), "its checksum does not fit")),
    }
}

fn random_id(entropy: &dyn Entropy) -> Identity {
    let number = || loop {
        let number = entropy.next_u64();
        if number != 0 {
            return number;
        }
    };
    Identity { cluster: number(), member: MemberId(number()), log: LogId(number()), replicated: false }
}

fn refuse(path: &Path, reason: &str) -> Error {
    Error::Io { doing: format!("open data directory {}", path.display()), reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity { cluster: 0x0102, member: MemberId(0x0304), log: LogId(0x0506), replicated: false }
    }

    #[test]
    fn the_bytes_of_an_identity_are_fixed() {
        let bytes = encode(&identity(), COMPLETE);
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let body = "535445524e505354010000000200000002010000000000000403000000000000060500000000000";
        assert!(text.starts_with(body), "{text}");
        assert_eq!(bytes.len(), IDENTITY_LEN);
        assert_eq!(decode(&bytes, Path::new("identity")), Ok((identity(), COMPLETE)));
    }

    #[test]
    fn no_shorter_prefix_and_no_flipped_bit_passes_for_an_identity() {
        let bytes = encode(&identity(), COMPLETE);
        for len in 0..bytes.len() {
            assert!(decode(bytes.get(..len).unwrap_or_default(), Path::new("identity")).is_err(), "{len} bytes");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            if let Some(byte) = flipped.get_mut(bit / 8) {
                *byte ^= 1 << (bit % 8);
            }
            assert!(decode(&flipped, Path::new("identity")).is_err(), "bit {bit}");
        }
    }
}
