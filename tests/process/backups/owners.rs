//! A prefix belongs to one store: empty stores, strangers, drills, and the hand-over.

use std::fs;

use kit::support::page::Metrics;
use kit::support::program::{Run, number, sternpost};
use kit::support::server::{Server, free_port};

use super::destination::{Contents, Destination, check_has, copy, copy_to_same_inode, put, refusal_of, sample, upload};
use super::mock_bucket::{Fault, MockBucket};

const CONFLICT: &str = "sternpost_backup_prefix_conflict";

/// Hands the prefix to a server, as its log advises.
pub(super) async fn follow_advice(destination: &Destination, server: &Server) {
    let error = server.await_line("another store owns or contests").await;
    check_has(&error, "ERROR");
    destination.run("hand-over", &["--line", &error.rsplit_once("--line ").unwrap().1[..20]]).unwrap();
}

#[tokio::test]
async fn an_empty_store_starts_beside_a_backup_only_after_a_hand_over() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    put(&server, "a", "1").await;
    upload(&server, "");
    let lost = (destination.first_timeline(), Contents::of(&server).await);
    server.kill();
    fs::remove_dir_all(server.data()).unwrap();

    let peer = format!("http://127.0.0.1:{}", free_port());
    let rejoining = [
        "--rejoin".to_owned(),
        "--name=a".to_owned(),
        format!("--initial-cluster=a={peer}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
    ];
    for mut empty in
        [server, destination.prepare(&["--replicated"]), destination.prepare(&rejoining.each_ref().map(String::as_str))]
    {
        empty.spawn();
        assert_eq!(empty.wait().await.code(), Some(1));
        check_has(&empty.log(), "sternpost backup restore");
        // The refusal has left nothing in the way of that command.
        destination.run("restore", &["--data-dir", empty.data().to_str().unwrap()]).unwrap();
    }

    destination.hand_to_new_store();
    let server = destination.start(&["--backup-keep=1ms"]).await;
    (0..3).for_each(|_| _ = upload(&server, "--full"));
    server.await_line("pruned the backup").await;
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
    assert_eq!(destination.restored(&["--line", &lost.0]).await, lost.1);
}

#[tokio::test]
async fn a_check_fails_after_a_hand_over_to_a_mistyped_timeline() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    put(&server, "a", "1").await;
    upload(&server, "");
    server.kill();
    let timeline = destination.first_timeline();
    let mistyped = format!("{}{}", &timeline[..19], if timeline.ends_with('0') { '1' } else { '0' });

    destination.run("hand-over", &["--line", &mistyped]).unwrap();
    check_has(&destination.run("check", &[]).unwrap_err(), "has uploaded nothing");

    destination.run("hand-over", &["--line", &timeline]).unwrap();
    destination.run("check", &[]).unwrap();
}

/// Whether `status`, `backup now`, `backup list` and `backup check` succeed.
pub(super) fn verdicts(destination: &Destination, server: &Server) -> [bool; 4] {
    let now = server.run("backup now");
    [server.run("status"), now, destination.run("list", &[]), destination.run("check", &[])].map(|said| said.is_ok())
}

#[tokio::test]
async fn a_store_that_has_lost_its_prefix_starts_and_fails_until_it_gets_it_back() {
    let destination = Destination::directory();
    let mut owner = destination.start(&[]).await;
    owner.await_line("the backup lies on the disk of the data directory").await;
    put(&owner, "first", "of the owner").await;
    upload(&owner, "");
    let mut stranger = Server::start(&["--ballast-bytes=1048576"]).await;
    put(&stranger, "a", "of the stranger").await;
    stranger.kill();
    destination.attach(&mut stranger);
    check_has(&refusal_of(&mut stranger).await, "it has never written to this backup");
    let mut migration = sternpost(&format!("check-migration --backup-to {} --backup-unencrypted", destination.url));
    check_has(&migration.arg("--data-dir").arg(destination.scratch.path().join("etcd")).run().stdout, "--new-store");

    destination.hand_to_new_store();
    check_has(&owner.run("backup now").unwrap_err(), "uploads nothing");
    assert_eq!(verdicts(&destination, &owner), [false; 4]);
    stranger.start_again().await;
    assert_eq!(verdicts(&destination, &stranger), [true; 4]);
    assert_eq!(destination.restored(&[]).await, Contents::of(&stranger).await);

    owner.kill();
    owner.start_again().await;
    assert_eq!(put(&owner, "a", "of the owner").await, 3);
    Metrics::reach(&owner.url(), CONFLICT, 1.0).await;
    check_has(&owner.run("status").unwrap_err(), "the backup fails");
    follow_advice(&destination, &owner).await;
    upload(&owner, "");
    assert_eq!(verdicts(&destination, &owner), [true; 4]);
    assert_eq!(Metrics::of(&owner.url()).await.value(CONFLICT), 0.0);
}

