//! A hand-back lets neither program start on a part of the data.

use super::*;
use crate::dir::{EtcdFolder, HandBack};

fn etcds() -> Files {
    files("etcd", &["member/snap/db", "member/wal/0.wal"])
}

/// As the command.
fn hand_back(disk: &SimFs) -> std::io::Result<()> {
    let hand_back = match HandBack::resume(disk, dir()) {
        Err(_) if state(disk).etcd == EtcdFolder::Database => return Ok(()),
        resumed => resumed.map_err(std::io::Error::other)?,
    };
    for needed in ["identity", "base.redb", SEGMENT] {
        disk.open(&hand_back.source().join(needed), crate::fs::OpenMode::Read)?;
    }

    hand_back.clear()?;
    write(disk, &within("handing-back", &etcds()))?;
    hand_back.install()
}

#[test]
fn a_hand_back_survives_a_power_cut_at_every_step() {
    let ours = files("ours", &["backup-line", "ballast", "base.redb", "identity", "lock", SEGMENT]);
    let guard = files("", &["member"]);
    let others = files("the operator", &["fixtures/peer/cert.pem", "server.key"]);
    let earlier = files("an earlier hand-back", &["base.redb", "identity"]);
    let after = all([
        &etcds(),
        &others,
        &within("sternpost-data", &all([&ours, &guard])),
        &within("sternpost-data.2", &earlier),
    ]);

    // Earlier releases have written no guard.
    for guard in [&guard, &Files::new()] {
        let before = all([&ours, guard, &others, &within("sternpost-data", &earlier)]);
        for disk in interruptions(&disk_with(&before), |disk| hand_back(disk).is_ok()) {
            let found = state(&disk);
            if found.has_identity() {
                assert!(holds(&disk, &ours) && found.etcd == EtcdFolder::Missing);
            } else if found.etcd == EtcdFolder::Missing {
                assert!(holds(&disk, &files("", &["member"])), "etcd would start empty");
                assert!(matches!(found.contents, Contents::Foreign { .. }), "{found:?}");
            }

            hand_back(&disk).unwrap();
            let mut left = files_on(&disk);
            // The guard stays in the workshop after a cut that follows the exchange.
            left.remove("handing-back/member");
            assert_eq!(left, after);
        }
    }
}

#[test]
fn a_finished_hand_back_is_durable_and_leaves_no_secret_of_the_backup_behind() {
    let ours = files("ours", &["backup-line", "base.redb", "identity", "member", SEGMENT]);
    let disk = disk_with(&ours);
    disk.open(&dir().join("backup-line.new"), crate::fs::OpenMode::CreateNew).unwrap();
    hand_back(&disk).unwrap();

    assert_eq!(disk.list(dir()).unwrap(), ["member", "sternpost-data"]);
    assert!(holds(&disk.crash(CrashStyle::KeepNone, 0), &all([&etcds(), &within("sternpost-data", &ours)])));
}

#[test]
fn the_hand_back_of_a_nested_directory_leaves_a_whole_folder_at_every_step() {
    let ours = files("ours", &["base.redb", "identity", "member", SEGMENT]);
    let earlier = files("an earlier hand-back", &["base.redb", "identity"]);
    let before = all([&nested("member", &ours), &within("sternpost-data", &earlier)]);
    let after = all([&etcds(), &nested("sternpost-data", &ours), &within("sternpost-data.2", &earlier)]);

    for disk in interruptions(&disk_with(&before), |disk| hand_back(disk).is_ok()) {
        assert!(holds(&disk, &before) || holds(&disk, &etcds()));

        // The second try may follow the removal of the first one's folder.
        let without_folder = disk.restart();
        if holds(&disk, &etcds()) {
            without_folder.remove_tree(&dir().join("member")).unwrap();
        }
        for disk in [disk, without_folder] {
            hand_back(&disk).unwrap();
            assert_eq!(files_on(&disk), after);
        }
    }
}
