//! Members that start with `--adopt-etcd-data` on the files from `hand-back`, or that miss those files.

use std::fs;
use std::time::Duration;

use kit::support::program::{Run, sternpost};
use kit::support::server::Server;

use super::fleet::Fleet;

/// Three stopped members with etcd's files, which contain the key `a`.
async fn handed_back() -> Fleet {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(2, "a", "1").await;
    fleet.servers.iter_mut().for_each(Server::kill);

    let snapshot = fleet.servers[2].scratch().join("newest.db");
    sternpost("export etcd").arg(&snapshot).arg("--data-dir").arg(fleet.servers[2].data()).run().printed();
    for server in &mut fleet.servers {
        sternpost("hand-back --data-dir").arg(server.data()).arg("--snapshot").arg(&snapshot).run().printed();
        server.give(&["--adopt-etcd-data"]);
    }
    fleet
}

/// The same, but only the last member finds its directory.
async fn with_two_wrong_paths() -> Fleet {
    let fleet = handed_back().await;
    for server in &fleet.servers[..2] {
        fs::rename(server.data(), server.scratch().join("missed")).unwrap();
    }
    fleet
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_rejoin_two_members_that_miss_their_data_wait() {
    let mut fleet = with_two_wrong_paths().await;
    fleet.servers.iter_mut().for_each(|server| server.give(&["--rejoin"]));

    fleet.servers[1].spawn();
    fleet.start_waiting(0, "known to be empty: m2 at").await;

    // A directory from `hand-back` migrates without waiting for the others.
    fleet.servers[2].spawn();
    fleet.servers[2].await_line("took over the data directory of etcd").await;
    fleet.servers[0].await_line("the cluster has no leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "known fault: without --rejoin, a quorum of empty directories founds a cluster while the others are down"]
async fn known_fault_two_members_that_miss_their_data_serve_no_empty_store() {
    let mut fleet = with_two_wrong_paths().await;
    fleet.servers[..2].iter_mut().for_each(Server::spawn);

    // The right answer is none at all.
    let answer = tokio::time::timeout(Duration::from_secs(15), fleet.get(0, "a")).await;
    assert!(answer.is_err(), "a member answered with {answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "known fault: members that adopt the files from hand-back before etcd has run get different cluster ids"]
async fn known_fault_members_adopt_the_files_from_hand_back_as_one_cluster() {
    let mut fleet = handed_back().await;

    fleet.start(&[0, 1, 2]).await;
    fleet.await_voters(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_adopted_the_files_from_hand_back_return_to_their_former_data() {
    let mut fleet = handed_back().await;
    for server in &mut fleet.servers {
        server.spawn();
        server.await_line("took over the data directory of etcd").await;
        server.kill();
    }

    for server in &fleet.servers {
        let folder = server.data().join("member");
        fs::rename(&folder, server.scratch().join("adopted")).unwrap();
        fs::rename(server.data().join("sternpost-data"), &folder).unwrap();
    }

    fleet.start(&[0, 1, 2]).await;
    fleet.await_voters(&[0, 1, 2]).await;
}
