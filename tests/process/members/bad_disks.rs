//! A hung or crowded disk costs only its own member.

use std::path::PathBuf;

use etcd_client::{Client, ConnectOptions, GetOptions, WatchOptions};
use kit::{size, skip};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fleet::{Fleet, check_refusal, eventually};
use super::leases::await_ttl_below;
use super::starts::refusal_of_go_client;
use crate::machine::stalls::FrozenVolume;
use crate::{machine, volume};

/// Three members. The first has this directory.
async fn bootstrapped_with(data: PathBuf, arguments: &[&str]) -> Fleet {
    let mut fleet = Fleet::default();
    for _ in 0..3 {
        fleet.prepare("http", arguments).await;
    }
    let first = fleet.servers.remove(0).on(data);
    fleet.servers.insert(0, first);
    fleet.start_initial_members().await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet
}

/// Renews at the first member as etcd's Go client does, which requires a leader and retries. Returns the TTL.
async fn renew_on_new_stream(fleet: &Fleet, lease: i64) -> i64 {
    let options = ConnectOptions::new().with_require_leader(true);
    let mut client = Client::connect([fleet.servers[0].url()], Some(options)).await.unwrap();
    let (mut renewals, mut answers) = eventually(async || client.lease_keep_alive(lease).await).await;
    renewals.keep_alive().await.unwrap();
    answers.message().await.unwrap().unwrap().ttl()
}

