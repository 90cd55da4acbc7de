//! What the names in a directory tell: whether it contains data, and whether a first start would harm its files.

use std::path::{Path, PathBuf};

use super::entries::{Entry, Fate, SORT_FILE_PREFIX};
use super::files::{exists, is_plain_file, parent};
use super::hand_back::HandBack;
use super::identity::{IDENTITY_LEN, MAGIC};
use super::layout::{has_snap_guard, locate};
use super::member_folder::is_etcds;
use crate::fs::{FileSystem, OpenMode};
use crate::model::error::Error;
use crate::shell::quoted_path;
use crate::wal::LocalWal;

/// The database file in the data directory of an etcd.
pub(super) const ETCD_FILE: &str = "member/snap/db";
/// In the lock file of every release.
const IN_EVERY_NOTE: &str = " by process ";
pub(crate) const LOST_AND_FOUND: &str = "lost+found";
const NOTE_BYTES_MAX: usize = 8192;

/// What only a directory with a store gets, and keeps after that store is gone.
const REMAINS: [Entry; 9] = [
    Entry::EtcdKept,
    Entry::HandedBack,
    Entry::Replaced,
    Entry::Diverged,
    Entry::Adopting,
    Entry::HandingBack,
    Entry::MemberDraft,
    Entry::BackupLine,
    Entry::BackupLineDraft,
];

/// Names that give a store away.
const OTHER_STORES: [(&str, &str); 9] = [
    ("member/snap", "an etcd"),
    ("member/wal", "an etcd"),
    ("snap/db", "an etcd"),
    ("wal", "an etcd"),
    ("state.db", "kine"),
    ("version-2", "ZooKeeper"),
    ("CURRENT", "LevelDB or RocksDB"),
    ("PG_VERSION", "PostgreSQL"),
    ("ibdata1", "MySQL"),
];

/// Why no empty store may begin in a directory without an identity.
pub(super) fn obstacle_to_start(fs: &dyn FileSystem, path: &Path, names: &[String]) -> Option<String> {
    obstacle(fs, path, names).or_else(|| trace_of_data(fs, path))
}

/// A sign that the directory has had data which is now elsewhere.
pub(super) fn trace_of_data(fs: &dyn FileSystem, path: &Path) -> Option<String> {
    if let Some(former) = former_member_folder(fs, path) {
        let store = if has_snap_guard(fs, &former) { "an earlier server" } else { "an etcd from before an adoption" };
        return Some(format!(
            "it holds {}, the data of {store}; rename that folder to member, or choose another directory",
            former.display()
        ));
    }

    part_of_store(fs, path)
}

/// Why a folder without an identity is a part of a data directory, and not the beginning of one.
pub(super) fn part_of_store(fs: &dyn FileSystem, folder: &Path) -> Option<String> {
    // A replacement leaves these entries to the next member. `remains_of_store` covers that case.
    let is_replaced = [Entry::Replaced, Entry::Diverged].iter().any(|kept| exists(fs, &kept.path(folder)));
    let entry = traces(fs, folder).find(|entry| !is_replaced || entry.row().replacement == Fate::Moves)?;

    let litter = if folder.ends_with(Entry::EtcdMember) { folder.to_owned() } else { entry.path(folder) };
    Some(format!(
        "it holds {entry} but no data, so it is only a part of a data directory; copy all of that directory, \
         or restore a snapshot; to begin an empty store, remove {}",
        litter.display()
    ))
}

/// The entries without data in a folder that show it to be ours. A first start writes its identity before any of them.
pub(super) fn traces(fs: &dyn FileSystem, folder: &Path) -> impl Iterator<Item = Entry> {
    let is_nested = folder.ends_with(Entry::EtcdMember);
    Entry::all_with(|_| true).filter(move |entry| {
        let path = entry.path(folder);
        match entry {
            Entry::SnapGuard => is_nested && is_plain_file(fs, &path),
            Entry::WalFolder => is_nested && is_empty_dir(fs, &path) && !is_etcds(fs, folder),
            Entry::Lock => beginning(fs, &path).is_ok_and(|bytes| is_lock_note(&bytes)),
            Entry::EtcdMember
            | Entry::Ballast
            | Entry::DbDraft
            | Entry::EtcdWalDir
            | Entry::Displaced
            | Entry::Adopted
            | Entry::Forced
            | Entry::RemovedMembers
            | Entry::OwnMember
            | Entry::LostLog
            | Entry::FormerLostLog
            | Entry::WalEnd
            | Entry::RaftEnd
            | Entry::Terms
            | Entry::PeersChecked
            | Entry::Overruled => is_plain_file(fs, &path),
            _ => false,
        }
    })
}

