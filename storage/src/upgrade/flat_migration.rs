//! Finishes a migration from etcd that 0.3.0 has begun.
//!
//! That release exchanged etcd's folder for the guard file in the workshop, and then moved our files up, the identity
//! last.

use std::io;
use std::path::Path;

use crate::dir::{Entry, MemberFolder, contains_etcd, exists, is_plain_file, lock_for_moves, move_entries};
use crate::fs::FileSystem;
use crate::model::error::Error;

/// Moves the rest of the files up, and returns a line for the log; `None` if no such migration was interrupted. It can
/// be cut off and repeated. Errors: `Io`.
pub fn finish_flat_migration(fs: &dyn FileSystem, dir: &Path) -> Result<Option<String>, Error> {
    let workshop = Entry::Adopting.path(dir);
    let is_pending = !exists(fs, &Entry::Identity.path(dir))
        && exists(fs, &Entry::Identity.path(&workshop))
        && (is_plain_file(fs, &Entry::EtcdMember.path(dir)) || contains_etcd(fs, &workshop));
    if !is_pending {
        return Ok(None);
    }

    let _lock = lock_for_moves(fs, dir)?;
    let doing = format!("put {} in the place of etcd's folder {}", workshop.display(), Entry::EtcdMember);
    move_up(fs, dir, &workshop).map_err(|error| Error::io(doing, &error))?;
    Ok(Some("upgraded the files of release 0.3.0: finished its migration from etcd".to_owned()))
}

fn move_up(fs: &dyn FileSystem, dir: &Path, workshop: &Path) -> io::Result<()> {
    if contains_etcd(fs, workshop) {
        MemberFolder { fs, dir }.keep_as(&Entry::EtcdMember.path(workshop), Entry::EtcdKept)?;
    }

    let mut names = fs.list(workshop)?;
    names.sort_by_key(|name| name == Entry::Identity.name());
    move_entries(fs, workshop, dir, names)?;
    fs.remove_dir(workshop)
}