/// Renews at the first member's gateway, and then reads without a quorum on the same connection. Returns both answers.
async fn renew_and_read_as_json(fleet: &Fleet, lease: i64) -> String {
    let post = |path: &str, connection: &str, body: &str| {
        let length = body.len();
        format!(
            "POST /v3/{path} HTTP/1.1\r\nhost: a\r\nconnection: {connection}\r\ncontent-length: {length}\r\n\r\n{body}"
        )
    };
    let renewal = post("lease/keepalive", "keep-alive", &format!(r#"{{"ID":"{lease}"}}"#));
    let read = post("kv/range", "close", r#"{"key":"Yg==","serializable":true}"#);

    let mut stream = TcpStream::connect(fleet.servers[0].url().trim_start_matches("http://")).await.unwrap();
    stream.write_all((renewal + &read).as_bytes()).await.unwrap();
    let mut answers = String::new();
    stream.read_to_string(&mut answers).await.unwrap();
    answers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_with_a_hung_disk_refuses_calls_but_renews_leases_while_it_has_a_leader() {
    let Some(volume) = machine::volume_unless_small(machine::volume::Volume::create) else { return };
    let path = volume.path();
    let mut fleet = bootstrapped_with(path.join("data"), &[]).await;
    fleet.move_leader(1, &[0, 1, 2]).await;
    let mut client = fleet.client(0).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();
    let mut events = client.watch("c", None).await.unwrap();

    let frozen = FrozenVolume::freeze(&path);
    let revision = fleet.client(1).await.put("b", "1", None).await.unwrap().header().unwrap().revision();
    renewals.keep_alive().await.unwrap();
    let answer = answers.message().await.unwrap().unwrap();
    assert_eq!((answer.ttl(), answer.header().unwrap().revision()), (600, revision - 1));

    while let Ok(Some(_)) = events.message().await {}
    check_refusal(client.put("refused", "", None).await, "does not keep up");
    check_refusal(client.get("b", None).await, "does not keep up");
    for (nth, line) in [(0, "put a 1"), (1, "defrag --cluster"), (1, "member add d --peer-urls http://127.0.0.1:1")] {
        let refusal = String::from_utf8(fleet.servers[nth].client_command(line).output().unwrap().stderr).unwrap();
        assert!(["does not keep up", "first repair"].iter().any(|part| refusal.contains(part)), "{refusal}");
        assert!(!refusal.contains("may or may not"), "{refusal}");
    }
    let of_go_client = refusal_of_go_client(&fleet.servers[0], "etcdserverpb.KV/Put").await;
    assert_eq!(of_go_client, "there is no connection available");

    let serializable = Some(GetOptions::new().with_serializable());
    assert_eq!(client.get("b", serializable).await.unwrap().count(), 0);
    let json = renew_and_read_as_json(&fleet, lease).await;
    assert!(
        json.contains(r#""TTL":"600""#) && json.matches(&format!(r#""revision":"{}""#, revision - 1)).count() == 2,
        "{json}"
    );

    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), 600);

    fleet.client(1).await.lease_revoke(lease).await.unwrap();
    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), 0);

    fleet.stop(1).await;
    renewals.keep_alive().await.unwrap();
    check_refusal(answers.message().await, "request timed out");

    drop(frozen);
    assert_eq!(fleet.get(0, "b").await.as_deref(), Some("1"));
    assert_eq!(fleet.get(0, "refused").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_follower_renews_on_a_new_stream_and_under_a_new_leader() {
    let Some(volume) = machine::volume_unless_small(machine::volume::Volume::create) else { return };
    let path = volume.path();
    let fleet = bootstrapped_with(path.join("data"), &[]).await;
    fleet.move_leader(1, &[0, 1, 2]).await;

    // The follower may learn of the new leader after the transfer has ended. A linearizable read awaits that.
    eventually(async || fleet.client(0).await.get("a", None).await).await;

    // etcd's Go client requires a leader on every keep-alive stream.
    let options = ConnectOptions::new().with_require_leader(true);
    let mut client = Client::connect([fleet.servers[0].url()], Some(options)).await.unwrap();
    let lease = client.lease_grant(600, None).await.unwrap().id();
    let mut events = client.watch("c", None).await.unwrap();

    let _frozen = FrozenVolume::freeze(&path);
    fleet.put(1, "b", "1").await;
    while let Ok(Some(_)) = events.message().await {}

    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();
    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), 600);

    fleet.move_leader(2, &[1, 2]).await;
    assert_eq!(renew_on_new_stream(&fleet, lease).await, 600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_hung_disk_hands_over_and_renews_through_its_successor() {
    let Some(volume) = machine::volume_unless_small(machine::volume::Volume::create) else { return };
    let path = volume.path();
    let fleet = bootstrapped_with(path.join("data"), &[]).await;
    fleet.move_leader(0, &[0, 1, 2]).await;
    let mut client = fleet.client(0).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();

    let _frozen = FrozenVolume::freeze(&path);
    fleet.put(1, "b", "1").await;
    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), 600);

    fleet.servers[0].await_line("much slower than the followers'").await;
    fleet.leader_among(&[1, 2]).await;
    assert_eq!(renew_on_new_stream(&fleet, lease).await, 600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_that_cannot_sync_the_new_term_renews_no_revoked_lease() {
    let Some(volume) = machine::volume_unless_small(machine::volume::Volume::create) else { return };
    let path = volume.path();
    let fleet = bootstrapped_with(path.join("data"), &[]).await;
    fleet.move_leader(0, &[0, 1, 2]).await;
    let mut client = fleet.client(0).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    await_ttl_below(&mut client, lease, 598).await;
    let (mut renewals, mut answers) = client.lease_keep_alive(lease).await.unwrap();

    let _frozen = FrozenVolume::freeze(&path);
    let successor = fleet.id(1).await;
    // The answer waits for the disk.
    tokio::spawn(async move { client.move_leader(successor).await });
    let leader = fleet.leader_among(&[1, 2]).await;
    fleet.client(leader).await.lease_revoke(lease).await.unwrap();

    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_member_refuses_a_login_but_serves_the_renewals_and_watches_of_an_earlier_one() {
    let Some(volume) = machine::volume_unless_small(machine::volume::Volume::create) else { return };
    let path = volume.path();
    let fleet = bootstrapped_with(path.join("data"), &[]).await;
    fleet.move_leader(1, &[0, 1, 2]).await;

    let mut client = fleet.client(0).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();

    let login = ConnectOptions::new().with_user("root", "secret");
    let log_in = |nth: usize| Client::connect([fleet.servers[nth].url()], Some(login.clone()));
    let mut logged_in = log_in(0).await.unwrap();
    let mut events = logged_in.watch("c", None).await.unwrap();
    let mut writer = log_in(1).await.unwrap();

    let _frozen = FrozenVolume::freeze(&path);
    writer.put("b", "1", None).await.unwrap();
    while let Ok(Some(_)) = events.message().await {}

    // In etcd, this login times out.
    check_refusal(log_in(0).await.map(drop), "does not keep up");

    let (mut renewals, mut answers) = logged_in.lease_keep_alive(lease).await.unwrap();
    renewals.keep_alive().await.unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl(), 600);
    let mut events = logged_in.watch("c", None).await.unwrap();
    assert!(events.message().await.unwrap().unwrap().created());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_survives_a_compaction_while_its_only_member_is_stalled() {
    let Some(volume) = machine::volume_unless_small(machine::volume::Volume::create) else { return };
    let path = volume.path();
    let fleet = bootstrapped_with(path.join("data"), &[]).await;
    fleet.move_leader(1, &[0, 1, 2]).await;
    // The follower may learn of the new leader after the transfer has ended. A linearizable read awaits that.
    fleet.get(0, "a").await;
    let mut events = fleet.client(0).await.watch("b", None).await.unwrap();

    let frozen = FrozenVolume::freeze(&path);
    let first = fleet.client(1).await.put("b", "1", None).await.unwrap().header().unwrap().revision();
    fleet.put(1, "b", "2").await;
    fleet.client(1).await.compact(first + 1, None).await.unwrap();
    while let Ok(Some(_)) = events.message().await {}

    // The member cannot store the new term, so it may know no leader from here on.
    fleet.move_leader(2, &[1, 2]).await;
    let mut streams = Vec::new();
    for requires_leader in [false, true] {
        let options = ConnectOptions::new().with_require_leader(requires_leader);
        let mut client = Client::connect([fleet.servers[0].url()], Some(options)).await.unwrap();
        let resumed = Some(WatchOptions::new().with_start_revision(first));
        let mut events = eventually(async || client.watch("b", resumed.clone()).await).await;
        assert!(events.message().await.unwrap().unwrap().created());
        streams.push(events);
    }
    drop(frozen);

    for mut events in streams {
        let mut values = Vec::new();
        while values.len() < 2 {
            let message = events.message().await.unwrap().unwrap();
            assert_eq!(message.compact_revision(), 0);
            values.extend(message.events().iter().map(|event| event.kv().unwrap().value_str().unwrap().to_owned()));
        }
        assert_eq!(values, ["1", "2"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_a_replaced_member_yield_to_puts_only_while_the_others_serve() {
    if size(0, 1, 1) == 0 || !volume::fixture::Volume::can_be_made() {
        return skip("it needs STERNPOST_TEST_SIZE=long, and root to mount a tmpfs");
    }
    let volume = volume::fixture::Volume::new();
    let mut fleet = bootstrapped_with(volume.data(), &["--recent-bytes=1MiB", "--compress-values=false"]).await;
    let value = "x".repeat(100_000);
    let put = async |fleet: &Fleet, key: &str| fleet.client(0).await.put(key, value.as_str(), None).await;

    let replaced = volume.data().join(format!("replaced/{}", u32::MAX));
    let restart_beside_old_files = async |fleet: &mut Fleet| {
        fleet.stop(0).await;
        std::fs::create_dir_all(&replaced).unwrap();
        std::fs::write(replaced.join("base.redb"), vec![1; 28 << 20]).unwrap();
        fleet.start(&[0]).await;
    };

    restart_beside_old_files(&mut fleet).await;
    put(&fleet, "first").await.unwrap();
    assert!(replaced.exists(), "nothing needs their space yet");
    for number in 0..100 {
        put(&fleet, &number.to_string()).await.unwrap();
    }
    fleet.servers[0].await_line("because puts need their space").await;
    assert!(!replaced.exists());

    fleet.servers[2].kill();
    restart_beside_old_files(&mut fleet).await;
    fleet.servers[0].await_line("stay until the cluster is healthy").await;
    check_refusal(put(&fleet, "last").await, "database space exceeded");
    assert!(replaced.exists());

    fleet.start(&[2]).await;
    eventually(async || put(&fleet, "last").await).await;
    assert!(!replaced.exists());
}