#[tokio::test]
async fn a_restored_or_moved_store_backs_up_or_does_not_start() {
    let destination = Destination::directory();
    let mut production = destination.start(&[]).await;
    put(&production, "who", "production").await;
    let snapshot = production.scratch().join("saved.db");
    production.run(&format!("snapshot save {}", snapshot.display())).unwrap();
    upload(&production, "");
    let contents = Contents::of(&production).await;
    production.kill();

    let [of_backup, of_snapshot, moved] = [(); 3].map(|()| destination.prepare(&[]));
    destination.run("restore", &["--data-dir", of_backup.data().to_str().unwrap()]).unwrap();
    sternpost("snapshot restore").arg(snapshot).arg("--data-dir").arg(of_snapshot.data()).run().printed();
    copy(&production.data(), &moved.data());
    let mut stores =
        [(moved, "it was copied or moved"), (of_backup, "it was restored"), (of_snapshot, "never written")];

    for (store, cause) in &mut stores {
        check_has(&refusal_of(store).await, cause);
        store.give(&["--no-backup"]);
        store.start_again().await;
        put(store, "who", "a drill").await;
        store.kill();
        store.take_back("--no-backup");
        refusal_of(store).await;
    }
    assert_eq!((destination.restored(&[]).await, destination.timeline_count()), (contents, 1));

    for (store, cause) in &mut stores {
        destination.hand_to_new_store();
        store.start_again().await;
        let revision = put(store, "who", *cause).await;
        assert_eq!(revision == 4, cause.contains("moved"), "a mere move raises no revision");
        assert_eq!(verdicts(&destination, store), [true; 4]);
        assert_eq!(destination.restored(&[]).await, Contents::of(store).await);
        store.kill();
    }
}

#[tokio::test]
async fn a_store_that_could_not_list_the_bucket_serves_on_and_fails_every_verdict() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut production = destination.start(&[]).await;
    production.kill();
    let (mut restored, _) = destination.restore(&[]).unwrap();
    destination.attach(&mut restored);
    bucket.fail(|_, _| Fault::Status(403));
    restored.start_again().await;
    restored.kill();

    bucket.heal();
    restored.start_again().await;
    assert_eq!(verdicts(&destination, &restored), [false; 4]);
    check_has(&destination.run("check", &[]).unwrap_err(), "serves without a backup");

    // A running owner shows that the other store is a stranger.
    production.start_again().await;
    assert_eq!(verdicts(&destination, &production), [true; 4]);
    assert_eq!(destination.timeline_count(), 1);
}

#[tokio::test]
async fn a_running_owner_refuses_a_store_that_has_restored_itself() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    let mut drill = destination.prepare(&["--restore-if-missing", "--backup-identity-file", &sample("classic.key")]);
    drill.start_again().await;
    put(&drill, "a", "of the drill").await;
    check_has(&drill.run("backup now").unwrap_err(), "uploads nothing");
    server.await_line("another store writes its backup to the same place").await;

    let contents = Contents::of(&server).await;
    drop(server);
    drill.kill();
    drill.start_again().await;
    check_has(&drill.run("backup now").unwrap_err(), "uploads nothing");
    assert_eq!(destination.restored(&[]).await, contents);

    // The owner has stopped, so no running store has a backup.
    check_has(&destination.run("check", &[]).unwrap_err(), "serves without a backup");

    // This hand-over is for the next store that starts.
    destination.run("hand-over", &["--new-store"]).unwrap();
    for _ in 0..2 {
        check_has(&drill.run("backup now").unwrap_err(), "uploads nothing");
    }
    assert_eq!(destination.restored(&[]).await, contents);
}

#[tokio::test]
async fn the_stored_prefix_without_claims_goes_on_after_a_restore() {
    let destination = Destination::directory();
    super::destination::copy(
        super::destination::sample("format1").as_ref(),
        &destination.scratch.path().join("bucket"),
    );
    let (mut server, _) = destination.restore(&[]).unwrap();
    destination.attach(&mut server);
    destination.hand_to_new_store();
    server.start_again().await;
    let revision = upload(&server, "--user root:password");
    assert_eq!(number(&destination.restore(&[]).unwrap().1, "backup_revision"), revision);
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
}

#[tokio::test]
async fn no_copy_starts_on_the_prefix_of_a_stopped_owner() {
    let destination = Destination::directory();
    let peer = "--listen-peer-urls=http://127.0.0.1:0";
    let mut production = destination.start(&["--replicated", peer]).await;
    production.kill();
    let older = destination.prepare(&[peer]);
    copy(&production.data(), &older.data());
    production.start_again().await;
    put(&production, "who", "production").await;
    upload(&production, "");
    let contents = Contents::of(&production).await;
    production.kill();

    let mut copies = vec![older];
    for flags in [&[peer][..], &[peer, "--force-new-cluster"]] {
        let server = destination.prepare(flags);
        copy(&production.data(), &server.data());
        copies.push(server);
    }
    if production.data().metadata().unwrap().created().is_ok() {
        let server = destination.prepare(&[peer]);
        copy_to_same_inode(&production.data(), &server.data());
        copies.push(server);
    }

    for mut server in copies {
        for _ in 0..2 {
            check_has(&refusal_of(&mut server).await, "it was copied or moved");
        }
    }
    assert_eq!((destination.restored(&[]).await, destination.timeline_count()), (contents, 1));
}
