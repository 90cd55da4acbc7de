//! The one spelling of a path on the simulated disk.

use std::path::{Component, Path, PathBuf};

/// Resolves `.` and `..`. The working directory is the empty path.
pub(super) fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if plain.has_root() || plain.file_name().is_some() => _ = plain.pop(),
            other => plain.push(other),
        }
    }
    plain
}
