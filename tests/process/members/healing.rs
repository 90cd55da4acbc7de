//! A member that is cut off, stalls, differs or dies: the others serve on, and no client is misled.

use std::process::Command;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, PutOptions};
use kit::support::page::{Metrics, ask, ask_with};
use kit::support::server::{Server, free_port};
use kit::{size, skip};

use super::fleet::{Fleet, check_refusal, eventually};
use crate::volume::fixture::Volume;

async fn await_unready(server: &Server, reason: &str) {
    eventually(async || {
        let page = ask(&server.url(), "GET", "/readyz").await;
        if page.0 == 503 && page.1.contains(reason) { Ok(()) } else { Err(page) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_that_timed_out_at_a_member_that_is_cut_off_never_apply() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, alone, other] = fleet.roles().await;
    fleet.put(alone, "a", "first").await;
    let (mut putting, mut deleting) = (fleet.client(alone).await, fleet.client(alone).await);
    fleet.cut(&[(leader, alone), (other, alone), (alone, leader), (alone, other)]);
    let (put, deleted) = tokio::join!(putting.put("a", "dead", None), deleting.delete("b", None));
    check_refusal(put, "request timed out");
    check_refusal(deleted, "request timed out");
    fleet.put(leader, "a", "later").await;
    fleet.put(leader, "b", "later").await;
    fleet.cut(&[]);
    fleet.put(alone, "c", "behind all earlier writes of this member").await;
    assert_eq!([fleet.get(other, "a").await.unwrap(), fleet.get(other, "b").await.unwrap()], ["later"; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_another_database_file_fetches_a_copy_before_it_serves() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, odd, other] = fleet.roles().await;
    fleet.put(odd, "a", "right").await;
    for nth in [odd, other, leader] {
        fleet.stop(nth).await;
    }
    let peer_url = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port());
    let mut fork = Server::prepare(&["--force-new-cluster", &peer_url]);
    assert!(Command::new("cp").arg("-a").arg(fleet.servers[odd].data()).arg(fork.data()).status().unwrap().success());
    fork.start_again().await;
    Client::connect([fork.url()], None).await.unwrap().put("a", "wrong", None).await.unwrap();
    fork.terminate();
    assert!(fork.wait().await.success());
    // The member's log must reach beyond the other file.
    fleet.start(&[0, 1, 2]).await;
    for _ in 0..10 {
        fleet.put(odd, "b", "").await;
    }
    fleet.stop(odd).await;
    std::fs::copy(fork.data().join("base.redb"), fleet.servers[odd].data().join("base.redb")).unwrap();
    fleet.start(&[odd]).await;
    assert_eq!(fleet.get(odd, "a").await.unwrap(), "right");
    assert!(fleet.servers[odd].log().contains("differs from a quorum"));
    Metrics::reach(&fleet.servers[odd].url(), "sternpost_member_diverged_folders", 1.0).await;
    fleet.put(leader, "c", "").await;
    fleet.check_equal(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_full_volume_steps_aside_and_comes_back() {
    if size(0, 1, 1) == 0 || !Volume::can_be_made() {
        return skip("it needs STERNPOST_TEST_SIZE=long, and root to mount a tmpfs");
    }
    let volume = Volume::new();
    let mut fleet = Fleet::default();
    for _ in 0..3 {
        fleet.prepare("http", &["--recent-bytes=4MiB"]).await;
    }
    let small = fleet.servers.remove(0).on(volume.data());
    fleet.servers.insert(0, small);
    fleet.start_initial_members().await;
    let id = fleet.id(0).await;
    eventually(async || fleet.client(fleet.roles().await[0]).await.move_leader(id).await).await;
    let mut watch = fleet.client(0).await.watch("watched", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    volume.fill();
    let value = "x".repeat(500_000);
    for number in 0..60 {
        fleet.put(1, &format!("large{number}"), &value).await;
    }
    // Either the flush or the WAL meets the full volume first.
    check_refusal(watch.message().await, "; free space o");
    await_unready(&fleet.servers[0], "; free space o").await;
    fleet.leader_among(&[1, 2]).await;
    volume.remove_filler();
    fleet.check_equal(&[1, 0, 2]).await;
    Metrics::reach(&fleet.servers[0].url(), "sternpost_member_stalled", 0.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_outlives_the_member_that_issued_it() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, issuer, other] = fleet.roles().await;
    let mut client = fleet.client(leader).await;
    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let post = async |server: &Server, path: &str, token: &str, body: &str| {
        ask_with(&server.url(), &format!("POST /v3/{path} HTTP/1.0\r\nhost: a\r\nauthorization: {token}"), body).await
    };
    let login = post(&fleet.servers[issuer], "auth/authenticate", "", r#"{"name":"root","password":"secret"}"#).await.1;
    let token = login.rsplit('"').nth(1).unwrap();
    let reads = async |server: &Server| {
        eventually(async || match post(server, "kv/range", token, r#"{"key":"YQ=="}"#).await {
            (503, timeout) => Err(timeout),
            (code, _) => Ok(code),
        })
        .await
    };
    fleet.servers[issuer].kill();
    assert_eq!([reads(&fleet.servers[leader]).await, reads(&fleet.servers[other]).await], [200; 2]);
    fleet.start(&[issuer]).await;
    assert_eq!(reads(&fleet.servers[issuer]).await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_through_a_follower_keep_their_order_and_need_the_right_to_the_keys() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, _] = fleet.roles().await;
    let mut client = fleet.client(follower).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("a", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let ids: Vec<i64> = (1..=100).map(|number| if number % 2 == 0 { lease } else { number }).collect();
    let body: String = ids.iter().map(|id| format!("{{\"ID\":\"{id}\"}}\n")).collect();
    let answers =
        ask_with(&fleet.servers[follower].url(), "POST /v3/lease/keepalive HTTP/1.0\r\nhost: a", &body).await.1;
    assert_eq!(answers.lines().count(), ids.len());
    for (id, answer) in ids.iter().zip(answers.lines()) {
        assert!(answer.contains(&format!("\"ID\":\"{id}\"")), "{answer}");
        assert_eq!(answer.contains("\"TTL\":\"600\""), *id == lease, "{answer}");
    }
    let mut root = fleet.client(leader).await;
    for name in ["root", "ann"] {
        root.user_add(name, "secret", None).await.unwrap();
    }
    root.user_grant_role("root", "root").await.unwrap();
    root.auth_enable().await.unwrap();
    check_refusal(client.lease_keep_alive(lease).await.map(drop), "user name is empty");
    let options = ConnectOptions::new().with_user("ann", "secret").with_timeout(Duration::from_secs(30));
    let mut ann = Client::connect([fleet.servers[follower].url()], Some(options)).await.unwrap();
    check_refusal(ann.lease_keep_alive(lease).await.map(drop), "permission denied");
}
