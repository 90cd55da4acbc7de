//! Members that start with `--adopt-etcd-data` on the files from `hand-back`, or that miss those files.

use std::fs;
use std::path::Path;

use kit::support::program::{Run, sternpost};
use kit::support::server::Server;

use super::fleet::Fleet;

/// Three stopped members with etcd's files, which contain the key `a`.
async fn handed_back() -> Fleet {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.client(2).await.lease_grant(600, None).await.unwrap();
    fleet.put(2, "a", "1").await;
    fleet.servers.iter_mut().for_each(Server::kill);

    let snapshot = fleet.servers[2].scratch().join("newest.db");
    sternpost("export etcd").arg(&snapshot).arg("--data-dir").arg(fleet.servers[2].data()).run().printed();
    for server in &mut fleet.servers {
        hand_back(server, &snapshot);
        server.give(&["--adopt-etcd-data"]);
    }
    fleet
}

fn hand_back(server: &Server, snapshot: &Path) {
    sternpost("hand-back --data-dir").arg(server.data()).arg("--snapshot").arg(snapshot).run().printed();
}

/// The database file comes first.
fn etcd_files(server: &Server) -> [Vec<u8>; 3] {
    ["snap/db", "snap/0000000000000001-0000000000000001.snap", "wal/0000000000000000-0000000000000000.wal"]
        .map(|name| fs::read(server.data().join("member").join(name)).unwrap())
}

fn undo_hand_back(server: &Server) {
    let folder = server.data().join("member");
    fs::remove_dir_all(&folder).unwrap();
    fs::rename(server.data().join("sternpost-data"), &folder).unwrap();
}

/// The same three, without Sternpost's former files.
async fn with_only_etcds_files() -> Fleet {
    let fleet = handed_back().await;
    for server in &fleet.servers {
        fs::remove_dir_all(server.data().join("sternpost-data")).unwrap();
    }
    fleet
}

/// The same, but only the last member finds its directory.
async fn with_two_wrong_paths() -> Fleet {
    let fleet = with_only_etcds_files().await;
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
    fleet.servers[2].await_line("migrated the data directory of etcd").await;
    fleet.servers[0].await_line("the cluster has no leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_that_miss_their_data_bootstrap_only_with_the_images_variable() {
    const EXISTING: &str = "--initial-cluster-state=existing";
    let mut fleet = with_two_wrong_paths().await;
    for nth in [0, 1] {
        fleet.servers[nth].give(&[EXISTING]);
        fleet.check_no_start(nth, "it holds no keyspace").await;
        fleet.servers[nth].take_back(EXISTING);
        fleet.check_no_start(nth, "it holds no data for --adopt-etcd-data").await;

        fleet.servers[nth].take_back("--adopt-etcd-data");
        fleet.servers[nth].limit(Some("export ETCD_ADOPT_ETCD_DATA=true".to_owned()));
    }

    // Nothing tells these two from the first two members of a new cluster.
    fleet.start(&[0, 1]).await;
    assert_eq!(fleet.get(0, "a").await, None);
    fleet.servers[0].await_line("found no data of etcd to adopt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_adopt_the_files_from_hand_back_as_one_cluster() {
    let mut fleet = with_only_etcds_files().await;
    fleet.servers.iter_mut().for_each(|server| server.give(&["--initial-cluster-state=existing"]));

    fleet.start(&[0, 1, 2]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert_eq!(fleet.get(0, "a").await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_back_gives_the_same_files_on_each_member_and_at_each_time() {
    let fleet = handed_back().await;
    let first = etcd_files(&fleet.servers[0]);
    assert!(fleet.servers.iter().all(|server| etcd_files(server)[0] == first[0]));

    undo_hand_back(&fleet.servers[0]);
    hand_back(&fleet.servers[0], &fleet.servers[2].scratch().join("newest.db"));
    assert!(etcd_files(&fleet.servers[0]) == first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_were_handed_back_refuse_to_start_until_that_is_undone() {
    let mut fleet = handed_back().await;
    for nth in 0..3 {
        let before = etcd_files(&fleet.servers[nth]);
        fleet.check_no_start(nth, "it was handed back to etcd").await;
        assert!(etcd_files(&fleet.servers[nth]) == before);
        undo_hand_back(&fleet.servers[nth]);
    }

    fleet.start(&[0, 1, 2]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert_eq!(fleet.get(0, "a").await.unwrap(), "1");
}
