//! The steps on files and folders that must survive a power cut.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::fs::{FileSystem, HeldLock, OpenMode};
use crate::model::error::Error;

/// Creates or replaces a small file durably, by way of `NAME.new`. A power cut leaves the old content or the new one.
pub fn write_atomic(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> io::Result<()> {
    let draft = path.with_extension("new");
    assert_ne!(draft, path, "a draft has no draft");
    if fs.metadata(&draft)?.is_some() {
        fs.remove(&draft)?;
    }

    let file = fs.open(&draft, OpenMode::CreateNew)?;
    file.write_at(0, content)?;
    file.sync()?;

    fs.rename(&draft, path)?;
    fs.sync_dir(parent(path))
}

/// Moves the named files and folders durably into another folder, and skips missing ones.
///
/// After a power cut, an entry has moved only if those before it have, and only if all earlier changes in the two
/// folders are on the disk.
pub fn move_entries(
    fs: &dyn FileSystem,
    from: &Path,
    to: &Path,
    names: impl IntoIterator<Item = impl AsRef<Path>>,
) -> io::Result<()> {
    let sync = || fs.sync_dir(to).and_then(|()| fs.sync_dir(from));
    sync()?;

    for name in names {
        let source = from.join(&name);
        if !fs.is_symlink(&source) && fs.metadata(&source)?.is_none() {
            continue;
        }
        let target = to.join(&name);
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", target.display()));
        fs.rename(&source, &target).map_err(named)?;
        sync()?;
    }
    Ok(())
}

/// `dir/name`, with a number behind it if that is taken.
pub fn free_name(fs: &dyn FileSystem, dir: &Path, name: &str) -> PathBuf {
    let mut path = dir.join(name);
    let mut number = 1;
    while is_taken(fs, &path) {
        number += 1;
        path = dir.join(format!("{name}.{number}"));
    }
    path
}

/// Locks the data directory itself, which changes no file. Whoever renames `member` holds this lock.
pub(crate) fn lock_for_moves(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Box<dyn HeldLock>>, Error> {
    let doing = format!("lock {}", dir.display());
    fs.lock_dir(dir).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => Error::other_io(doing, "another process is adopting it, or moving its files"),
        _ => Error::io(doing, &error),
    })
}

/// Creates an empty file, unless there is a file. Its name is durable after `sync_dir`.
pub(super) fn create_guard(fs: &dyn FileSystem, path: &Path) -> io::Result<()> {
    match fs.metadata(path)? {
        Some(found) if found.is_dir => Err(ErrorKind::IsADirectory.into()),
        Some(_) => Ok(()),
        None => fs.open(path, OpenMode::CreateNew)?.sync(),
    }
}

/// Follows symbolic links. False after an error too.
pub(crate) fn exists(fs: &dyn FileSystem, path: &Path) -> bool {
    fs.metadata(path).is_ok_and(|found| found.is_some())
}

/// Like `exists`, but also true for a symbolic link without a target.
pub(super) fn is_taken(fs: &dyn FileSystem, path: &Path) -> bool {
    fs.is_symlink(path) || exists(fs, path)
}

/// False for a symbolic link: etcd's folder may be one.
pub(crate) fn is_plain_file(fs: &dyn FileSystem, path: &Path) -> bool {
    !fs.is_symlink(path) && matches!(fs.metadata(path), Ok(Some(found)) if !found.is_dir)
}

/// Follows symbolic links.
pub(super) fn is_folder(fs: &dyn FileSystem, path: &Path) -> bool {
    matches!(fs.metadata(path), Ok(Some(found)) if found.is_dir)
}

pub(crate) fn unless_missing<T: Default>(outcome: io::Result<T>) -> io::Result<T> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(T::default()) } else { Err(error) })
}

pub(super) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}
