//! Copies, restores and new keys: when a timeline continues, and when another begins.

use std::fs;
use std::path::{Path, PathBuf};

use kit::support::program::number;
use kit::support::server::Server;

use super::destination::{Contents, Destination, check_has, copy, put, refusal_of, sample, upload};
use super::mock_bucket::{Fault, MockBucket};
use super::owners::{follow_advice, verdicts};

/// Stops the server, and returns a copy of its directory.
fn saved(server: &mut Server, name: &str) -> PathBuf {
    server.kill();
    let saved = server.scratch().join(name);
    copy(&server.data(), &saved);
    saved
}

/// Puts the files back into the same directory, as the rollback of a volume does.
fn roll_back(server: &mut Server, saved: &Path) {
    server.kill();
    fs::remove_dir_all(server.data().join("segments")).unwrap();
    copy(saved, &server.data());
}

#[tokio::test]
async fn a_rolled_back_directory_reuses_no_revision_and_contests_its_timeline() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    let old = saved(&mut server, "old");
    server.start_again().await;
    let seen = put(&server, "a", "lost").await;
    upload(&server, "");
    roll_back(&mut server, &old);

    // The second start no longer sees that the backup was ahead.
    server.start_again().await;
    server.await_line("an old copy or was rolled back").await;
    server.kill();
    server.start_again().await;
    assert!(put(&server, "a", "after the rollback").await > seen);

    assert_eq!(verdicts(&destination, &server), [false; 4]);
    check_has(&destination.restore(&[]).err().unwrap(), "two stores wrote");
    check_has(&server.run("backup now").unwrap_err(), "two stores wrote");
    follow_advice(&destination, &server).await;
    assert_eq!(verdicts(&destination, &server), [true; 4]);
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

#[tokio::test]
async fn a_directory_with_other_contents_at_the_same_revision_contests_its_timeline() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    let old = saved(&mut server, "old");
    server.start_again().await;
    put(&server, "a", "lost").await;
    upload(&server, "");
    roll_back(&mut server, &old);

    let mut without = Server::prepare(&[]).on(server.data());
    without.start_again().await;
    put(&without, "a", "after the rollback").await;
    without.kill();
    server.start_again().await;
    check_has(&server.run("backup now").unwrap_err(), "two stores wrote");
    server.await_line("copied or rolled back").await;
}

#[tokio::test]
async fn an_old_copy_is_named_and_reuses_no_revision_whichever_way_it_goes_on() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut server = Server::start(&["--ballast-bytes=1048576"]).await;
    put(&server, "a", "before the backup").await;
    let before_backup = saved(&mut server, "before");
    destination.attach(&mut server);
    server.start_again().await;
    upload(&server, "");
    let old = saved(&mut server, "old");
    server.start_again().await;
    put(&server, "a", "lost").await;
    let seen = put(&server, "b", "lost").await;
    upload(&server, "");
    server.kill();
    let server_on = |saved: &Path| {
        let server = destination.prepare(&[]);
        copy(saved, &server.data());
        server
    };

    for saved in [&before_backup, &old] {
        let mut drill = server_on(saved);
        check_has(&refusal_of(&mut drill).await, "The directory is an old copy: it ends at revision 2");
        drill.give(&["--no-backup"]);
        drill.start_again().await;
        assert!(put(&drill, "a", "new").await > seen);
    }

    let mut blind = server_on(&old);
    bucket.fail(|_, _| Fault::Status(403));
    blind.start_again().await;
    assert!(put(&blind, "a", "new").await > seen);
    drop(blind);
    bucket.heal();

    let mut production = server_on(&old);
    destination.hand_to_new_store();
    production.start_again().await;
    production.await_line("an old copy or was rolled back").await;
    assert!(put(&production, "a", "new").await > seen);
    assert_eq!(verdicts(&destination, &production), [true; 4]);
}

