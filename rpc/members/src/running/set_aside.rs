//! Finds and measures *set-aside folders*, which hold the files of an earlier store such as a migrated etcd's. The
//! commands `forget` and `status` report them.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use storage::dir::{Entry, set_aside_folders};
use storage::fs::RealFs;

use super::node::Node;
use crate::marker_file::MarkerFile;

/// A folder with the files of an old store.
#[derive(Clone, Debug)]
pub struct SetAsideFolder {
    pub path: PathBuf,
    /// The size of its files.
    pub bytes: u64,
    /// When its newest file was written.
    pub written: SystemTime,
}

impl Node {
    /// Lists this server's folders with the files of earlier stores. Blocks the thread while it reads the disk.
    pub fn set_aside_folders(&self) -> io::Result<Vec<SetAsideFolder>> {
        match self {
            Node::Single(single) => single.dir.as_deref().map_or(Ok(Vec::new()), list),
            Node::Member(member) => list(&member.dir),
        }
    }
}

/// Lists the set-aside folders of `dir`, and the `--wal-dir` of a migrated etcd, which stays where it was.
pub(super) fn list(dir: &Path) -> io::Result<Vec<SetAsideFolder>> {
    let etcd_wal = MarkerFile(Entry::EtcdWalDir).read(dir).map_err(io::Error::other)?;
    let etcd_wal = etcd_wal.map(|path| PathBuf::from(path.trim_end()));

    let mut folders = Vec::new();
    for path in set_aside_folders(&RealFs, dir)?.into_iter().chain(etcd_wal) {
        let mut folder = SetAsideFolder { path: path.clone(), bytes: 0, written: SystemTime::UNIX_EPOCH };
        match folder.add_files(&path) {
            Ok(()) if folder.bytes == 0 => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound && !path.exists() => {}
            // List an unreadable folder too, because it may still contain values that the operator wants erased.
            Ok(()) | Err(_) => folders.push(folder),
        }
    }
    Ok(folders)
}

impl SetAsideFolder {
    /// Adds up the files below `folder`, without following symbolic links.
    fn add_files(&mut self, folder: &Path) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if !metadata.is_dir() {
                self.bytes += metadata.len();
                self.written = self.written.max(metadata.modified()?);
            } else if entry.file_name() != "lost+found" {
                self.add_files(&entry.path())?;
            }
        }
        Ok(())
    }
}