/// Why no empty store may begin in a data directory that has none, although it may join a cluster or get a restore.
///
/// These entries outlast `rm -rf member` and a replacement, so they look the same then as in half a copy.
pub fn remains_of_store(fs: &dyn FileSystem, dir: &Path) -> Option<String> {
    let is_left_over = |name: &String| numbered_entry(name).is_some_and(|entry| REMAINS.contains(&entry));
    let other_folder = if dir.ends_with(Entry::EtcdMember) { parent(dir).into() } else { Entry::EtcdMember.path(dir) };
    let find = |folder: &Path| Some(folder.join(fs.list(folder).ok()?.into_iter().find(is_left_over)?));

    let path = find(dir).or_else(|| find(&other_folder))?;
    Some(format!(
        "it holds no data, but {} is left of an earlier store; put all of that data directory back, restore a \
         snapshot, or join a running cluster; to begin an empty store, stop this server and move that entry out of \
         the directory",
        path.display()
    ))
}

/// The entry with this name. A folder that is set aside gets a number if its name is taken.
pub(super) fn numbered_entry(name: &str) -> Option<Entry> {
    let numbered = name.rsplit_once('.').filter(|(_, number)| number.parse::<u32>().is_ok());
    Entry::named(numbered.map_or(name, |(stem, _)| stem))
}

/// A folder that was `member` until a migration, a hand-back or an operator renamed it.
pub fn former_member_folder(fs: &dyn FileSystem, dir: &Path) -> Option<PathBuf> {
    let is_former = |folder: &PathBuf| {
        !folder.ends_with(Entry::EtcdMember)
            && exists(fs, &Entry::SnapGuard.path(folder))
            && (folder.ends_with(Entry::EtcdKept) || exists(fs, &Entry::Identity.path(folder)))
    };
    fs.list(dir).ok()?.iter().map(|name| dir.join(name)).find(is_former)
}

/// Why no keyspace may be created in a directory without an identity. It would hide other data, or overwrite it.
pub(super) fn obstacle(fs: &dyn FileSystem, path: &Path, names: &[String]) -> Option<String> {
    let exists = |file: &Path| fs.metadata(file).is_ok_and(|found| found.is_some());
    let has_content = |name: &str| exists(&path.join(name)) && !is_empty_dir(fs, &path.join(name));
    let mut folders = std::iter::once(path.to_owned()).chain(names.iter().map(|name| path.join(name)));
    if let Some(etcd_dir) = folders.find(|folder| exists(&folder.join(ETCD_FILE))) {
        return Some(advice_on_etcd(fs, path, &etcd_dir));
    }
    if let Some((name, store)) = OTHER_STORES.iter().find(|(name, _)| has_content(name)) {
        return Some(format!("it holds {name}, the data of {store}; choose another directory"));
    }
    let is_store = |store: PathBuf| exists(&Entry::Identity.path(&store)) && exists(&Entry::Db.path(&store));
    // The hand-back of 0.3.0 has left a store without the guard.
    let mut inner =
        names.iter().filter(|name| numbered_entry(name) != Some(Entry::HandedBack)).map(|name| path.join(name));
    if let Some(inner) = inner.find(|folder| is_store(locate(fs, folder)) && !has_snap_guard(fs, folder)) {
        return Some(format!("it holds the data directory {}; start on that, or choose another", inner.display()));
    }
    if let Some(entry) = [Entry::Lock, Entry::IdentityDraft].into_iter().find(|entry| is_foreign(fs, path, *entry)) {
        return Some(format!(
            "it holds a file {entry} that a start would overwrite; move it, or choose another directory"
        ));
    }
    if let Some(file) = stored_data(fs, path, names) {
        let command = format!("sternpost verify --salvage NEW {}", quoted_path(path));
        return Some(format!(
            "it holds {file} but no identity file; put {} back, save the data with `{command}`, or restore a snapshot",
            Entry::Identity.path(path).display()
        ));
    }
    let name = reserved_name(fs, path, names)?;
    Some(format!("it holds {name}, a name that the server reserves; move that file, or choose another directory"))
}

/// What to do about the data directory of an etcd, which is `path` or a folder in it.
fn advice_on_etcd(fs: &dyn FileSystem, path: &Path, etcd_dir: &Path) -> String {
    if etcd_dir == Entry::HandingBack.path(path) {
        return "its hand-back to etcd was interrupted; run `sternpost hand-back` again".to_owned();
    }

    let command = format!("sternpost import etcd {} --data-dir NEW", quoted_path(&etcd_dir.join(ETCD_FILE)));
    let import = format!("it holds the data of an etcd; {command} makes a data directory of it");
    if etcd_dir != path {
        return format!(
            "{import}, and --adopt-etcd-data with --data-dir {} migrates it in place",
            quoted_path(etcd_dir)
        );
    }
    HandBack::ways_on(fs, path).unwrap_or_else(|| format!("{import}, and --adopt-etcd-data migrates it in place"))
}

/// The database file, or else a file of a WAL.
pub(super) fn stored_data(fs: &dyn FileSystem, path: &Path, names: &[String]) -> Option<String> {
    names.iter().find(|name| *name == Entry::Db.name()).cloned().or_else(|| file_in_logs(fs, path, LocalWal::owns_file))
}

