//! The changes that move or remove a directory of the simulated disk, with all that it contains.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::fs::sim::state::Names;

#[derive(Clone, Debug)]
pub(super) enum FolderChange {
    /// Replaces an empty directory at the second path.
    Rename(PathBuf, PathBuf),
    /// Either may be a file.
    Exchange(PathBuf, PathBuf),
    Remove(PathBuf),
}

impl FolderChange {
    pub(super) fn paths(&self) -> [&Path; 2] {
        match self {
            FolderChange::Rename(one, other) | FolderChange::Exchange(one, other) => [one, other],
            FolderChange::Remove(dir) => [dir, dir],
        }
    }

    /// True if `path` is one of the changed paths, or lies within or above one.
    pub(super) fn overlaps(&self, path: &Path) -> bool {
        self.paths().iter().any(|own| own.starts_with(path) || path.starts_with(own))
    }

    pub(super) fn apply(&self, names: &mut Names, dirs: &mut BTreeSet<PathBuf>) {
        let files = std::mem::take(names).into_iter();
        *names = files.filter_map(|(path, node)| Some((self.new_path(path)?, node))).collect();
        *dirs = std::mem::take(dirs).into_iter().filter_map(|dir| self.new_path(dir)).collect();
    }

    /// `None` if the change removes `path`.
    fn new_path(&self, path: PathBuf) -> Option<PathBuf> {
        let moved = |from: &Path, to: &Path| Some(to.iter().chain(path.strip_prefix(from).ok()?).collect());
        match self {
            FolderChange::Rename(from, to) => moved(from, to).or(Some(path)),
            FolderChange::Exchange(one, other) => moved(one, other).or_else(|| moved(other, one)).or(Some(path)),
            FolderChange::Remove(dir) => Some(path).filter(|path| !path.starts_with(dir)),
        }
    }
}
