//! A directory as the destination: its volume may be unmounted, and its machine has other users.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use super::destination::{Contents, Destination, check_has, put, upload};

const UNMOUNTED: &str = "is the volume mounted?";

#[tokio::test]
async fn an_unmounted_volume_fails_the_backup_until_it_returns() {
    let destination = Destination::directory();
    let [mount_point, volume] = ["bucket", "volume"].map(|name| destination.scratch.path().join(name));
    let unmount = || fs::rename(&mount_point, &volume).and_then(|()| fs::create_dir(&mount_point)).unwrap();
    // It fails if anything was written below the mount point.
    let mount = || fs::rename(&volume, &mount_point).unwrap();
    let mut server = destination.start(&[]).await;

    unmount();
    server.await_line(UNMOUNTED).await;
    check_has(&server.run("backup now").unwrap_err(), UNMOUNTED);
    check_has(&server.run("status").unwrap_err(), "the backup fails");
    put(&server, "a", "1").await;
    check_has(&server.run("backup now --full").unwrap_err(), UNMOUNTED);
    mount();
    assert!((0..10).any(|_| server.run("backup now").is_ok()), "{}", server.log());
    server.kill();

    unmount();
    server.start_again().await;
    put(&server, "b", "2").await;
    check_has(&server.run("backup now").unwrap_err(), UNMOUNTED);
    check_has(&server.run("status").unwrap_err(), "the backup fails");
    mount();
    upload(&server, "");
    server.run("status").unwrap();
    assert_eq!((destination.restored(&[]).await, destination.timeline_count()), (Contents::of(&server).await, 1));
    server.kill();

    // The way to a new volume that the error names.
    unmount();
    fs::create_dir(mount_point.join("v1")).unwrap();
    server.start_again().await;
    upload(&server, "");
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

#[tokio::test]
async fn other_users_cannot_enter_a_backup() {
    let destination = Destination::directory();
    let root = destination.scratch.path().join("bucket/v1");
    let mode = || root.metadata().unwrap().mode() & 0o777;
    fs::create_dir(root.parent().unwrap()).unwrap();
    let server = destination.start(&[]).await;
    assert_eq!(mode(), 0o700);

    for (found, expected) in [(0o755, 0o700), (0o750, 0o750)] {
        fs::set_permissions(&root, Permissions::from_mode(found)).unwrap();
        put(&server, "a", "1").await;
        upload(&server, "");
        assert_eq!(mode(), expected);
    }
}
