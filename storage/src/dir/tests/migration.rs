//! A migration in place leaves a whole directory to etcd or to us.

use super::*;
use crate::dir::{EtcdFolder, Layout, Migration, inspect_for};
use crate::fs::hooked::HookedFs;

fn etcds() -> Files {
    files("etcd", &["snap/db", "wal/0.wal"])
}

fn ours() -> Files {
    files("ours", &["adopted", "base.redb", "identity", "lock", "member", SEGMENT])
}

/// As a start with `--adopt-etcd-data`.
fn start(disk: &SimFs, fs: &Arc<dyn FileSystem>) -> Result<(), Box<dyn std::error::Error>> {
    Migration::finish_interrupted(fs, dir())?;
    crate::upgrade::finish_flat_migration(fs.as_ref(), dir())?;
    if state(disk).etcd == EtcdFolder::Database {
        // `HookedFs` removes no folder.
        Migration::lock(&shared(disk), dir())?.clear()?;
        let migration = Migration::lock(fs, dir())?;
        assert_eq!(migration.obstacle(), None);
        write(disk, &within("adopting", &ours()))?;
        migration.take_over()?;
    }
    Ok(disk.sync_dir(dir())?)
}

#[test]
fn a_migration_survives_a_power_cut_at_every_step() {
    let earlier = files("an earlier etcd", &["snap/db"]);
    let before = all([&within("member", &etcds()), &within("etcd-member", &earlier)]);
    let after = all([&nested("member", &ours()), &within("etcd-member", &etcds()), &within("etcd-member.2", &earlier)]);

    for can_exchange in [true, false] {
        let start = |disk: &SimFs| start(disk, &if can_exchange { shared(disk) } else { HookedFs::over(disk, ()) });
        for disk in interruptions(&disk_with(&before), |disk| start(disk).is_ok()) {
            assert!(holds(&disk, &before) || holds(&disk, &nested("member", &ours())) || !can_exchange);
            assert!(!inspect_for(&disk, dir(), Layout::Nested).is_new());

            start(&disk).unwrap();
            let disk = disk.crash(CrashStyle::KeepNone, 0);
            assert_eq!(files_on(&disk), after);
            assert_eq!(disk.metadata(&dir().join("adopting")).unwrap(), None);
        }
    }
}

#[test]
fn a_migration_that_0_3_0_has_begun_is_finished() {
    let mut built = ours();
    built.remove("member");
    let before = all([&files("", &["member"]), &within("adopting", &built), &within("adopting/member", &etcds())]);

    for disk in interruptions(&disk_with(&before), |disk| start(disk, &shared(disk)).is_ok()) {
        start(&disk, &shared(&disk)).unwrap();
        assert_eq!(files_on(&disk), all([&ours(), &within("etcd-member", &etcds())]));
    }
}

#[test]
fn only_an_identity_beside_etcds_folder_blocks_a_migration() {
    for (name, blocks) in [("identity", true), ("log", false), ("lock", false), ("backup-line", false)] {
        let disk = disk_with(&all([&within("member", &etcds()), &files("", &[name])]));
        let migration = Migration::lock(&shared(&disk), dir()).unwrap();
        assert_eq!(migration.obstacle(), blocks.then(|| dir().join(name)));
    }
}

#[test]
fn a_workshop_with_etcds_folder_is_not_cleared() {
    for folder in ["adopting", "adopting/member"] {
        let held = within(folder, &etcds());
        let disk = disk_with(&held);
        assert!(Migration::lock(&shared(&disk), dir()).unwrap().clear().is_err());
        assert_eq!(files_on(&disk), held);
    }
}
