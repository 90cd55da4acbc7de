//! Copies, restores and new keys: when a timeline continues, and when another begins.

use std::fs;

use kit::support::program::{Run, number};
use kit::support::server::Server;

use super::destination::{Contents, Destination, check_has, copy, put, sample, upload};

#[tokio::test]
async fn a_moved_directory_needs_a_hand_over_and_a_rolled_back_one_contests_its_timeline() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    put(&server, "a", "1").await;
    upload(&server, "");
    server.kill();
    let mut moved = destination.prepare(&[]);
    copy(&server.data(), &moved.data());
    moved.start_again().await;
    super::owners::follow_advice(&destination, &moved).await;
    upload(&moved, "");
    moved.kill();
    let saved = moved.scratch().join("saved");
    copy(&moved.data(), &saved);
    moved.start_again().await;
    put(&moved, "a", "of the copy").await;
    upload(&moved, "");
    assert_eq!(destination.timeline_count(), 2);
    assert_eq!(destination.restored(&[]).await, Contents::of(&moved).await);

    // The same revision gets other contents.
    moved.kill();
    fs::remove_dir_all(moved.data().join("segments")).unwrap();
    copy(&saved, &moved.data());
    let mut without = Server::prepare(&[]).on(moved.data());
    without.start_again().await;
    put(&without, "a", "after the rollback").await;
    without.kill();
    moved.start_again().await;
    upload(&moved, "");
    moved.await_line("copied or rolled back").await;
    assert_eq!(destination.timeline_count(), 3);
    check_has(&destination.restore(&[]).err().unwrap(), "two stores wrote");
    moved.await_line("another store owns or contests").await;
    let status = moved.client_command("status").run();
    assert!(status.status.code() == Some(1) && status.text().contains("contests the prefix"), "{status:?}");

    super::owners::follow_advice(&destination, &moved).await;
    assert_eq!(destination.restored(&[]).await, Contents::of(&moved).await);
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
