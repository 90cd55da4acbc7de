//! What a data directory contains, as the facts from which a start or a command decides.

use std::path::Path;

use super::entries::{Effect, Entry};
use super::files::{exists, is_folder, is_plain_file};
use super::identity::{COMPLETE, CREATING, read_identity};
use super::layout::{Layout, has_snap_guard, locate, locate_whole};
use super::listing::{ETCD_FILE, is_placeholder, names, obstacle_to_start, remains_of_store};
use super::start_ban::StartBan;
use crate::fs::FileSystem;
use crate::model::error::Error;
use crate::wal::Naming;

/// The result of [`inspect`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirState {
    /// Our own data.
    pub contents: Contents,
    /// etcd's folder, which may lie beside our data.
    pub etcd: EtcdFolder,
    /// Where our data lies; `Flat` if there is none.
    pub layout: Layout,
    /// It has a [`StartBan`].
    pub has_lost_log: bool,
    /// It has entries that outlast a store; see [`remains_of_store`].
    pub has_remains: bool,
}

/// What the identity file says about a directory, or what its absence means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The directory is missing, or contains nothing that a first start would hide or overwrite.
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
    /// The identity is corrupt. The error is `Corrupt`.
    Corrupt(Error),
    /// The path is no directory or cannot be read, or a newer release wrote the identity.
    Unreadable(Error),
}

/// What stands under the name `member`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdFolder {
    /// Nothing, our guard file, or our folder.
    Missing,
    /// A folder with neither a database file nor a WAL.
    Bare,
    /// A folder with a WAL, and without a database file.
    WalOnly,
    /// A folder with a database file.
    Database,
}

/// Reads the state of a directory. Takes no lock, and changes nothing.
pub fn inspect(fs: &dyn FileSystem, dir: &Path) -> DirState {
    inspect_for(fs, dir, Layout::Flat)
}

/// The same for a start that would give a new store this layout.
pub fn inspect_for(fs: &dyn FileSystem, dir: &Path, layout: Layout) -> DirState {
    let store = layout.place(fs, dir);
    let contents = Contents::read(fs, &store).unwrap_or_else(|error| match error {
        Error::Corrupt { .. } => Contents::Corrupt(error),
        _ => Contents::Unreadable(error),
    });
    DirState {
        contents,
        etcd: EtcdFolder::read(fs, dir),
        layout: Layout::of(fs, dir),
        has_lost_log: StartBan::read(fs, &store).is_some(),
        has_remains: remains_of_store(fs, dir).is_some(),
    }
}

/// True if the directory has an identity file, even one that cannot be read, our folder `member`, or an unfinished
/// move.
pub fn is_ours(fs: &dyn FileSystem, dir: &Path) -> bool {
    exists(fs, &Entry::Identity.path(dir))
        || locate(fs, dir) != dir
        || exists(fs, &Entry::Outgoing.path(dir))
        || is_plain_file(fs, &Entry::EtcdMember.path(dir)) && exists(fs, &Entry::Adopting.path(dir))
}

/// The random id by which members know a directory; `None` if it has no identity. Errors: `Io`, `Corrupt`.
pub fn directory_id(fs: &dyn FileSystem, dir: &Path) -> Result<Option<u64>, Error> {
    let dir = &locate(fs, dir);
    Ok(read_identity(fs, dir, &names(fs, dir)?)?.map(|(identity, _)| identity.wal.0))
}

/// The names that the identity announces; `None` unless the directory is complete and its identity can be read.
pub(crate) fn complete_naming(fs: &dyn FileSystem, dir: &Path) -> Option<Naming> {
    let dir = &locate(fs, dir);
    match names(fs, dir).and_then(|names| read_identity(fs, dir, &names)) {
        Ok(Some((identity, COMPLETE))) => Some(identity.naming),
        _ => None,
    }
}

/// True if the directory has an entry that rules out a restore. Only for a directory without an identity: a restore
/// erases what an unfinished one has left.
pub fn blocks_restore(fs: &dyn FileSystem, dir: &Path) -> bool {
    let blocks = |name: &String| match Entry::named(name) {
        Some(entry) => entry.row().restore == Effect::Blocks,
        None => !is_placeholder(name),
    };
    fs.list(&locate(fs, dir)).is_ok_and(|names| names.iter().any(blocks))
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

    /// True if an identity file was read, even a corrupt one.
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
        let dir = &locate_whole(fs, dir)?;
        let names = names(fs, dir)?;
        Ok(match read_identity(fs, dir, &names)? {
            Some((identity, _)) if identity.replicated => Contents::Member,
            Some((_, COMPLETE)) => Contents::Single,
            Some((_, CREATING)) => Contents::Creating,
            Some(_) => Contents::Filling,
            None if obstacle_to_start(fs, dir, &names).is_none() => Contents::Empty,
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
        let has_files = |names: Vec<String>| !names.iter().all(|name| is_placeholder(name));
        if exists(fs, &dir.join(ETCD_FILE)) {
            EtcdFolder::Database
        } else if !is_folder(fs, &folder) || has_snap_guard(fs, &folder) || locate(fs, dir) == folder {
            EtcdFolder::Missing
        } else if fs.list(&Entry::WalFolder.path(&folder)).is_ok_and(has_files) {
            EtcdFolder::WalOnly
        } else {
            EtcdFolder::Bare
        }
    }
}
