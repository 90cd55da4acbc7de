//! A file system for a temporary store, whose files have names only in the memory of this process.
//!
//! A trial restore and a look at the past put decrypted data into a whole data directory. On this file system, no other
//! process finds those files, and not even a kill leaves them behind.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storage::Environment;
use storage::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, RealFs, Volume};

/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;

/// A place for one temporary store.
#[derive(Debug)]
pub struct TemporaryStore {
    /// Its data directory, which exists only in `environment`.
    pub dir: PathBuf,
    /// The system, with the file system that has `dir`.
    pub environment: Environment,
}

#[derive(Debug)]
struct NamelessFs {
    /// The real directory whose volume has the files.
    scratch: PathBuf,
    nodes: Mutex<BTreeMap<PathBuf, Node>>,
}

#[derive(Clone, Debug)]
enum Node {
    Directory,
    File(Arc<NamelessFile>),
}

#[derive(Debug)]
struct NamelessFile(std::fs::File);

/// No other process can reach the files, so a lock has nobody to keep out.
#[derive(Debug)]
struct NoLock;

impl TemporaryStore {
    /// The files will take space on the volume of `scratch`, until the last of their users is dropped.
    pub fn on(scratch: &Path) -> TemporaryStore {
        let nodes = scratch.ancestors().map(|dir| (dir.to_owned(), Node::Directory)).collect();
        let fs = Arc::new(NamelessFs { scratch: scratch.to_owned(), nodes: Mutex::new(nodes) });
        TemporaryStore {
            dir: scratch.join("temporary-store"),
            environment: Environment { fs, ..Environment::system() },
        }
    }
}

impl NamelessFs {
    fn nodes(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Node>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FileSystem for NamelessFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut nodes = self.nodes();
        for dir in path.ancestors() {
            nodes.entry(dir.to_owned()).or_insert(Node::Directory);
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let nodes = self.nodes();
        if let Node::File(_) = nodes.get(path).ok_or(ErrorKind::NotFound)? {
            return Err(ErrorKind::NotADirectory.into());
        }
        let inner = nodes.keys().filter(|inner| inner.parent() == Some(path));
        Ok(inner.filter_map(|inner| Some(inner.file_name()?.to_string_lossy().into_owned())).collect())
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        Ok(match self.nodes().get(path) {
            Some(Node::Directory) => Some(Metadata { is_dir: true, len: 0, mode: 0o700 }),
            Some(Node::File(file)) => Some(Metadata { is_dir: false, len: file.len()?, mode: 0o600 }),
            None => None,
        })
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut nodes = self.nodes();
        match (nodes.get(path), mode) {
            (None, OpenMode::CreateNew) => {
                let file = Arc::new(NamelessFile(tempfile::tempfile_in(&self.scratch)?));
                nodes.insert(path.to_owned(), Node::File(Arc::clone(&file)));
                Ok(file)
            }
            (None, _) => Err(ErrorKind::NotFound.into()),
            (Some(_), OpenMode::CreateNew) => Err(ErrorKind::AlreadyExists.into()),
            (Some(Node::Directory), _) => Err(ErrorKind::IsADirectory.into()),
            (Some(Node::File(file)), _) => Ok(Arc::<NamelessFile>::clone(file)),
        }
    }

    /// Only a migration or an upgrade renames a directory, and a temporary store has neither.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut nodes = self.nodes();
        let file @ Node::File(_) = nodes.get(from).ok_or(ErrorKind::NotFound)?.clone() else {
            return Err(ErrorKind::Unsupported.into());
        };
        nodes.remove(from);
        nodes.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.nodes().remove(path).map(drop).ok_or(ErrorKind::NotFound.into())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        if !note.is_empty() {
            let file = self.open(path, OpenMode::ReadWrite).or_else(|_| self.open(path, OpenMode::CreateNew))?;
            file.set_len(0)?;
            file.write_at(0, note.as_bytes())?;
        }
        Ok(Box::new(NoLock))
    }

    fn volume(&self, _: &Path) -> io::Result<Volume> {
        RealFs.volume(&self.scratch)
    }
}

impl HeldLock for NoLock {}

impl File for NamelessFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    /// It reserves no blocks. If the volume fills up, a write fails, and the store is given up.
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.set_len(self.len()?.max(offset.saturating_add(len)))
    }

    /// The file does not outlive a crash anyway.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.blocks().saturating_mul(STAT_BLOCK_BYTES))
    }
}
