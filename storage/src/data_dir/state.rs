//! What a data directory holds, as the facts from which a start or a command decides.

use std::path::Path;

use super::entries::{Effect, Entry};
use super::files::{exists, is_plain_file};
use super::identity::{COMPLETE, CREATING, read_identity};
use super::listing::{ETCD_FILE, is_placeholder, names, obstacle};
use super::migration;
use crate::api::error::Error;
use crate::fs::FileSystem;

/// The result of [`inspect`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirState {
    /// Our own data.
    pub contents: Contents,
    /// etcd's folder, which may lie beside our data.
    pub etcd: EtcdFolder,
    /// A migration has stopped after its exchange. [`Migration::finish_interrupted`](super::Migration) completes it.
    pub has_pending_migration: bool,
    /// It has the file [`Entry::LostLog`].
    pub has_lost_log: bool,
}

/// What the identity file says about a directory, or what its absence means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The directory is missing, or holds nothing that a first start would hide or overwrite.
    Empty,
    /// A first start did not end. It has stored no data.
    Creating,
    /// An import or a restore did not end.
    Filling,
    /// The complete directory of a single node.
    Single,
    /// The complete directory of a member.
    Member,
    /// No identity, but files beside which no keyspace is created: etcd's, another store's, or our own.
    Foreign {
        /// `raft/` has files, so a member may have lost its identity.
        has_raft_log: bool,
    },
    /// The identity is damaged. The error is `Corrupt`.
    Corrupt(Error),
    /// The path is no directory or cannot be read, or a newer release wrote the identity.
    Unreadable(Error),
}

/// What stands under the name `member`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdFolder {
    /// Nothing, or our guard file.
    Missing,
    /// A folder with neither a database file nor a WAL.
    Bare,
    /// A folder with `wal`, which may be empty, and without a database file.
    WalOnly,
    /// A folder with a database file.
    Database,
}

/// Reads the state of a directory. Takes no lock, and changes nothing.
pub fn inspect(fs: &dyn FileSystem, dir: &Path) -> DirState {
    let contents = Contents::read(fs, dir).unwrap_or_else(|error| match error {
        Error::Corrupt { .. } => Contents::Corrupt(error),
        _ => Contents::Unreadable(error),
    });
    DirState {
        contents,
        etcd: EtcdFolder::read(fs, dir),
        has_pending_migration: migration::is_pending(fs, dir),
        has_lost_log: exists(fs, &Entry::LostLog.path(dir)),
    }
}

/// True if the directory has an identity file, even one that cannot be read, or if a migration has made its exchange.
pub fn is_ours(fs: &dyn FileSystem, dir: &Path) -> bool {
    exists(fs, &Entry::Identity.path(dir))
        || is_plain_file(fs, &Entry::EtcdMember.path(dir)) && exists(fs, &Entry::Adopting.path(dir))
}

/// The random id by which members know a directory; `None` if it has no identity. Errors: `Io`, `Corrupt`.
pub fn directory_id(fs: &dyn FileSystem, dir: &Path) -> Result<Option<u64>, Error> {
    Ok(read_identity(fs, dir, &names(fs, dir)?)?.map(|(identity, _)| identity.log.0))
}

/// True if the directory has an entry that rules out a restore. Only for a directory without an identity: a restore
/// erases what an unfinished one has left.
pub fn blocks_restore(fs: &dyn FileSystem, dir: &Path) -> bool {
    let blocks = |name: &String| match Entry::named(name) {
        Some(entry) => entry.row().restore == Effect::Blocks,
        None => !is_placeholder(name),
    };
    fs.list(dir).is_ok_and(|names| names.iter().any(blocks))
}

impl DirState {
    /// True if a start would create a keyspace.
    pub fn is_new(&self) -> bool {
        self.contents.is_new()
    }

    /// True for the complete directory of a single node or a member.
    pub fn is_store(&self) -> bool {
        matches!(self.contents, Contents::Single | Contents::Member)
    }

    /// True if an identity file was read, even a damaged one.
    pub fn has_identity(&self) -> bool {
        !matches!(self.contents, Contents::Empty | Contents::Foreign { .. } | Contents::Unreadable(_))
    }

    /// The state, or the error of a corrupt or unreadable directory.
    pub fn readable(self) -> Result<DirState, Error> {
        match self.contents {
            Contents::Corrupt(error) | Contents::Unreadable(error) => Err(error),
            _ => Ok(self),
        }
    }
}

impl Contents {
    /// Gives an error in place of `Corrupt` and `Unreadable`.
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Contents, Error> {
        let names = names(fs, dir)?;
        Ok(match read_identity(fs, dir, &names)? {
            Some((identity, _)) if identity.replicated => Contents::Member,
            Some((_, COMPLETE)) => Contents::Single,
            Some((_, CREATING)) => Contents::Creating,
            Some(_) => Contents::Filling,
            None if obstacle(fs, dir, &names).is_none() => Contents::Empty,
            None => {
                let has_raft_log = fs.list(&Entry::Raft.path(dir)).is_ok_and(|files| !files.is_empty());
                Contents::Foreign { has_raft_log }
            }
        })
    }

    pub(crate) fn is_new(&self) -> bool {
        matches!(self, Contents::Empty | Contents::Creating)
    }
}

impl EtcdFolder {
    fn read(fs: &dyn FileSystem, dir: &Path) -> EtcdFolder {
        let folder = Entry::EtcdMember.path(dir);
        if !matches!(fs.metadata(&folder), Ok(Some(found)) if found.is_dir) {
            EtcdFolder::Missing
        } else if exists(fs, &dir.join(ETCD_FILE)) {
            EtcdFolder::Database
        } else if exists(fs, &folder.join("wal")) {
            EtcdFolder::WalOnly
        } else {
            EtcdFolder::Bare
        }
    }
}
