//! An old disk, or a copy, returns or says why.

use kit::support::page::Metrics;
use kit::support::server::{Server, free_port};

use super::fleet::{Fleet, eventually};
use super::rejoining::{REJOIN, bootstrapped};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_from_before_the_cluster_grew_never_serves_alone() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", REJOIN).await;
    fleet.start(&[0]).await;
    fleet.put(0, "a", "1").await;
    fleet.stop(0).await;
    let old = fleet.copy_of(0);

    fleet.start(&[0]).await;
    for _ in 0..2 {
        fleet.prepare("http", REJOIN).await;
    }
    let all = fleet.initial_cluster();
    fleet.servers.iter_mut().for_each(|server| server.give(&[&all]));
    fleet.resize(3, "1m").await.unwrap();
    fleet.start(&[1, 2]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.put(1, "b", "2").await;

    fleet.swap_in(0, &old);
    fleet.servers[0].spawn();
    fleet.servers[0].await_line("kept for a week").await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert_eq!(fleet.get(0, "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_obeys_the_force_although_it_has_the_file_forced() {
    async fn next_revision(fleet: &Fleet) -> i64 {
        fleet.client(0).await.put("a", "1", None).await.unwrap().header().unwrap().revision()
    }

    let mut fleet = Fleet::default();
    fleet.servers.push(Server::start(&["--force-new-cluster"]).await);
    // The file as releases up to 0.9.0 write it, which the next start completes.
    fleet.stop(0).await;
    let text = "--force-new-cluster has been used or refused, and has no effect while this file exists.\n\
                A start without the flag deletes the file.\n";
    std::fs::write(fleet.servers[0].data().join("forced"), text).unwrap();
    fleet.start(&[0]).await;
    assert_eq!(next_revision(&fleet).await, 2);

    for _ in 0..2 {
        fleet.stop(0).await;
        let old = fleet.copy_of(0);
        fleet.start(&[0]).await;
        let seen = next_revision(&fleet).await;
        fleet.stop(0).await;

        fleet.swap_in(0, &old);
        fleet.start(&[0]).await;
        let next = next_revision(&fleet).await;
        assert!(next > seen, "revision {next} follows {seen}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_disk_finds_the_successors_of_its_peers() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.stop(0).await;
    let old = fleet.copy_of(0);
    fleet.start(&[0]).await;

    for nth in [1, 2] {
        fleet.wipe(nth);
        fleet.start(&[nth]).await;
        fleet.await_voters(&[0, 1, 2]).await;
    }
    fleet.swap_in(0, &old);
    fleet.start(&[0]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert!(!fleet.servers[0].data().join("diverged").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_stays_out_while_its_member_is_down_and_gives_way_when_it_returns() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.stop(2).await;
    fleet.put(0, "b", "2").await;

    let mut copy = Server::prepare(REJOIN).on(fleet.copy_of(2));
    let advertised = format!("--initial-advertise-peer-urls={}", fleet.wiring.borrow().urls[2]);
    let elsewhere = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port());
    copy.give(&["--name=m2", &advertised, &elsewhere, &fleet.initial_cluster()]);
    copy.spawn();
    copy.await_line("stays out of the cluster").await;
    assert_eq!(Metrics::of(&copy.url()).await.value("etcd_server_has_leader"), 0.0);
    assert!(!copy.log().contains("sends over the connections from here"), "{}", copy.log());

    fleet.servers[2].spawn();
    fleet.await_voters(&[0, 1, 2]).await;
    assert_eq!(fleet.get(2, "b").await.as_deref(), Some("2"));
    eventually(async || {
        let log = copy.log();
        if log.contains("another server answers") || log.contains("was removed") { Ok(()) } else { Err(log) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_at_another_address_is_refused_until_its_member_is_updated() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    let id = fleet.id(2).await;
    fleet.stop(2).await;
    fleet.put(0, "b", "2").await;

    let url = format!("http://127.0.0.1:{}", free_port());
    fleet.servers[2].give(&["--listen-peer-urls", &url, "--initial-advertise-peer-urls", &url]);
    fleet.check_no_start(2, "do not lead to this server").await;
    assert!(fleet.servers[2].log().contains(&format!("member update {id:x} --peer-urls {url}")));

    eventually(async || fleet.client(0).await.member_update(id, [url.clone()]).await).await;
    fleet.start(&[2]).await;
    assert_eq!(fleet.get(2, "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_member_that_was_removed_has_the_urls_of_its_flags() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.remove_member(2, 0).await;
    fleet.servers[..2].iter_mut().for_each(Server::kill);

    fleet.servers[2].give(&["--force-new-cluster"]);
    fleet.start(&[2]).await;
    let url = fleet.wiring.borrow().urls[2].clone();
    assert_eq!(fleet.members(2).await[0].peer_urls(), [url]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_leftover_ends_a_member_that_was_forced_on_an_old_disk() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.stop(0).await;
    let old = fleet.copy_of(0);
    fleet.start(&[0]).await;
    for nth in [1, 2] {
        fleet.wipe(nth);
        fleet.start(&[nth]).await;
        fleet.await_voters(&[0, 1, 2]).await;
    }

    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.swap_in(0, &old);
    fleet.servers[0].give(&["--force-new-cluster"]);
    fleet.start(&[0]).await;
    fleet.put(0, "b", "2").await;

    fleet.servers[1].spawn();
    fleet.servers[1].await_line("it does not know this one yet").await;
    assert_eq!(fleet.get(0, "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_names_the_step_that_changes_its_stored_peer_urls() {
    let mut fleet = bootstrapped().await;
    fleet.stop(2).await;

    fleet.servers[2].give(&["--initial-advertise-peer-urls=http://127.0.0.1:1"]);
    fleet.servers[2].spawn();
    let line = fleet.servers[2].await_line("differs from the stored peer URLs").await;
    assert!(line.contains("sternpost member update") && line.contains("--peer-urls http://127.0.0.1:1"), "{line}");
}
