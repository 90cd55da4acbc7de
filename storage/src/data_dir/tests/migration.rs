//! A migration in place leaves a whole directory to etcd or to us.

use super::*;
use crate::data_dir::{EtcdFolder, Migration};

fn etcds() -> Files {
    files("etcd", &["snap/db", "wal/0.wal"])
}

fn ours() -> Files {
    files("ours", &["adopted", "base.redb", "identity", "lock", "member", SEGMENT])
}

/// As a start with `--adopt-etcd-data`.
fn start(disk: &SimFs) -> Result<(), Box<dyn std::error::Error>> {
    Migration::finish_interrupted(&shared(disk), dir())?;
    if state(disk).etcd == EtcdFolder::Database {
        let migration = Migration::lock(&shared(disk), dir())?;
        assert_eq!(migration.obstacle(), None);
        migration.clear()?;
        write(disk, &within("adopting", &ours()))?;
        migration.take_over()?;
    }
    Ok(disk.sync_dir(dir())?)
}

#[test]
fn a_migration_survives_a_power_cut_at_every_step() {
    let earlier = files("an earlier etcd", &["snap/db"]);
    let before = all([&within("member", &etcds()), &within("etcd-member", &earlier)]);
    let after = all([&ours(), &within("etcd-member", &etcds()), &within("etcd-member.2", &earlier)]);

    let mut pending = 0;
    for disk in interruptions(&disk_with(&before), |disk| start(disk).is_ok()) {
        let found = state(&disk);
        if found.etcd != EtcdFolder::Missing {
            assert!(holds(&disk, &before) && !found.has_identity() && !found.has_pending_migration);
        } else if found.has_pending_migration {
            assert!(holds(&disk, &files("", &["member"])), "etcd would start empty");
            assert!(!found.is_new() && !found.has_identity(), "{found:?}");
            pending += 1;
        } else {
            assert_eq!(files_on(&disk), after);
        }

        start(&disk).unwrap();
        let disk = disk.crash(CrashStyle::KeepNone, 0);
        assert_eq!(files_on(&disk), after);
        assert_eq!(disk.metadata(&dir().join("adopting")).unwrap(), None);
    }
    assert!(pending > 0);
}

#[test]
fn our_names_block_a_migration_but_what_a_refused_start_or_a_hand_back_has_left_does_not() {
    for (name, content, blocks) in [
        ("log", "", true),
        ("displaced", "", true),
        ("lock", "the lock of another program", true),
        ("lock", "/data was last opened by process 7", false),
        ("lock", "", false),
        ("backup-line", "{}", false),
        ("fixtures/peer/cert.pem", "", false),
    ] {
        let disk = disk_with(&all([&within("member", &etcds()), &[(name.to_owned(), content.into())].into()]));
        let migration = Migration::lock(&shared(&disk), dir()).unwrap();
        assert_eq!(migration.obstacle(), blocks.then(|| dir().join(name)), "{name}: {content}");
    }
}

#[test]
fn a_workshop_with_etcds_folder_is_not_cleared() {
    let held = within("adopting/member", &etcds());
    let disk = disk_with(&held);
    assert!(Migration::lock(&shared(&disk), dir()).unwrap().clear().is_err());
    assert_eq!(files_on(&disk), held);
}