#[tokio::test]
async fn a_node_without_its_directory_restores_itself_and_loses_nothing() {
    let destination = Destination::directory();
    let mut server = destination.prepare(&["--restore-if-missing", "--backup-identity-file", &sample("classic.key")]);
    server.spawn();
    assert_eq!(server.wait().await.code(), Some(1));
    check_has(&server.log(), "cannot read the directory");
    fs::create_dir(destination.scratch.path().join("bucket")).unwrap();
    server.start_again().await;
    server.await_line("there is no backup yet").await;
    let revision = put(&server, "a", "1").await;
    upload(&server, "");
    let contents = Contents::of(&server).await;
    server.kill();
    fs::remove_dir_all(server.data()).unwrap();
    // A needless hand-over does not make it start empty.
    destination.hand_to_new_store();
    server.start_again().await;
    assert_eq!(Contents::of(&server).await, contents);
    assert!(put(&server, "b", "2").await > revision + 1_000_000);
    upload(&server, "");
    check_has(&destination.run("list", &[]).unwrap(), &format!("after revision {revision} of"));
    check_has(&destination.run("check", &[]).unwrap(), "restored and compared 2 keys");
    server.kill();
    server.give(&["--replicated"]);
    server.spawn();
    assert_eq!(server.wait().await.code(), Some(1));
    check_has(&server.log(), "a member gets its data from the others");
}

#[tokio::test]
async fn new_recipients_get_a_full_snapshot_of_their_own() {
    let mut destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    put(&server, "a", "1").await;
    upload(&server, "");
    server.kill();
    server.give(&["--backup-recipients", &sample("quantum.pub")]);
    server.start_again().await;
    put(&server, "b", "2").await;
    upload(&server, "");
    destination.identity = sample("quantum.key");
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
    check_has(&destination.run("check", &[]).unwrap_err(), "no identity");
    check_has(&destination.run("check", &["--identity", &sample("classic.key")]).unwrap(), "compared 1 full snapshots");
}

#[tokio::test]
async fn a_second_restore_rises_above_the_first_and_a_timeline_without_its_full_snapshot_is_not_passed_by() {
    let destination = Destination::directory();
    drop(destination.start(&[]).await);
    let server = destination.start(&["--restore-if-missing", "--backup-identity-file", &sample("classic.key")]).await;
    let seen = put(&server, "a", "1").await;
    upload(&server, "");
    drop(server);
    assert!(number(&destination.restore(&["--at", "1"]).unwrap().1, "revision") > seen);
    let member = ["--name", "a", "--initial-cluster", "a=http://127.0.0.1:1,b=http://127.0.0.1:2"];
    let (_, planned) = destination.restore(&[&member[..], &["--at", "1"]].concat()).unwrap();
    let raised = planned.split_once("raises its revision to ").unwrap().1.split_once(' ').unwrap().0;
    assert!(raised.parse::<i64>().unwrap() > seen, "{planned}");
    let (_, first) = destination.restore(&member).unwrap();
    let flags = first.split_once("this state with: ").unwrap().1.lines().next().unwrap();
    let (_, second) = destination.restore(&member.into_iter().chain(flags.split(' ')).collect::<Vec<_>>()).unwrap();
    let cluster = |output: &str| output.split(' ').find(|field| field.starts_with("cluster=")).unwrap().to_owned();
    assert_eq!(cluster(&first), cluster(&second));

    fs::remove_file(destination.objects("full").pop().unwrap()).unwrap();
    check_has(&destination.run("check", &[]).unwrap_err(), "has pieces, but no full");
    check_has(&destination.restore(&[]).err().unwrap(), "has later changes");
}

#[tokio::test]
async fn a_timeline_survives_the_move_into_member_and_restores_that_folder() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    upload(&server, "");
    server.kill();

    server.give(&["--adopt-etcd-data", "--restore-if-missing", "--backup-identity-file", &sample("classic.key")]);
    server.start_again().await;
    put(&server, "a", "1").await;
    upload(&server, "");
    assert_eq!(destination.timeline_count(), 1);

    let contents = Contents::of(&server).await;
    server.kill();
    fs::remove_dir_all(server.data().join("member")).unwrap();
    server.start_again().await;
    assert_eq!(Contents::of(&server).await, contents);
    assert_eq!(fs::read_dir(server.data()).unwrap().count(), 1);
}
