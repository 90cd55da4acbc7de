//! The backup of a cluster: changes of the leader, and a restore on every member.

use std::fs;
use std::process::Stdio;

use kit::support::program::program;
use rustix::process::Signal;

use super::fleet::{Fleet, eventually};
use crate::backups::destination::{Contents, Destination, copy, refusal_of};
use crate::backups::mock_bucket::{Fault, MockBucket};

async fn prepare(destination: &Destination) -> Fleet {
    let mut fleet = Fleet::default();
    for nth in 0..3 {
        fleet.prepare("http", &[]).await;
        destination.attach(&mut fleet.servers[nth]);
    }
    fleet
}

async fn bootstrap(destination: &Destination) -> Fleet {
    let mut fleet = prepare(destination).await;
    fleet.start_initial_members().await;
    fleet
}

/// All members run this release, also in a test of the rolling upgrade.
async fn bootstrap_upgraded(destination: &Destination) -> Fleet {
    let mut fleet = prepare(destination).await;
    fleet.servers.iter_mut().for_each(|server| server.program = program());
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
        server.program = program();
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
    for server in &mut fleet.servers {
        assert!(refusal_of(server).await.contains("it was restored"));
    }
    destination.hand_to_new_store();
    fleet.start(&[0, 1]).await;
    upload(&fleet, 0).await;
    fleet.start(&[2]).await;
    assert_eq!((Contents::of(&fleet.servers[1]).await, destination.timeline_count()), (contents, 2));

    let [leader, ..] = fleet.roles().await;
    fleet.servers.iter_mut().for_each(|server| server.kill());
    fleet.servers[leader].give(&["--force-new-cluster"]);
    fleet.start(&[leader]).await;
    upload(&fleet, leader).await;
    assert_eq!(destination.timeline_count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_member_starts_and_a_moved_cluster_needs_a_hand_over() {
    fn move_directory(fleet: &mut Fleet, nth: usize) {
        fleet.servers[nth].kill();
        let copy = fleet.copy_of(nth);
        fleet.swap_in(nth, &copy);
    }

    let destination = Destination::directory();
    let mut fleet = bootstrap(&destination).await;
    fleet.put(0, "a", "1").await;
    upload(&fleet, 0).await;
    move_directory(&mut fleet, 0);
    fleet.start(&[0]).await;

    // After a stop of all, one member that has not moved knows the timeline.
    fleet.servers[2].kill();
    [0, 1].into_iter().for_each(|nth| move_directory(&mut fleet, nth));
    fleet.start(&[0, 1, 2]).await;
    upload(&fleet, 0).await;
    assert_eq!(destination.timeline_count(), 1);

    // A member of an earlier release would not refuse.
    fleet.servers.iter_mut().for_each(|server| server.program = program());
    [0, 1, 2].into_iter().for_each(|nth| move_directory(&mut fleet, nth));
    let [first, second, third] = &mut fleet.servers[..] else { panic!("the fleet has three members") };
    let refusals: [String; 3] = tokio::join!(refusal_of(first), refusal_of(second), refusal_of(third)).into();
    assert!(refusals.iter().all(|refusal| refusal.contains("it was copied or moved")), "{refusals:?}");
    destination.hand_to_new_store();
    fleet.start(&[0, 1, 2]).await;
    upload(&fleet, 0).await;
    assert_eq!(destination.restored(&[]).await, Contents::of(&fleet.servers[0]).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_disks_all_went_back_reuses_no_revision() {
    let destination = Destination::directory();
    let mut fleet = bootstrap_upgraded(&destination).await;
    upload(&fleet, 0).await;
    for server in &fleet.servers {
        eventually(async || {
            fs::read_to_string(server.data().join("backup-line"))
                .ok()
                .filter(|text| text.contains("writes"))
                .ok_or("no timeline")
        })
        .await;
    }
    fleet.servers.iter_mut().for_each(|server| server.kill());
    let old = [0, 1, 2].map(|nth| fleet.copy_of(nth));
    fleet.start(&[0, 1, 2]).await;
    fleet.put(0, "a", "lost").await;
    upload(&fleet, 0).await;

    fleet.servers.iter_mut().for_each(|server| server.kill());
    for (server, old) in fleet.servers.iter().zip(old) {
        fs::remove_dir_all(server.data().join("raft")).unwrap();
        copy(&old, &server.data());
    }
    fleet.start(&[0, 1, 2]).await;
    let put = eventually(async || fleet.client(0).await.put("a", "new", None).await).await;
    assert!(put.header().unwrap().revision() > 1_000_000);
    let said = tokio::task::block_in_place(|| fleet.servers[0].run("backup now")).unwrap_err();
    assert!(said.contains("two stores wrote"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_the_flag_is_named_and_fails_status_while_it_leads() {
    let destination = Destination::directory();
    let mut fleet = bootstrap_upgraded(&destination).await;
    fleet.servers[2].kill();
    fleet.servers[2].give(&["--no-backup"]);
    fleet.start(&[2]).await;
    let run = |nth: usize, line| tokio::task::block_in_place(|| fleet.servers[nth].run(line));

    fleet.move_leader(0, &[0, 1, 2]).await;
    assert!(run(2, "status").unwrap().contains("WARNING: m2 lacks --backup-to"));
    upload(&fleet, 2).await;

    fleet.move_leader(2, &[0, 1, 2]).await;
    assert_eq!(fleet.leader_among(&[0, 1, 2]).await, 2);
    for nth in [0, 2] {
        assert!(run(nth, "status").unwrap_err().contains("m2 lacks --backup-to"));
        assert!(run(nth, "backup now").is_err_and(|said| said.contains("(m2 at") && said.contains("has no backup")));
    }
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
