//! Both layouts are found, and no part of either passes for an empty directory.

use super::*;
use crate::SystemEntropy;
use crate::data_dir::{Directory, Layout, Replacement, inspect_for, locate};

const LAYOUTS: [Layout; 2] = [Layout::Flat, Layout::Nested];

fn open(disk: &SimFs, layout: Layout) -> Result<Directory, crate::Error> {
    Ok(Directory::open_any(&shared(disk), &layout.place(disk, dir()), &SystemEntropy)?)
}

fn ours() -> Files {
    files("ours", &["base.redb", "identity", "member", SEGMENT])
}

#[test]
fn no_part_of_a_directory_begins_an_empty_store() {
    for whole in
        [ours(), nested("member", &ours()), within("member", &files("ours", &["adopted", "own-member", "terms"]))]
    {
        for chosen in 1..1_u32 << whole.len() {
            let part = whole.clone().into_iter().enumerate().filter(|(nth, _)| chosen >> nth & 1 == 1);
            let part: Files = part.map(|(_, file)| file).collect();

            for layout in LAYOUTS {
                let disk = disk_with(&part);
                assert!(!inspect_for(&disk, dir(), layout).is_new(), "{:?}", part.keys());
                match open(&disk, layout) {
                    Ok(directory) => assert!(!directory.fresh, "{:?}", part.keys()),
                    Err(_) => assert_eq!(files_on(&disk), part),
                }
            }
        }
    }
}

#[test]
fn a_first_start_survives_a_power_cut_at_every_step() {
    for (layout, store, guard) in [(Layout::Flat, "/data", "member"), (Layout::Nested, "/data/member", "snap")] {
        let start = |disk: &SimFs| open(disk, layout)?.complete();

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
fn only_in_etcds_place_a_directory_without_member_is_empty() {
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
