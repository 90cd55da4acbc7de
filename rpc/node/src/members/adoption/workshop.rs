//! The folder in which our data directory is built, and the renames that put it in the place of etcd's.
//!
//! ```text
//! 1. member/  adopting/{member, identity, ...}      etcd can start; a start of ours empties the workshop
//! 2. member   adopting/{member/, identity, ...}     one exchange: etcd's folder for our guard file
//! 3. member   etcd-member/  adopting/{identity, ...}
//! 4. member   etcd-member/  identity ...            the identity moves last
//! ```
//!
//! From step 2 on, every start finishes the steps.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use storage::Error;

use crate::members::etcd_files::MEMBER_FOLDER;

const WORKSHOP: &str = "adopting";
/// etcd's folder after the latest take-over.
pub const KEPT_ETCD_FOLDER: &str = "etcd-member";
const IDENTITY: &str = "identity";
/// The files and folders of a data directory beside the identity and the guard.
pub const OWN_FILES: [&str; 11] = [
    "base.redb",
    "base.new",
    "log",
    "raft",
    "ballast",
    "adopted",
    "etcd-wal-dir",
    "removed-members",
    "forced",
    "displaced",
    "lock",
];

/// The workshop of one data directory. No other process works in it until this is dropped.
pub(super) struct Workshop {
    dir: PathBuf,
    path: PathBuf,
    _locked: File,
}

impl Workshop {
    /// Locks the data directory itself, which changes no file.
    pub(super) fn lock(dir: &Path) -> Result<Workshop, Error> {
        let doing = format!("lock {}", dir.display());
        let locked = File::open(dir).map_err(|error| Error::io(&doing, &error))?;
        // Some network file systems lock no folder.
        if let Err(TryLockError::WouldBlock) = locked.try_lock() {
            return Err(Error::Io { doing, reason: "another process is adopting it".to_owned() });
        }
        Ok(Workshop { dir: dir.to_owned(), path: dir.join(WORKSHOP), _locked: locked })
    }

    /// Does the remaining steps if a take-over was interrupted after the exchange.
    pub(super) fn finish_interrupted(dir: &Path) -> Result<(), Error> {
        let path = dir.join(WORKSHOP);
        if dir.join(IDENTITY).exists() {
            // Only an empty workshop goes, and there is seldom one.
            drop(fs::remove_dir(path));
        } else if path.join(IDENTITY).exists() && (is_guard(&dir.join(MEMBER_FOLDER)) || holds_etcd(&path)) {
            let workshop = Workshop::lock(dir)?;
            workshop.move_up().map_err(|error| workshop.failure(&error))?;
        }
        Ok(())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// A file beside etcd's folder that the take-over would overwrite, or stumble over after the exchange.
    pub(super) fn obstacle(&self) -> Option<PathBuf> {
        let mut paths = OWN_FILES.into_iter().map(|name| self.dir.join(name));
        paths.find(|path| path.symlink_metadata().is_ok() && !is_own_lock(path))
    }

    /// Removes what an earlier try has built.
    pub(super) fn clear(&self) -> Result<(), Error> {
        let doing = format!("remove {}", self.path.display());
        if holds_etcd(&self.path) {
            return Err(Error::Io { doing, reason: "it holds a folder of etcd; move it away".to_owned() });
        }
        match fs::remove_dir_all(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io(doing, &error)),
            _ => Ok(()),
        }
    }

    /// Puts the finished directory in the place of etcd's. Answers where etcd's files are now.
    pub(super) fn take_over(&self) -> Result<PathBuf, Error> {
        let steps = || {
            let guard = self.path.join(MEMBER_FOLDER);
            // A full disk lets a directory go without its guard.
            File::create(&guard)?.sync_all()?;
            self.sync()?;
            exchange(&self.dir.join(MEMBER_FOLDER), &guard)?;
            self.move_up()
        };
        steps().map_err(|error| self.failure(&error))
    }

    /// Steps 3 and 4.
    fn move_up(&self) -> io::Result<PathBuf> {
        self.sync()?;
        let kept = self.dir.join(KEPT_ETCD_FOLDER);
        if holds_etcd(&self.path) {
            if kept.symlink_metadata().is_ok() {
                fs::rename(&kept, free_name(&self.dir, KEPT_ETCD_FOLDER))?;
            }
            fs::rename(self.path.join(MEMBER_FOLDER), &kept)?;
        }
        for entry in fs::read_dir(&self.path)?.collect::<io::Result<Vec<_>>>()? {
            if entry.file_name() != IDENTITY {
                let target = self.dir.join(entry.file_name());
                let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", target.display()));
                fs::rename(entry.path(), &target).map_err(named)?;
            }
        }
        self.sync()?;
        fs::rename(self.path.join(IDENTITY), self.dir.join(IDENTITY))?;
        self.sync()?;
        fs::remove_dir(&self.path).map(|()| kept)
    }

    fn sync(&self) -> io::Result<()> {
        [&self.dir, &self.path].into_iter().try_for_each(|folder| File::open(folder)?.sync_all())
    }

    fn failure(&self, error: &io::Error) -> Error {
        Error::io(format!("put {} in the place of etcd's folder {MEMBER_FOLDER}", self.path.display()), error)
    }
}

/// A refused start may have left it.
fn is_own_lock(path: &Path) -> bool {
    path.ends_with("lock")
        && fs::read_to_string(path).is_ok_and(|note| note.is_empty() || note.contains(" by process "))
}

fn is_guard(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_file())
}

/// etcd's folder may be a symbolic link.
fn holds_etcd(dir: &Path) -> bool {
    dir.join(MEMBER_FOLDER).symlink_metadata().is_ok_and(|found| !found.is_file())
}

/// Swaps etcd's folder and the guard file, so that the name `member` is never missing: etcd would start empty. A file
/// system that cannot do that, such as NFS, leaves the name missing between two renames.
pub fn exchange(folder: &Path, guard: &Path) -> io::Result<()> {
    match renameat_with(CWD, folder, CWD, guard, RenameFlags::EXCHANGE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            fs::remove_file(guard)?;
            fs::rename(folder, guard)?;
            File::create(folder).map(drop)
        }
        exchanged => Ok(exchanged?),
    }
}

/// `dir/name`, with a number behind it if that exists.
pub fn free_name(dir: &Path, name: &str) -> PathBuf {
    let mut path = dir.join(name);
    let mut number = 1;
    while path.symlink_metadata().is_ok() {
        number += 1;
        path = dir.join(format!("{name}.{number}"));
    }
    path
}
