//! Members that lost their disk, their quorum, or touch with the log.

use std::process::Command;

use kit::size;
use kit::support::program::verify;

use super::fleet::{Fleet, check_refusal, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_is_refused_and_replaced() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(2, "a", "1").await;
    let (id, mut client) = (fleet.id(2).await, fleet.client(0).await);
    fleet.servers[2].kill();
    for state in ["new", "existing"] {
        std::fs::remove_dir_all(fleet.servers[2].data()).unwrap();
        fleet.servers[2].give(&["--initial-cluster-state", state]);
        fleet.check_no_start(2, "has already been bootstrapped").await;
        assert!(fleet.servers[2].log().contains("an empty directory and --initial-cluster-state=existing"));
    }
    eventually(async || client.member_remove(id).await).await;
    check_refusal(client.member_remove(id).await, "member not found");
    fleet.grow(0).await;
    fleet.servers[0].kill();
    fleet.put(3, "b", "2").await;
    assert_eq!(fleet.get(3, "a").await.unwrap(), "1");
    fleet.check_equal(&[1, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_far_behind_fetches_the_state_by_itself() {
    let mut fleet = Fleet::bootstrap("http", &["--recent-bytes=262144", "--segment-bytes=262144"]).await;
    let [leader, _, absent] = fleet.roles().await;
    fleet.servers[absent].kill();
    let mut client = fleet.client(leader).await;
    for frame in 0..size(1500, 5000, 200_000) {
        eventually(async || client.put(frame.to_string(), vec![7; 2000], None).await).await;
    }
    fleet.start(&[absent]).await;
    fleet.servers[absent].await_line("fetched the state").await;
    fleet.check_equal(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_member_goes_on_alone_only_by_force() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(0, "a", "1").await;
    fleet.servers.iter_mut().for_each(|server| server.kill());
    verify(&fleet.servers[0].data());
    fleet.servers[0].give(&["--replicated=false"]);
    fleet.check_no_start(0, "the cluster has other members").await;
    fleet.servers[0].give(&["--replicated", "--force-new-cluster"]);
    fleet.start(&[0]).await;
    assert_eq!(fleet.get(0, "a").await.unwrap(), "1");
    assert_eq!(fleet.client(0).await.member_list().await.unwrap().members().len(), 1);
    fleet.check_no_start(1, "permanently removed from the cluster").await;
    fleet.servers[1].await_line("or with --rejoin").await;
    fleet.grow(0).await;
    fleet.check_equal(&[0, 3]).await;
}

/// Release 0.2.0 wrote `format1`: a cluster of one, killed after 20 puts, the last of them in its log alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_of_a_member_of_an_earlier_release_opens_whole() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", &[]).await;
    let (stored, data) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/members/format1"), fleet.servers[0].data());
    assert!(Command::new("cp").args(["-r", stored]).arg(&data).status().unwrap().success());
    fleet.start(&[0]).await;
    for number in 1..=20 {
        assert_eq!(fleet.get(0, &format!("k{number}")).await, Some(format!("v{number}")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_absent_member_forgets_too_and_a_new_one_gets_the_history() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    for (key, value) in [("a", "old"), ("secret", "old"), ("a", "new"), ("secret", "new")] {
        fleet.put(2, key, value).await;
    }
    fleet.stop(2).await;
    // The command fails, because it cannot erase the files of the absent member.
    eventually(async || {
        Some(fleet.servers[0].run("forget secret").unwrap_err()).filter(|line| line.contains("(m2)")).ok_or("not named")
    })
    .await;
    fleet.start(&[2]).await;
    fleet.grow(0).await;
    for server in &fleet.servers {
        assert_eq!(eventually(async || server.run("show a --at 2 -o raw")).await, "old");
        assert!(!eventually(async || server.run("history secret")).await.contains("old"));
    }
}
