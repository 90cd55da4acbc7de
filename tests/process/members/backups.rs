//! The backup of a cluster: changes of the leader, and a restore on every member.

use std::fs;
use std::process::Stdio;

use rustix::process::Signal;

use super::fleet::{Fleet, eventually};
use crate::backups::destination::{Contents, Destination};
use crate::backups::mock_bucket::{Fault, MockBucket};

async fn bootstrap(destination: &Destination) -> Fleet {
    let mut fleet = Fleet::default();
    for nth in 0..3 {
        fleet.prepare("http", &[]).await;
        destination.attach(&mut fleet.servers[nth]);
    }
    fleet.start_initial_members().await;
    fleet
}

/// Asks through any member.
async fn upload(fleet: &Fleet, through: usize) {
    eventually(async || tokio::task::block_in_place(|| fleet.servers[through].run("backup now"))).await;
}

/// Waits for the first upload after a start, in which the leader asks whether it may resume.
async fn await_question(bucket: &MockBucket) {
    let is_question = |request: &String| request.starts_with("PUT");
    eventually(async || bucket.take_requests().into_iter().find(is_question).ok_or("the leader has not asked")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_loses_its_leader_during_an_upload_loses_nothing() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut fleet = bootstrap(&destination).await;
    for (kind, command) in [("/piece/", "backup now"), ("/full/", "backup now --full")] {
        let [leader, follower, _] = fleet.roles().await;
        upload(&fleet, follower).await;
        bucket.fail(move |_, target| if target.contains(kind) { Fault::Stall } else { Fault::None });
        fleet.put(leader, kind, "under way").await;
        let mut asking = fleet.servers[leader].client_command(command).stderr(Stdio::null()).spawn().unwrap();
        bucket.await_stall().await;
        fleet.servers[leader].kill();
        assert!(!asking.wait().unwrap().success());
        bucket.heal();
        fleet.put(follower, "later", kind).await;
        upload(&fleet, follower).await;
        fleet.start(&[leader]).await;
    }
    assert!(
        destination.run("check", &[]).is_ok() && destination.timeline_count() == 1,
        "{:?}",
        destination.run("list", &[])
    );
    assert!(fleet.servers.iter().all(|server| !server.log().contains("other backup settings")));
    let contents = Contents::of(&fleet.servers[0]).await;

    // All machines are lost. The new ones run the release that restores, also in a test of the rolling upgrade.
    for server in &mut fleet.servers {
        server.kill();
        server.program = kit::support::program::program();
        fs::remove_dir_all(server.data()).unwrap();
    }
    let urls = fleet.wiring.borrow().urls.clone();
    let all: Vec<String> = urls.iter().zip(0..).map(|(url, nth)| format!("m{nth}={url}")).collect();
    for (nth, server) in fleet.servers.iter().enumerate() {
        let data = server.data();
        let flags =
            ["--data-dir", data.to_str().unwrap(), "--name", &format!("m{nth}"), "--initial-cluster", &all.join(",")];
        assert!(
            destination.run("restore", &[&flags[..], &["--at", "1s"]].concat()).unwrap_err().contains("the same state")
        );
        destination.run("restore", &flags).unwrap();
    }
    fleet.start(&[0, 1, 2]).await;
    upload(&fleet, 0).await;
    assert_eq!((Contents::of(&fleet.servers[1]).await, destination.timeline_count()), (contents, 2));

    let [leader, ..] = fleet.roles().await;
    fleet.servers.iter_mut().for_each(|server| server.kill());
    fleet.servers[leader].give(&["--force-new-cluster"]);
    fleet.start(&[leader]).await;
    upload(&fleet, leader).await;
    assert_eq!(destination.timeline_count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_without_its_quorum_warns_of_the_missing_upload() {
    let bucket = MockBucket::start();
    let mut fleet = bootstrap(&Destination::s3(bucket.port)).await;
    upload(&fleet, 0).await;
    for server in &mut fleet.servers {
        server.kill();
    }

    bucket.fail(|method, _| if method == "PUT" { Fault::Stall } else { Fault::None });
    fleet.start(&[0, 1, 2]).await;
    bucket.await_stall().await;
    let [leader, follower, other] = fleet.roles().await;
    fleet.servers[leader].terminate();
    fleet.servers[follower].kill();
    fleet.servers[other].kill();

    fleet.servers[leader].wait().await;
    let log = fleet.servers[leader].log();
    assert!(log.contains("the last changes are not in the backup"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_all_stop_soon_after_their_start_upload_the_last_changes() {
    let bucket = MockBucket::start();
    let destination = Destination::s3(bucket.port);
    let mut fleet = bootstrap(&destination).await;
    upload(&fleet, 0).await;
    for server in &mut fleet.servers {
        server.kill();
    }

    // On a busy machine the last incremental may miss its time, but not at every stop.
    for attempt in 0..3 {
        bucket.take_requests();
        fleet.start(&[0, 1, 2]).await;
        fleet.put(0, "last", &attempt.to_string()).await;
        let contents = Contents::of(&fleet.servers[0]).await;

        await_question(&bucket).await;
        for server in &mut fleet.servers {
            server.terminate();
        }
        for server in &mut fleet.servers {
            assert!(server.wait().await.success());
        }

        if destination.restored(&[]).await == contents {
            assert_eq!(destination.timeline_count(), 1);
            return;
        }
    }
    panic!("{:#?}", Vec::from_iter(fleet.servers.iter().map(|server| server.log())));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_that_was_not_yet_admitted_does_not_upload_the_last_changes() {
    let bucket = MockBucket::start();
    let mut fleet = bootstrap(&Destination::s3(bucket.port)).await;
    upload(&fleet, 0).await;
    for server in &mut fleet.servers {
        server.kill();
    }

    bucket.fail(|method, _| if method == "PUT" { Fault::Stall } else { Fault::None });
    fleet.start(&[0, 1, 2]).await;
    bucket.await_stall().await;
    let [leader, follower, other] = fleet.roles().await;
    fleet.servers[leader].signal(Signal::STOP);
    bucket.heal();

    // The successor's incremental has the revision that the old leader knows.
    eventually(async || fleet.client(follower).await.lease_grant(600, None).await).await;
    upload(&fleet, follower).await;
    fleet.servers[follower].kill();
    fleet.servers[other].kill();
    let incrementals = bucket.names("/piece/");

    fleet.servers[leader].terminate();
    fleet.servers[leader].signal(Signal::CONT);
    fleet.servers[leader].wait().await;
    assert_eq!(bucket.names("/piece/"), incrementals, "{}", fleet.servers[leader].log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_user_stays_deleted_if_a_deposed_leader_gets_to_upload_the_last_changes() {
    let destination = Destination::directory();
    let mut fleet = bootstrap(&destination).await;
    let [leader, follower, other] = fleet.roles().await;
    fleet.client(leader).await.user_add("gone", "password", None).await.unwrap();
    eventually(async || tokio::task::block_in_place(|| fleet.servers[leader].run("backup now --full"))).await;
    fleet.put(leader, "pending", "1").await;
    fleet.servers[leader].signal(Signal::STOP);

    let successor = fleet.leader_among(&[follower, other]).await;
    fleet.client(successor).await.user_delete("gone").await.unwrap();
    upload(&fleet, successor).await;
    fleet.servers[follower].kill();
    fleet.servers[other].kill();

    fleet.servers[leader].terminate();
    fleet.servers[leader].signal(Signal::CONT);
    fleet.servers[leader].wait().await;

    let (mut restored, _) = destination.restore(&[]).unwrap();
    restored.start_again().await;
    let mut client = etcd_client::Client::connect([restored.url()], None).await.unwrap();
    assert_eq!(client.user_list().await.unwrap().users(), [""; 0]);
}
