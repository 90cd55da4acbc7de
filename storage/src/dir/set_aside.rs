//! The *set-aside* folders of a data directory: old stores that a migration, a hand-back, a remedy or an operator has
//! left there. They have the values that their store had, and no compaction or erasure reaches them.

use std::io;
use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{exists, is_folder, parent, unless_missing};
use super::layout::has_snap_guard;
use super::listing::{is_empty_dir, numbered_entry};
use crate::fs::FileSystem;

/// By these, a folder of any name shows that it has the data of a store, of ours or of etcd.
const STORE_FILES: [&str; 4] = ["base.redb", "snap/db", "member/base.redb", "member/snap/db"];

/// How many levels of an unknown folder are searched.
const DEPTH_MAX: usize = 5;

/// The folders beside the files in `store`, which is what [`locate`](super::locate) returns. Changes nothing.
pub fn set_aside_folders(fs: &dyn FileSystem, store: &Path) -> io::Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    add_folders(fs, store, store, &mut folders)?;
    if store.ends_with(Entry::EtcdMember) && has_snap_guard(fs, store) {
        add_folders(fs, parent(store), store, &mut folders)?;
    }

    folders.retain(|folder| is_folder(fs, folder) && !is_empty_dir(fs, folder));
    Ok(folders)
}

fn add_folders(fs: &dyn FileSystem, dir: &Path, store: &Path, folders: &mut Vec<PathBuf>) -> io::Result<()> {
    for name in unless_missing(fs.list(dir))? {
        let path = dir.join(&name);
        match numbered_entry(&name) {
            Some(Entry::EtcdMember) if name == Entry::EtcdMember.name() && dir != store => {}
            Some(Entry::Replaced | Entry::Diverged) if is_folder(fs, &path) => {
                folders.extend(fs.list(&path)?.iter().map(|inner| path.join(inner)));
            }
            Some(Entry::EtcdKept | Entry::HandedBack | Entry::Adopting | Entry::HandingBack | Entry::Outgoing) => {
                folders.push(path);
            }
            None if name != "lost+found" && may_have_store(fs, &path, DEPTH_MAX) => folders.push(path),
            _ if STORE_FILES.iter().any(|file| exists(fs, &path.join(file))) => folders.push(path),
            _ => {}
        }
    }
    Ok(())
}

/// True if a folder has a database file or a snapshot, or if this user may not look.
fn may_have_store(fs: &dyn FileSystem, folder: &Path, depth: usize) -> bool {
    let is_store = |name: &String| {
        let is_data = name == "db" || name.ends_with(".db") || name.ends_with(".redb");
        is_data || (depth > 1 && may_have_store(fs, &folder.join(name), depth - 1))
    };
    match fs.list(folder) {
        Ok(names) => names.iter().any(is_store),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    }
}
