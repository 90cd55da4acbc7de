//! Calls whose answers depend on another member.

use std::time::{Duration, Instant};

use etcd_client::{Client, ConnectOptions, GetOptions, PutOptions};
use kit::pki::TestCa;
use kit::support::page::{Metrics, ask, ask_with};

use super::fleet::{Fleet, check_refusal, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_lives_while_any_member_renews_it_and_ends_once() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, one, two] = fleet.roles().await;
    let mut client = fleet.client(one).await;
    let (lease, granted) = (client.lease_grant(4, None).await.unwrap().id(), Instant::now());
    client.put("a", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let ((mut keeper, mut renewals), mut pace) =
        (client.lease_keep_alive(lease).await.unwrap(), tokio::time::interval(Duration::from_millis(200)));
    for until in [5, 8] {
        while granted.elapsed().as_secs() < until {
            pace.tick().await;
            keeper.keep_alive().await.unwrap();
            assert_eq!(renewals.message().await.unwrap().unwrap().ttl(), 4);
        }
        assert!(fleet.client(two).await.lease_time_to_live(lease, None).await.unwrap().ttl() > 0);
        fleet.servers[leader].kill();
    }
    eventually(async || fleet.get(two, "a").await.map_or(Ok(()), Err)).await;
    assert_eq!(client.get("a", None).await.unwrap().header().unwrap().revision(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_majority_says_so() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [alone, one, two] = fleet.roles().await;
    let (url, mut patient) = (fleet.servers[alone].url(), fleet.client(alone).await);
    let mut strict = Client::connect([&url], Some(ConnectOptions::new().with_require_leader(true))).await.unwrap();
    fleet.put(alone, "a", "1").await;
    let mut watch = strict.watch("b", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    fleet.cut(&[(one, alone), (two, alone), (alone, one), (alone, two)]);
    check_refusal(patient.get("a", None).await, "request timed out");
    fleet.put(one, "a", "2").await;
    check_refusal(watch.message().await, "no leader");
    check_refusal(strict.get("a", None).await, "no leader");
    assert_eq!(patient.get("a", Some(GetOptions::new().with_serializable())).await.unwrap().kvs()[0].value(), b"1");
    assert_eq!(patient.status().await.unwrap().errors(), ["etcdserver: no leader"]);
    assert!(ask(&url, "GET", "/health").await.1.contains("RAFT NO LEADER"));
    assert_eq!((ask(&url, "GET", "/livez").await.0, ask(&url, "GET", "/readyz").await.0), (200, 503));
    Metrics::reach(&url, "etcd_server_has_leader", 0.0).await;
    fleet.cut(&[]);
    assert_eq!(fleet.get(alone, "a").await.unwrap(), "2");
    Metrics::reach(&url, "etcd_server_has_leader", 1.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_requires_a_leader_waits_three_election_timeouts_for_one() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, alone, other] = fleet.roles().await;
    let options = ConnectOptions::new().with_require_leader(true);
    let mut strict = Client::connect([fleet.servers[alone].url()], Some(options)).await.unwrap();
    let mut watch = strict.watch("b", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());

    let before_last_contact = Instant::now();
    fleet.put(alone, "a", "1").await;
    fleet.cut(&[(leader, alone), (other, alone), (alone, leader), (alone, other)]);
    check_refusal(watch.message().await, "no leader");

    // The member notices the loss after one election timeout, less a heartbeat. It then waits for three.
    let kept = before_last_contact.elapsed();
    assert!(kept >= Duration::from_millis(3800), "the watch has ended after {kept:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_holds_at_every_member_until_the_password_changes() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let mut client = fleet.client(0).await;
    client.user_add("root", "old", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let post = async |nth: usize, path: &str, token: &str, body: &str| {
        ask_with(
            &fleet.servers[nth].url(),
            &format!("POST /v3/{path} HTTP/1.0\r\nhost: a\r\nauthorization: {token}"),
            body,
        )
        .await
    };
    let (_, login) = post(1, "auth/authenticate", "", r#"{"name":"root","password":"old"}"#).await;
    let token = login.rsplit('"').nth(1).unwrap();
    let read = async |nth, token: &str| post(nth, "kv/range", token, r#"{"key":"YQ=="}"#).await.0;
    assert_eq!([read(0, token).await, read(2, token).await, read(2, &format!("x{token}")).await], [200, 200, 401]);
    assert_eq!(post(0, "auth/user/changepw", token, r#"{"name":"root","password":"new"}"#).await.0, 200);
    assert_eq!([read(1, token).await, read(2, token).await], [401, 401]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_mutual_tls_admit_only_their_own() {
    let (files, ca) = (tempfile::tempdir().unwrap(), TestCa::new("peers"));
    let flag = |name: &str, pem: &str| {
        std::fs::write(files.path().join(name), pem).unwrap();
        format!("--{name}={}", files.path().join(name).display())
    };
    let own = ca.server();
    let flags =
        [flag("peer-cert-file", &own.cert), flag("peer-key-file", &own.key), flag("peer-trusted-ca-file", &ca.pem)];
    let mut fleet =
        Fleet::bootstrap("https", &[&flags[0], &flags[1], &flags[2], "--peer-cert-allowed-cn=server"]).await;
    fleet.put(2, "a", "1").await;

    // A new key that does not fit breaks no new connection.
    flag("peer-key-file", &ca.server().key);
    std::fs::write(files.path().join("fitting"), &own.key).unwrap();
    fleet.servers[2].kill();
    fleet.servers[2].give(&[&format!("--peer-key-file={}", files.path().join("fitting").display())]);
    for server in &fleet.servers[..2] {
        server.await_line("the old ones stay in use").await;
    }
    fleet.start(&[2]).await;
    fleet.await_readiness(2, "ok").await;
    assert!(!fleet.servers[2].log().contains("still cannot call"));
    flag("peer-key-file", &own.key);

    // The others refuse its calls. It still takes part, over their connections to its valid server certificate.
    for (round, wrong) in [TestCa::new("strangers").server(), ca.client("guest")].iter().enumerate() {
        let server = &mut fleet.servers[2];
        server.kill();
        server.give(&[&flag("peer-client-cert-file", &wrong.cert), &flag("peer-client-key-file", &wrong.key)]);
        server.spawn();
        fleet.servers[0].await_nth_line("a member cannot call this one", round).await;

        // Its questions take those connections too.
        assert_eq!(fleet.servers[2].answers_or_ends().await, None);
        let mut client = fleet.client(2).await;
        let lease = eventually(async || client.lease_grant(60, None).await).await.id();
        eventually(async || client.lease_keep_alive(lease).await.map(drop)).await;
        check_refusal(client.member_add(["https://127.0.0.1:1"], None).await, "unhealthy cluster");
        let is_whole = |status: &String| !status.contains("is down");
        eventually(async || fleet.servers[2].run("status").ok().filter(is_whole).ok_or("members are down")).await;

        // New files need no restart.
        flag("peer-client-cert-file", &own.cert);
        flag("peer-client-key-file", &own.key);
        fleet.servers[0].await_nth_line("a member can call this one again", round).await;
        assert_eq!(fleet.get(2, "a").await.unwrap(), "1");
    }

    // Without a valid certificate in either direction, it stays out.
    let (stranger, server) = (TestCa::new("strangers").server(), &mut fleet.servers[2]);
    server.kill();
    flag("peer-client-cert-file", &stranger.cert);
    flag("peer-client-key-file", &stranger.key);
    for part in ["cert", "key"] {
        let file = files.path().join(format!("peer-client-{part}-file"));
        server.give(&[&format!("--peer-{part}-file={}", file.display())]);
    }
    server.spawn();
    server.await_line("a member cannot be reached").await;
    assert!(!server.log().contains("listening"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_their_own_certificates_compare_their_keys() {
    let fleet =
        Fleet::bootstrap("https", &["--peer-auto-tls", "--corrupt-check-time=100ms", "--log-level=debug"]).await;
    fleet.put(0, "a", "1").await;
    fleet.servers[1].await_line("compared the keys revision=2 members=3").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_passes_over_an_endpoint_without_a_leader() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(0, "/a", "of the members").await;
    fleet.servers[1].kill();
    fleet.servers[2].kill();
    let leaderless = fleet.servers[0].url();
    Metrics::reach(&leaderless, "etcd_server_has_leader", 0.0).await;
    // A single node stands in for the members that have a quorum.
    let sound = kit::support::server::Server::start(&[]).await;
    Client::connect([sound.url()], None).await.unwrap().put("/a", "of the node", None).await.unwrap();
    let shown = tokio::task::block_in_place(|| sound.run(&format!("show /a -o raw --endpoints {leaderless}")));
    assert_eq!(shown.unwrap(), "of the node");
}

#[tokio::test]
async fn a_member_serves_with_a_heartbeat_of_several_seconds() {
    let server = kit::support::server::Server::start(&[
        "--replicated",
        "--listen-peer-urls=http://127.0.0.1:0",
        "--heartbeat-interval=2500",
        "--election-timeout=12500",
    ])
    .await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let reply = client.put("a", "1", None).await.unwrap();
    assert_eq!(reply.header().unwrap().revision(), 2);
}

#[tokio::test]
async fn a_leader_without_followers_flushes_at_its_stop_whatever_its_election_timeout() {
    let mut fleet = Fleet::bootstrap("http", &["--heartbeat-interval=250", "--election-timeout=5000"]).await;
    let [leader, one, two] = fleet.roles().await;
    fleet.put(leader, "a", "1").await;

    for nth in [one, two, leader] {
        fleet.stop(nth).await;
    }
    assert!(!fleet.servers[leader].log().contains("without a complete flush"));
}
