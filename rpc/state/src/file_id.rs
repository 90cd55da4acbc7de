//! Tells a file or a directory from its copies.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use serde::{Deserialize, Serialize};

/// What a rename, a reboot and a remount keep, and a copy of the file loses. A clone of the whole volume keeps it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileId {
    inode: u64,
    /// Some file systems lack this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    created_ns: Option<u64>,
}

impl FileId {
    pub fn of(path: &Path) -> io::Result<FileId> {
        let metadata = fs::metadata(path)?;
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(FileId { inode: metadata.ino(), created_ns: created.and_then(|time| time.as_nanos().try_into().ok()) })
    }

    pub fn is_of(self, path: &Path) -> bool {
        FileId::of(path).is_ok_and(|found| self.matches(found))
    }

    /// The time decides if there is one. The roots of two volumes have the same inode, and some file systems number
    /// their inodes anew at each mount.
    fn matches(self, other: FileId) -> bool {
        match (self.created_ns, other.created_ns) {
            (Some(own @ 1..), Some(other @ 1..)) => own == other,
            _ => self.inode == other.inode,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inode_counts_only_without_a_time_of_creation() {
        let id = |inode, created_ns| FileId { inode, created_ns };

        assert!(id(2, Some(7)).matches(id(3, Some(7))), "a remount");
        assert!(!id(2, Some(7)).matches(id(2, Some(8))), "another volume");
        for unknown in [None, Some(0)] {
            assert!(id(2, unknown).matches(id(2, Some(8))) && !id(2, unknown).matches(id(3, unknown)));
        }
    }
}
