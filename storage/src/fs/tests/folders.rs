//! What a power cut leaves of the moves of directories on the simulated disk.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode, SimFs};

/// Has the durable files `/top/a/file` and `/top/guard`.
fn disk() -> SimFs {
    let disk = SimFs::new();
    disk.create_dir(Path::new("/top/a")).unwrap();
    for file in ["/top/a/file", "/top/guard"].map(Path::new) {
        disk.open(file, OpenMode::CreateNew).unwrap();
        disk.sync_dir(file.parent().unwrap()).unwrap();
    }
    disk
}

fn paths<const N: usize>(names: [&str; N]) -> Vec<PathBuf> {
    names.map(PathBuf::from).into()
}

#[test]
fn an_exchange_survives_whole_or_not_at_all_until_its_parent_is_synced() {
    let disk = disk();
    disk.exchange(Path::new("/top/a"), Path::new("/top/guard")).unwrap();
    disk.open(Path::new("/top/guard/later"), OpenMode::CreateNew).unwrap();

    let outcomes: BTreeSet<_> = (0..64).map(|seed| disk.crash(CrashStyle::Sectors, seed).files()).collect();
    let before = paths(["/top/a/file", "/top/guard"]);
    let after = paths(["/top/a", "/top/guard/file"]);
    let with_later = paths(["/top/a", "/top/guard/file", "/top/guard/later"]);
    assert_eq!(outcomes, [before.clone(), after.clone(), with_later].into());
    assert_eq!(disk.restart().crash(CrashStyle::KeepNone, 0).files(), before);

    disk.sync_dir(Path::new("/top")).unwrap();
    assert_eq!(disk.crash(CrashStyle::KeepNone, 0).files(), after);
}

#[test]
fn a_tape_repeats_the_moves_of_directories() {
    let disk = disk();
    disk.record();
    disk.rename(Path::new("/top/a"), Path::new("/top/b")).unwrap();
    disk.exchange(Path::new("/top/b"), Path::new("/top/guard")).unwrap();
    disk.remove_tree(Path::new("/top/guard")).unwrap();
    disk.sync_dir(Path::new("/top")).unwrap();

    let tape = disk.take_tape().unwrap();
    let mut player = tape.play();
    player.advance_to(2);
    assert_eq!(player.crash(CrashStyle::KeepAll, 0).files(), paths(["/top/b", "/top/guard/file"]));
    player.advance_to(tape.steps().len());
    assert_eq!(player.crash(CrashStyle::KeepNone, 0).list(Path::new("/top")).unwrap(), ["b"]);
}