/// A file that contains none of our data, but that a start would overwrite, remove or stumble over.
fn reserved_name(fs: &dyn FileSystem, path: &Path, names: &[String]) -> Option<String> {
    let is_reserved = |name: &&String| match Entry::named(name) {
        Some(Entry::Wal | Entry::FormerLog | Entry::Raft) => fs.list(&path.join(name)).is_err(),
        Some(Entry::Ballast | Entry::DbDraft | Entry::Outgoing) => true,
        _ => name.starts_with(SORT_FILE_PREFIX),
    };
    names.iter().find(is_reserved).cloned().or_else(|| file_in_logs(fs, path, LocalWal::refuses_file))
}

/// The first such file in the folder of a WAL, with that folder.
fn file_in_logs(fs: &dyn FileSystem, path: &Path, is_wanted: fn(&str) -> bool) -> Option<String> {
    [Entry::Wal, Entry::FormerLog, Entry::Raft]
        .into_iter()
        .find_map(|wal| Some(format!("{wal}/{}", file_in(fs, &wal.path(path), is_wanted)?)))
}

pub(super) fn file_in(fs: &dyn FileSystem, folder: &Path, is_wanted: fn(&str) -> bool) -> Option<String> {
    fs.list(folder).ok()?.into_iter().find(|name| is_wanted(name))
}

pub(super) fn is_lock_or_guard(fs: &dyn FileSystem, path: &Path, name: &str) -> bool {
    let is_empty_file = || matches!(fs.metadata(&path.join(name)), Ok(Some(found)) if !found.is_dir && found.len == 0);
    let is_empty_folder = || fs.list(&path.join(name)).is_ok_and(|names| names.is_empty());
    match Entry::named(name) {
        Some(Entry::Lock) => true,
        Some(Entry::EtcdMember) => is_empty_file(),
        Some(Entry::SnapGuard | Entry::WalFolder) => is_empty_file() || is_empty_folder(),
        _ => false,
    }
}

pub(super) fn is_empty_dir(fs: &dyn FileSystem, dir: &Path) -> bool {
    fs.list(dir).is_ok_and(|names| names.iter().all(|name| is_placeholder(name)))
}

/// True for an entry that an empty folder may have: a hidden file such as `.keep`, or the `lost+found` of a volume.
pub(super) fn is_placeholder(name: &str) -> bool {
    name == LOST_AND_FOUND || name.starts_with('.')
}

/// True if `entry`, the lock file or the new identity, contains something that no start has written.
fn is_foreign(fs: &dyn FileSystem, dir: &Path, entry: Entry) -> bool {
    let file = entry.path(dir);
    match fs.metadata(&file) {
        Ok(Some(found)) if found.is_dir => return true,
        Ok(Some(found)) if found.len > 0 => {}
        _ => return false,
    }
    let Ok(bytes) = beginning(fs, &file) else { return true };
    // A crash can leave zeros in place of any bytes.
    let could_begin_with = |ours: &[u8]| bytes.iter().zip(ours).all(|(found, ours)| *found == 0 || found == ours);
    if entry == Entry::IdentityDraft {
        return bytes.len() > IDENTITY_LEN || !could_begin_with(MAGIC);
    }
    !is_lock_note(&bytes) && !could_begin_with(format!("{} was ", dir.display()).as_bytes())
}

fn is_lock_note(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes).contains(IN_EVERY_NOTE)
}

/// The first bytes of a file, enough for the note in a lock file.
pub(super) fn beginning(fs: &dyn FileSystem, file: &Path) -> std::io::Result<Vec<u8>> {
    let file = fs.open(file, OpenMode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX).min(NOTE_BYTES_MAX)];
    file.read_at(0, &mut bytes).map(|()| bytes)
}

pub(super) fn names(fs: &dyn FileSystem, path: &Path) -> Result<Vec<String>, Error> {
    match fs.metadata(path) {
        Ok(None) => Ok(Vec::new()),
        Ok(Some(metadata)) if !metadata.is_dir => Err(Error::foreign_directory(path, "it is a file, not a directory")),
        Ok(Some(_)) => Ok(list_names(fs, path)?),
        Err(error) => Err(Error::io(format!("look at {}", path.display()), &error)),
    }
}

pub(super) fn list_names(fs: &dyn FileSystem, path: &Path) -> Result<Vec<String>, Error> {
    let mut names = fs.list(path).map_err(|error| Error::io(format!("read {}", path.display()), &error))?;
    // Neither a half-written identity nor the `lost+found` of an empty volume counts as data.
    names.retain(|name| name != Entry::IdentityDraft.name() && name != LOST_AND_FOUND);
    // The server may already listen on a socket in its data directory.
    names.retain(|name| !fs.is_socket(&path.join(name)));
    Ok(names)
}
