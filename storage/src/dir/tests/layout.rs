//! Both layouts are found, and no part of either passes for an empty directory.

use super::*;
use crate::SystemEntropy;
use crate::dir::{Directory, Layout, Replacement, inspect_for, locate};

const LAYOUTS: [Layout; 2] = [Layout::Flat, Layout::Nested];

fn open(disk: &SimFs, layout: Layout) -> Result<Directory, crate::Error> {
    Directory::open_any(&shared(disk), &layout.place(disk, dir()), &SystemEntropy)
}

fn ours() -> Files {
    files("ours", &["base.redb", "identity", "member", SEGMENT])
}

/// Opens the directory as a single node does.
fn open_alone(disk: &SimFs, layout: Layout) -> Result<Directory, crate::Error> {
    Directory::open(&shared(disk), &layout.place(disk, dir()), &SystemEntropy)
}

/// A disk with these entries of a directory that has served. A path that ends with a slash is an empty folder.
fn disk_with_entries(paths: &[String]) -> SimFs {
    let disk = SimFs::new();
    for path in paths {
        let content = match path.rsplit('/').next().unwrap() {
            "" => {
                disk.create_dir(&dir().join(path.trim_end_matches('/'))).unwrap();
                continue;
            }
            "lock" => b"/original was last opened by process 7\n".to_vec(),
            "identity" => identity(false, COMPLETE),
            "member" | "snap" => Vec::new(),
            _ => b"data".to_vec(),
        };
        write(&disk, &[(path.clone(), content)].into()).unwrap();
    }
    disk
}

#[test]
fn no_part_of_a_directory_begins_an_empty_store() {
    let main = ["base.redb", "identity", "lock", "member", "terms", "replaced/1/base.redb", SEGMENT];
    let rare = [
        "adopted",
        "backup-line",
        "ballast",
        "displaced",
        "diverged/1/base.redb",
        "etcd-wal-dir",
        "forced",
        "lost-log",
        "never-vote",
        "segments.end",
        "raft.end",
        "overruled",
        "own-member",
        "removed-members",
    ];
    let kept = ["etcd-member.2/snap/db", "sternpost-data/base.redb", "adopting/", "handing-back/", "member.incoming/"];
    let paths = |folder: &str, names: &[&str]| names.iter().map(|name| format!("{folder}{name}")).collect::<Vec<_>>();
    let of_etcd = paths("", &["etcd-member/snap/db"]);

    // Each subset of the entries that most directories have, and each one or two of all entries.
    let mut parts: Vec<Vec<String>> = Vec::new();
    for (folder, guards) in [("", &[][..]), ("member/", &["snap", "wal/"])] {
        let usual = [paths(folder, &main), paths(folder, guards), of_etcd.clone()].concat();
        for chosen in 1..1_u32 << usual.len() {
            let part = usual.iter().enumerate().filter(|(nth, _)| chosen >> nth & 1 == 1);
            parts.push(part.map(|(_, path)| path.clone()).collect());
        }

        let all = [usual, paths(folder, &rare), paths("", &kept)].concat();
        for (nth, one) in all.iter().enumerate() {
            parts.extend(all.iter().skip(nth).map(|other| vec![one.clone(), other.clone()]));
        }
    }

    for part in parts {
        for layout in LAYOUTS {
            let disk = disk_with_entries(&part);
            let before = files_on(&disk);

            let found = inspect_for(&disk, dir(), layout);
            assert!(!found.is_new() || found.has_remains, "{layout:?} {part:?}");
            match open_alone(&disk, layout) {
                Ok(directory) => assert!(!directory.fresh, "{layout:?} {part:?}"),
                Err(_) => assert_eq!(files_on(&disk), before, "{layout:?} {part:?}"),
            }
        }
    }
}

#[test]
fn the_flat_store_of_a_hand_back_counts_as_remains() {
    let disk = disk_with(&within("sternpost-data", &ours()));
    let found = inspect_for(&disk, dir(), Layout::Nested);

    assert!(found.is_new() && found.has_remains, "{found:?}");
}

#[test]
fn the_step_that_a_refusal_names_lets_an_empty_store_begin() {
    for (part, step, litter) in [
        ("lock", "to begin an empty store, remove /data/lock", "lock"),
        ("member/wal/", "to begin an empty store, remove /data/member", "member"),
        ("etcd-member/snap/db", "/data/etcd-member is left of an earlier store", "etcd-member"),
    ] {
        let disk = disk_with_entries(&[part.to_owned()]);
        let refusal = open_alone(&disk, Layout::Nested).unwrap_err().to_string();
        assert!(refusal.contains(step), "{refusal}");

        let litter = dir().join(litter);
        disk.remove(&litter).or_else(|_| disk.remove_tree(&litter)).unwrap();
        assert!(open_alone(&disk, Layout::Nested).unwrap().fresh);
    }
}

#[test]
fn a_first_start_survives_a_power_cut_at_every_step() {
    for (layout, store, guard) in [(Layout::Flat, "/data", "member"), (Layout::Nested, "/data/member", "snap")] {
        let start = |disk: &SimFs| open_alone(disk, layout)?.complete();

        for disk in interruptions(&SimFs::new(), |disk| start(disk).is_ok()) {
            let is_guarded = disk.contents(Path::new(store).join(guard)).is_some();
            assert!(is_guarded || inspect_for(&disk, dir(), layout).is_new());

            start(&disk).unwrap();
            assert_eq!(locate(&disk, dir()), Path::new(store));
            assert_eq!(state(&disk).contents, Contents::Single);
        }
    }
}

#[test]
fn only_in_etcds_place_a_directory_without_member_can_join() {
    for former in
        [files("", &["etcd-member/snap/db"]), nested("sternpost-data", &ours()), nested("member.bak", &ours())]
    {
        let disk = disk_with(&former);
        assert!(open(&disk, Layout::Flat).is_err());
        assert!(open(&disk, Layout::Nested).unwrap().fresh);
        assert!(holds(&disk, &former));
    }
}

#[test]
fn a_start_hides_no_other_store() {
    for (found, reason) in [
        (all([&files("", &["base.redb", "identity"]), &nested("member", &ours())]), "two stores"),
        (nested("inner/member", &ours()), "the data directory /data/inner"),
        (nested("member.outgoing", &ours()), "member.outgoing"),
    ] {
        for layout in LAYOUTS {
            let refusal = open(&disk_with(&found), layout).unwrap_err().to_string();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }
}

#[test]
fn the_successor_of_a_replaced_member_stays_in_its_folder() {
    for layout in LAYOUTS {
        let disk = disk_with(&nested("member", &ours()));
        Replacement::of(&disk, &locate(&disk, dir())).set_aside(1).unwrap();

        let successor = open(&disk, layout).unwrap();
        assert!(successor.fresh && successor.path().ends_with("member"));
    }
}
