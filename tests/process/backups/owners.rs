//! A prefix belongs to one store: empty stores, strangers, drills, and the hand-over.

use std::fs;

use kit::support::page::Metrics;
use kit::support::program::number;
use kit::support::server::{Server, free_port};

use super::destination::{Contents, Destination, check_has, copy, copy_to_same_inode, put, upload};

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

    destination.run("hand-over", &["--new-store"]).unwrap();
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

#[tokio::test]
async fn a_stranger_uploads_nothing_until_it_is_handed_the_prefix() {
    let destination = Destination::directory();
    let owner = destination.start(&[]).await;
    owner.await_line("the backup lies on the disk of the data directory").await;
    let mut stranger = Server::start(&["--ballast-bytes=1048576"]).await;
    put(&stranger, "a", "of the stranger").await;
    stranger.kill();
    destination.attach(&mut stranger);
    stranger.start_again().await;
    check_has(&stranger.run("backup now").unwrap_err(), "uploads nothing");
    assert_eq!((Metrics::of(&stranger.url()).await.value(CONFLICT), destination.timeline_count()), (1.0, 1));

    follow_advice(&destination, &stranger).await;
    upload(&stranger, "");
    assert_eq!(Metrics::of(&stranger.url()).await.value(CONFLICT), 0.0);
    Metrics::reach(&owner.url(), CONFLICT, 1.0).await;
    check_has(&owner.run("backup now").unwrap_err(), "uploads nothing");
    assert_eq!(destination.restored(&[]).await, Contents::of(&stranger).await);
}

#[tokio::test]
async fn a_refused_drill_stays_refused_after_production_is_gone() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    let (mut drill, _) = destination.restore(&[]).unwrap();
    destination.attach(&mut drill);
    drill.start_again().await;
    put(&drill, "a", "of the drill").await;
    check_has(&drill.run("backup now").unwrap_err(), "uploads nothing");
    server.await_line("another store writes its backup to the same place").await;

    let contents = Contents::of(&server).await;
    drop(server);
    drill.kill();
    drill.start_again().await;
    check_has(&drill.run("backup now").unwrap_err(), "uploads nothing");
    assert_eq!((destination.restored(&[]).await, destination.timeline_count()), (contents, 1));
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
    server.start_again().await;
    let revision = upload(&server, "--user root:password");
    assert_eq!(number(&destination.restore(&[]).unwrap().1, "backup_revision"), revision);
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
}

#[tokio::test]
async fn a_copy_uploads_nothing_to_the_prefix_of_a_stopped_owner() {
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
        // At its second start, a copy has a timeline of its own.
        for reason in ["copied or moved, uploads nothing", "uploads nothing"] {
            server.start_again().await;
            put(&server, "who", "a copy").await;
            check_has(&server.run("backup now").unwrap_err(), reason);
            server.kill();
        }
    }
    assert_eq!((destination.restored(&[]).await, destination.timeline_count()), (contents, 1));
}
