//! Removes what a start has made in a directory without data, once no cluster takes that server.
//!
//! A member prepares its directory before it asks the others. Those files must hinder no restore, and no etcd.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use storage::data_dir::Entry;
use storage::fs::FileSystem;
use tracing::info;

/// All that a preparation makes. The guards go before the identity: alone, they would stop the next start.
const PREPARED: [Entry; 10] = [
    Entry::SnapGuard,
    Entry::WalFolder,
    Entry::EtcdMember,
    Entry::Fixtures,
    Entry::Raft,
    Entry::Log,
    Entry::Base,
    Entry::Ballast,
    Entry::Identity,
    Entry::Lock,
];

/// The entries of `PREPARED` that a data directory lacked before the start, in `member/` and beside it.
pub(super) struct NewEntries(Vec<(Entry, PathBuf)>);

impl NewEntries {
    pub(super) fn missing_in(fs: &dyn FileSystem, data_dir: &Path) -> NewEntries {
        let mut missing = Vec::new();
        for folder in [&Entry::EtcdMember.path(data_dir), data_dir] {
            let names = match fs.list(folder) {
                Ok(names) => names,
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                // Nothing is known to be missing there.
                Err(_) => continue,
            };
            let absent = PREPARED.into_iter().filter(|entry| !names.iter().any(|name| name == entry.name()));
            missing.extend(absent.map(|entry| (entry, entry.path(folder))));
        }
        NewEntries(missing)
    }

    /// A folder that is not wholly ours goes only if it is empty.
    pub(super) fn remove(self, fs: &dyn FileSystem) {
        let is_removed = |(entry, path): &&(Entry, PathBuf)| match entry {
            Entry::Raft | Entry::Log | Entry::Fixtures => fs.remove_tree(path).is_ok(),
            _ => fs.remove(path).or_else(|_| fs.remove_dir(path)).is_ok(),
        };

        let entries = self.0.iter().filter(is_removed).count();
        if entries > 0 {
            info!(entries, "removed the files that this start had made");
        }
    }
}
