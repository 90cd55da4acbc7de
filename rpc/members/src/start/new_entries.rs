//! Removes the files that a start has created in a directory without data, if no cluster accepts the server.
//!
//! A member creates these files before it calls the others. Left behind, they would block a later restore, or an etcd.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use storage::dir::{Contents, Entry, inspect, locate};
use storage::fs::FileSystem;
use storage::wal::LocalWal;
use tracing::{info, warn};

/// The files and folders that a start creates, in the order of removal. The empty placeholders for etcd's `snap` and
/// `wal` go before the identity file (the store's ids): left without it, they would make the next start fail.
const PREPARED: [Entry; 7] =
    [Entry::SnapGuard, Entry::WalFolder, Entry::EtcdMember, Entry::Raft, Entry::Ballast, Entry::Identity, Entry::Lock];

/// The files and folders that a start may create and that did not exist before it, in the data directory and in its
/// `member/`.
pub(super) struct NewEntries {
    data_dir: PathBuf,
    missing: Vec<PathBuf>,
}

impl NewEntries {
    pub(super) fn missing_in(fs: &dyn FileSystem, data_dir: &Path) -> NewEntries {
        let mut missing = Vec::new();
        for folder in [&Entry::EtcdMember.path(data_dir), data_dir] {
            let names = match fs.list(folder) {
                Ok(names) => names,
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                // If the folder cannot be listed, no entry in it counts as new.
                Err(_) => continue,
            };
            // Compare names case-insensitively, as some file systems do, so that no existing file counts as new.
            let is_missing = |entry: &Entry| !names.iter().any(|name| name.eq_ignore_ascii_case(entry.name()));
            let entries = PREPARED.into_iter().chain([Entry::Fixtures]);
            missing.extend(entries.filter(is_missing).map(|entry| entry.path(folder)));
        }
        NewEntries { data_dir: data_dir.to_owned(), missing }
    }

    /// Removes the files and folders that this start has created. Does nothing if the directory is in use, or has got
    /// data meanwhile: a start may wait for hours, while an operator puts a store back.
    pub(super) fn remove(self, fs: &dyn FileSystem) {
        let dir = locate(fs, &self.data_dir);
        let has_no_data = || inspect(fs, &self.data_dir).contents == Contents::Creating;
        if !self.missing.contains(&Entry::Identity.path(&dir)) || !has_no_data() {
            return;
        }
        let Ok(_lock) = fs.lock_unsigned(&Entry::Lock.path(&dir), "a failed start by process") else { return };
        if !has_no_data() {
            return;
        }

        let fixtures = Entry::Fixtures.path(&self.data_dir);
        if self.missing.contains(&fixtures) {
            drop(fs.remove_tree(&fixtures));
        }
        // Delete the WAL segments one by one, because their folder may be a mount point. They are all from this start:
        // it has created the identity file, which never happens in a directory that already has a WAL.
        let wal = Entry::Raft.path(&dir);
        for segment in fs.list(&wal).unwrap_or_default().iter().filter(|name| LocalWal::owns_file(name)) {
            drop(fs.remove(&wal.join(segment)));
        }

        // A folder is removed only if it is empty.
        let paths = PREPARED.map(|entry| entry.path(&dir)).into_iter().chain([dir.clone()]);
        for path in paths.filter(|path| self.missing.contains(path)) {
            drop(fs.remove(&path).or_else(|_| fs.remove_dir(&path)));
        }

        if inspect(fs, &self.data_dir).has_identity() {
            warn!(dir = %dir.display(), "cannot remove the files that this start has made; they hold no data");
        } else {
            info!(dir = %dir.display(), "removed the files that this start had made");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use storage::fs::RealFs;
    use storage::{Environment, Keyspace, MemberDirectory, Options};

    use super::*;

    fn prepared(dir: &Path) -> MemberDirectory {
        let directory = MemberDirectory::lock(dir, Options::standard(), &Environment::system()).expect("it is empty");
        directory.open_records().expect("it has space");
        directory
    }

    fn names(dir: &Path) -> Vec<String> {
        let mut names = RealFs.list(dir).expect("a folder");
        names.sort();
        names
    }

    #[test]
    fn earlier_entries_stay_as_they_were() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("raft")).expect("a folder");
        fs::write(dir.path().join("notes"), "the operator's").expect("a file");
        let made = NewEntries::missing_in(&RealFs, dir.path());
        drop(prepared(dir.path()));

        made.remove(&RealFs);
        assert_eq!(names(dir.path()), ["notes", "raft"]);
        assert_eq!(names(&dir.path().join("raft")), [""; 0]);
    }

    #[test]
    fn a_directory_in_use_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let made = NewEntries::missing_in(&RealFs, dir.path());
        let _of_another_start = prepared(dir.path());
        let before = names(dir.path());

        made.remove(&RealFs);
        assert_eq!(names(dir.path()), before);
    }

    #[test]
    fn a_store_that_came_meanwhile_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let made = NewEntries::missing_in(&RealFs, dir.path());
        let keyspace = Keyspace::open(dir.path(), Options::standard(), Environment::system()).expect("it is empty");
        keyspace.close().expect("it closes");
        let before = names(dir.path());

        made.remove(&RealFs);
        assert_eq!(names(dir.path()), before);
    }
}
