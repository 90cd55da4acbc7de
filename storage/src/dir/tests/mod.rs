//! The data directory on a simulated disk that loses power at every step.
#![allow(clippy::unwrap_used, reason = "tests")]

mod hand_back;
mod layout;
mod migration;
mod nesting;
mod replacement;
mod set_aside;
mod state;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::identity::{COMPLETE, Identity, encode};
use super::{Contents, DirState, inspect, write_atomic};
use crate::fs::sim::{CrashStyle, Fault, FaultKind};
use crate::fs::{FileSystem, SimFs};
use crate::model::types::{MemberId, WalId};

const DIR: &str = "/data";
const SEGMENT: &str = "raft/00000000000000000001.seg";

/// Contents by path within `DIR`.
type Files = BTreeMap<String, Vec<u8>>;

fn dir() -> &'static Path {
    Path::new(DIR)
}

fn shared(disk: &SimFs) -> Arc<dyn FileSystem> {
    Arc::new(disk.clone())
}

fn identity(replicated: bool, state: u32) -> Vec<u8> {
    encode(
        &Identity { cluster: 1, member: MemberId(2), wal: WalId(3), replicated, naming: crate::wal::Naming::Current },
        state,
    )
}

/// A guard is empty, an identity is a member's, and any other file holds `owner` and its path.
fn files(owner: &str, paths: &[&str]) -> Files {
    let content = |path: &str| match path {
        "member" | "snap" => Vec::new(),
        "identity" => identity(true, COMPLETE),
        _ => format!("{owner}: {path}").into_bytes(),
    };
    paths.iter().map(|path| ((*path).to_owned(), content(path))).collect()
}

fn within(folder: &str, files: &Files) -> Files {
    files.iter().map(|(path, content)| (format!("{folder}/{path}"), content.clone())).collect()
}

/// Our folder `member` under this name.
fn nested(folder: &str, ours: &Files) -> Files {
    within(folder, &all([ours, &files("", &["snap"])]))
}

fn all<const N: usize>(parts: [&Files; N]) -> Files {
    parts.into_iter().flat_map(Files::clone).collect()
}

fn write(disk: &SimFs, files: &Files) -> std::io::Result<()> {
    for (path, content) in files {
        let path = dir().join(path);
        disk.create_dir(path.parent().unwrap())?;
        write_atomic(disk, &path, content)?;
    }
    Ok(())
}

fn disk_with(files: &Files) -> SimFs {
    let disk = SimFs::new();
    write(&disk, files).unwrap();
    disk
}

fn files_on(disk: &SimFs) -> Files {
    let file = |path: &Path| (path.strip_prefix(DIR).unwrap().display().to_string(), disk.contents(path).unwrap());
    disk.files().iter().map(|path| file(path)).collect()
}

fn holds(disk: &SimFs, files: &Files) -> bool {
    files.iter().all(|(path, content)| disk.contents(dir().join(path)).as_ref() == Some(content))
}

fn state(disk: &SimFs) -> DirState {
    inspect(disk, dir())
}

/// Kills `run` before each of its operations, and after the last. Returns the disk as each kill leaves it, and as
/// power cuts at that moment may leave it.
fn interruptions(start: &SimFs, run: impl Fn(&SimFs) -> bool) -> Vec<SimFs> {
    let mut disks = Vec::new();
    for step in 1.. {
        let disk = start.restart();
        disk.inject(Fault::new(FaultKind::Freeze, step));
        let has_succeeded = run(&disk);

        disks.push(disk.restart());
        disks.push(disk.crash(CrashStyle::KeepNone, 0));
        disks.extend(crate::tests::seeds(6).map(|seed| disk.crash(CrashStyle::Sectors, seed * 1000 + step)));
        if !disk.is_frozen() {
            assert!(has_succeeded);
            break;
        }
    }
    disks
}

#[test]
fn an_atomic_write_leaves_the_old_content_or_the_new_one() {
    let path = dir().join("forced");
    let run = |disk: &SimFs| write_atomic(disk, &path, b"new").is_ok();

    for disk in interruptions(&disk_with(&files("old", &["forced"])), run) {
        assert!(matches!(disk.contents(&path).as_deref(), Some(b"old: forced" | b"new")));
        assert!(run(&disk));
        assert_eq!(files_on(&disk.crash(CrashStyle::KeepNone, 0)), [("forced".to_owned(), b"new".to_vec())].into());
    }
}
