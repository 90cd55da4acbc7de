//! Starts with empty directories, old flags and absent colleagues.

use std::net::{TcpListener, TcpStream};

use etcd_client::{ConnectOptions, MemberAddOptions};
use kit::support::server::{Server, free_port};

use super::fleet::{Fleet, check_refusal, eventually};

/// Shortens the wait of a new directory for callers.
const QUICK: &[&str] = &["--election-timeout=500", "--heartbeat-interval=50"];

/// A single node with peer URLs and the key `a`.
async fn seed() -> Fleet {
    let mut fleet = Fleet::default();
    fleet.prepare("http", QUICK).await;
    fleet.start(&[0]).await;
    fleet.put(0, "a", "1").await;
    fleet
}

pub(super) async fn refusal_of_go_client(server: &Server, call: &str) -> String {
    let mut client = tonic::client::Grpc::new(server.endpoint().connect().await.unwrap());
    let mut request = tonic::Request::new(());
    request.metadata_mut().insert("client-api-version", "3.7".parse().unwrap());

    client.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    client.unary(request, format!("/{call}").parse().unwrap(), codec).await.unwrap_err().message().to_owned()
}

async fn member_count(fleet: &Fleet, nth: usize) -> usize {
    eventually(async || fleet.client(nth).await.member_list().await).await.members().len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_becomes_a_member_within_the_call_and_keeps_writes_and_logins() {
    let fleet = seed().await;
    let mut client = fleet.client(0).await;
    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let login = ConnectOptions::new().with_user("root", "secret");
    let mut client = etcd_client::Client::connect([fleet.servers[0].url()], Some(login)).await.unwrap();
    let id = client.status().await.unwrap().header().unwrap().member_id();

    let mut writer = client.clone();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let writing = tokio::spawn(async move {
        let mut acknowledged = Vec::new();
        for key in (0..).map(|number| format!("k{number}")).take_while(|_| !*stopped.borrow()) {
            if writer.put(key.as_str(), "", None).await.is_ok() {
                acknowledged.push(key);
            }
        }
        acknowledged
    });
    eventually(async || client.get("k3", None).await.unwrap().kvs().first().map(drop).ok_or("not yet")).await;
    let unstarted = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", unstarted.local_addr().unwrap());
    let added = client.member_add([url], Some(MemberAddOptions::new().with_is_learner())).await.unwrap();
    stop.send_replace(true);

    assert_eq!(added.member_list().len(), 2);
    assert_eq!(client.status().await.unwrap().header().unwrap().member_id(), id);
    assert_eq!(client.member_list().await.unwrap().members().len(), 2);
    check_refusal(client.member_promote(added.member().unwrap().id()).await, "in sync with leader");
    for key in writing.await.unwrap() {
        assert_eq!(client.get(key.as_str(), None).await.unwrap().count(), 1, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_voter_whose_second_never_starts_names_the_way_out() {
    let mut fleet = seed().await;
    let unstarted = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", unstarted.local_addr().unwrap());
    fleet.client(0).await.member_add([url.as_str()], None).await.unwrap();

    let line = fleet.servers[0].await_line("has not joined yet").await;
    assert!(line.contains(&url) && line.contains("--force-new-cluster"), "{line}");

    fleet.stop(0).await;
    fleet.servers[0].give(&["--force-new-cluster"]);
    fleet.start(&[0]).await;
    assert_eq!((fleet.get(0, "a").await.as_deref(), member_count(&fleet, 0).await), (Some("1"), 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_member_does_not_serve_an_empty_volume() {
    let mut fleet = seed().await;
    fleet.grow(0).await;
    fleet.grow(0).await;
    fleet.stop(0).await;
    std::fs::remove_dir_all(fleet.servers[0].data()).unwrap();
    fleet.put(1, "b", "2").await;
    fleet.servers[0].give(&["--election-timeout=5000"]);
    for flags in [&[][..], &["--replicated"]] {
        fleet.servers[0].give(flags);
        fleet.check_no_start(0, "expects its member").await;
        assert!(!fleet.servers[0].data().exists());
    }
    assert_eq!(fleet.get(2, "a").await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_whose_url_another_cluster_adds_by_mistake_serves_on() {
    let mut fleet = seed().await;
    let mistyped = fleet.prepare("http", QUICK).await;
    fleet.start(&[1]).await;
    fleet.put(1, "own", "1").await;
    let learner = Some(etcd_client::MemberAddOptions::new().with_is_learner());
    fleet.client(0).await.member_add([mistyped], learner).await.unwrap();
    fleet.servers[1].await_line("serves on").await;
    assert_eq!(fleet.get(1, "own").await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_of_a_former_member_gives_way_to_the_cluster_that_grew_from_it() {
    let mut fleet = seed().await;
    for flag in ["--replicated", "--replicated=false"] {
        fleet.stop(0).await;
        let mut converting = Server::prepare(&[flag]).on(fleet.servers[0].data());
        converting.start_again().await;
        converting.terminate();
        assert!(converting.wait().await.success());
        fleet.start(&[0]).await;
    }
    fleet.stop(0).await;
    let (data, copy) = (fleet.servers[0].data(), fleet.servers[0].scratch().join("copy"));
    assert!(std::process::Command::new("cp").arg("-a").arg(&data).arg(&copy).status().unwrap().success());
    fleet.start(&[0]).await;
    fleet.grow(0).await;
    fleet.servers[0].kill();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    fleet.check_no_start(0, "expects its member").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_of_one_that_is_called_late_stops_for_good() {
    let mut fleet = seed().await;
    fleet.grow(0).await;
    fleet.servers.iter_mut().for_each(Server::kill);
    std::fs::remove_dir_all(fleet.servers[0].data()).unwrap();
    fleet.servers[0].give(&["--replicated"]);
    fleet.start(&[0]).await;
    fleet.servers[1].spawn();
    assert_eq!(fleet.servers[0].wait().await.code(), Some(1));
    fleet.servers[1].kill();
    fleet.check_no_start(0, "expects its member").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_directory_that_is_called_late_stops_for_good() {
    let mut fleet = seed().await;
    fleet.grow(0).await;
    fleet.servers.iter_mut().for_each(Server::kill);
    std::fs::remove_dir_all(fleet.servers[0].data()).unwrap();
    fleet.start(&[0]).await;
    fleet.put(0, "b", "2").await;
    fleet.servers[1].spawn();
    assert_eq!(fleet.servers[0].wait().await.code(), Some(1));
    fleet.servers[1].kill();
    fleet.check_no_start(0, "expects its member").await;
    std::fs::remove_file(fleet.servers[0].data().join("never-vote")).unwrap();
    fleet.start(&[0]).await;
    assert_eq!(fleet.get(0, "b").await.unwrap(), "2");

    // By now it is a node with a keyspace of its own.
    fleet.servers[1].spawn();
    fleet.servers[0].await_line("serves on").await;
    fleet.put(0, "c", "3").await;
}

#[tokio::test]
async fn a_new_directory_refuses_a_list_without_its_name() {
    let mut fleet = Fleet::default();
    let url = fleet.prepare("http", &[]).await;
    fleet.servers[0].give(&[&format!("--initial-cluster=other={url}")]);
    fleet.check_no_start(0, "lacks this member").await;
    assert!(!fleet.servers[0].data().exists());
}

#[tokio::test]
async fn a_single_node_serves_without_its_peer_port_and_says_why_it_cannot_grow() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", taken.local_addr().unwrap());
    let server = Server::start(&["--listen-peer-urls", &url]).await;
    let mut client = etcd_client::Client::connect([server.url()], None).await.unwrap();
    check_refusal(client.member_add([url.as_str()], None).await, "cannot listen on");

    let address = format!("127.0.0.1:{}", free_port());
    let _server = Server::start(&["--listen-peer-urls", &format!("http://{address}"), "--replicated=false"]).await;
    assert!(TcpStream::connect(address).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn force_is_refused_beside_a_majority_and_without_a_state() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.stop(0).await;
    fleet.servers[0].give(&["--force-new-cluster"]);
    fleet.check_no_start(0, "refused while a quorum answers").await;
    // A supervisor's next try must not force, even while the others are away.
    fleet.stop(1).await;
    fleet.stop(2).await;
    fleet.servers[0].spawn();
    fleet.servers[0].await_line("has no effect").await;
    fleet.start(&[1, 2]).await;
    fleet.put(0, "a", "1").await;
    fleet.stop(0).await;
    let note = fleet.servers[0].data().join("forced");
    std::fs::remove_file(&note).unwrap();
    fleet.servers[0].give(&["--replicated=false"]);
    fleet.check_no_start(0, "refused while a quorum answers").await;
    std::fs::remove_file(&note).unwrap();
    std::fs::remove_file(fleet.servers[0].data().join("base.redb")).unwrap();
    fleet.servers[0].give(&["--replicated"]);
    fleet.check_no_start(0, "base.redb is missing").await;
    assert_eq!(member_count(&fleet, 1).await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn force_left_in_the_flags_spares_a_cluster_that_has_grown_again() {
    let mut fleet = seed().await;
    fleet.grow(0).await;
    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.servers[0].give(&["--force-new-cluster"]);
    fleet.start(&[0]).await;
    fleet.grow(0).await;
    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.servers[0].spawn();
    fleet.servers[0].await_line("left from an earlier start").await;
    fleet.start(&[2]).await;
    assert_eq!(member_count(&fleet, 0).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_stays_out_after_the_way_to_a_single_node_and_back() {
    let mut fleet = seed().await;
    fleet.grow(0).await;
    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.servers[0].give(&["--force-new-cluster", "--replicated=false"]);
    fleet.start(&[0]).await;
    fleet.stop(0).await;
    fleet.servers[0].give(&["--force-new-cluster=false", "--replicated"]);
    fleet.start(&[0]).await;
    fleet.check_no_start(1, "permanently removed from the cluster").await;
    assert_eq!(fleet.get(0, "a").await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founders_may_spell_their_urls_otherwise_and_a_late_one_is_told_to_join() {
    let mut fleet = Fleet::default();
    let mut entries = Vec::new();
    for nth in 0..3 {
        entries.push(format!("m{nth}={}", fleet.prepare("http", QUICK).await.replace("127.0.0.1", "localhost")));
    }
    for (nth, listed) in [(0, 2), (1, 2), (2, 3)] {
        fleet.servers[nth].give(&[&format!("--initial-cluster={}", entries[..listed].join(","))]);
    }
    fleet.start(&[0, 1]).await;
    let mut client = fleet.client(0).await;
    eventually(async || client.member_add([entries[2].trim_start_matches("m2=")], None).await).await;
    fleet.check_no_start(2, "start with --initial-cluster-state=existing").await;
    fleet.servers[2].give(&["--initial-cluster-state=existing"]);
    fleet.start(&[2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_for_a_copy_runs_the_same_program_and_finds_members_that_have_moved() {
    let mut fleet = Fleet::bootstrap("http", &["--recent-bytes=262144", "--segment-bytes=262144"]).await;
    let [leader, follower, absent] = fleet.roles().await;
    fleet.stop(absent).await;
    for nth in [leader, follower] {
        let id = fleet.id(nth).await;
        let url = format!("http://127.0.0.1:{}", free_port());
        eventually(async || fleet.client(nth).await.member_update(id, [url.clone()]).await).await;
        fleet.stop(nth).await;
        fleet.servers[nth].give(&["--listen-peer-urls", &url]);
        fleet.start(&[nth]).await;
    }
    let mut client = fleet.client(leader).await;
    for number in 0..40 {
        eventually(async || client.put(number.to_string(), vec![7; 100_000], None).await).await;
    }

    let server = &mut fleet.servers[absent];
    let program = server.scratch().join("sternpost");
    // Another process copies it: a file that this one has open for writing cannot be run.
    assert!(std::process::Command::new("cp").args([&server.program, &program]).status().unwrap().success());
    server.program.clone_from(&program);
    server.spawn();
    std::fs::remove_file(&program).unwrap();
    std::fs::write(&program, "a newer release").unwrap();
    assert_eq!(server.answers_or_ends().await, None);
    server.await_line("fetched the state").await;
    let name = std::fs::read_to_string(format!("/proc/{}/comm", server.pid().as_raw_nonzero())).unwrap();
    assert_eq!(name, "sternpost\n");
    fleet.check_equal(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_with_other_flags_does_not_stop_the_majority() {
    for missing in [None, Some(1), Some(2)] {
        let mut fleet = Fleet::default();
        for _ in 0..3 {
            fleet.prepare("http", &[]).await;
        }
        let all = fleet.initial_cluster();
        fleet.servers.iter_mut().for_each(|server| server.give(&[&all]));
        let short_list = |missing: usize| format!("--initial-cluster={}", all.splitn(missing + 1, ',').last().unwrap());
        fleet.servers[2].give(&[&missing.map_or("--initial-cluster-token=other".to_owned(), short_list)]);
        fleet.servers[2].spawn();
        fleet.servers[2].await_line(if missing == Some(2) { "ready to serve" } else { "cannot be reached" }).await;

        fleet.start(&[0, 1]).await;
        fleet.put(0, "a", "1").await;
        assert!(fleet.servers[0].log().contains("a founder has another --initial-cluster"));
    }
}
