//! Somebody deletes or truncates the files of running servers.

use std::fs;
use std::path::PathBuf;

use etcd_client::{Client, GetOptions};
use kit::support::page::{Metrics, ask};
use kit::support::program::{Run, sternpost, verify};
use kit::support::server::Server;

use super::fleet::{Fleet, eventually};

fn segments(server: &Server) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(server.data().join("raft")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|kind| kind == "seg")).collect::<Vec<_>>().into_iter()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_outlast_the_loss_of_all_their_wals() {
    type Harm = fn(PathBuf);
    let harms: [(Harm, &str); 2] = [
        (|file| fs::remove_file(file).unwrap(), "has written it again"),
        (|file| fs::write(file, "").unwrap(), "begins a new WAL"),
    ];
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let mut keys = Vec::new();
    for (harm, report) in harms {
        keys.extend([format!("before: {report}"), format!("after: {report}")]);
        fleet.put(0, &keys[keys.len() - 2], "1").await;
        fleet.servers.iter().flat_map(segments).for_each(harm);

        fleet.put(1, &keys[keys.len() - 1], "1").await;
        for server in &fleet.servers {
            server.await_line(report).await;
            let is_whole = || segments(server).all(|file| file.metadata().is_ok_and(|found| found.len() >= 4 << 20));
            eventually(async || is_whole().then_some(()).ok_or("a truncated segment is left")).await;
        }
    }

    // This member stops before it has looked at its files.
    segments(&fleet.servers[0]).for_each(|file| fs::remove_file(file).unwrap());
    fleet.stop(0).await;

    fleet.servers[1..].iter_mut().for_each(Server::kill);
    fleet.servers.iter().for_each(|server| drop(verify(&server.data())));
    fleet.start(&[0, 1, 2]).await;
    for key in keys {
        assert_eq!(fleet.get(2, &key).await.as_deref(), Some("1"), "{key}");
    }
}

/// The server has the key `a`.
async fn check_last_copy(server: &mut Server) {
    // One step, so that the server finds no half of a directory.
    fs::rename(server.data(), server.scratch().join("gone")).unwrap();
    fs::remove_dir_all(server.scratch().join("gone")).unwrap();
    server.await_line("sternpost snapshot save").await;

    eventually(async || {
        let stalled = Metrics::of(&server.url()).await.samples.remove("sternpost_member_stalled");
        (stalled == Some(1.0)).then_some(()).ok_or(stalled)
    })
    .await;

    let mut client = Client::connect([server.url()], None).await.unwrap();
    client.put("b", "2", None).await.unwrap_err();
    assert!(!server.log().contains("while the server is stopped"), "{}", server.log());
    let found = client.get("a", Some(GetOptions::new().with_serializable())).await.unwrap();
    assert_eq!(found.kvs()[0].value(), b"1");
    for (page, code) in [("/readyz", 503), ("/health", 503), ("/livez", 200)] {
        assert_eq!(ask(&server.url(), "GET", page).await.0, code, "{page}");
    }

    let file = server.scratch().join("rescued.db");
    tokio::task::block_in_place(|| server.run(&format!("snapshot save --consistency=s {}", file.display()))).unwrap();
    let mut restored = Server::prepare(&[]);
    sternpost("snapshot restore").arg(file).arg("--data-dir").arg(restored.data()).run().printed();
    restored.start_again().await;
    assert_eq!(restored.run("show a -o raw").unwrap(), "1");
    assert!(server.exited().is_none() && !server.data().exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_without_its_directory_stays_readable() {
    let mut server = Server::start(&[]).await;
    server.run("put a 1").unwrap();
    check_last_copy(&mut server).await;
    assert!(server.run("get a").unwrap().contains('1'));

    for line in ["put c 3", "compact", "defrag"] {
        let complaint = server.run(line).unwrap_err();
        assert!(complaint.contains("was deleted") && complaint.contains("sternpost snapshot save"), "{complaint}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_its_directory_stays_readable_and_the_others_go_on() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, _] = fleet.roles().await;
    fleet.put(leader, "a", "1").await;
    check_last_copy(&mut fleet.servers[leader]).await;
    fleet.put(follower, "c", "3").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_its_directory_ends_its_watches_and_is_passed_over() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, _] = fleet.roles().await;
    fleet.put(follower, "a", "1").await;
    let mut watch = fleet.client(follower).await.watch("a", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());

    check_last_copy(&mut fleet.servers[follower]).await;
    watch.message().await.unwrap_err();
    assert!(fleet.client(follower).await.watch("a", None).await.is_err(), "it would never get an event");

    let both = format!("{},{}", fleet.servers[follower].url(), fleet.servers[leader].url());
    tokio::task::block_in_place(|| {
        sternpost("put b 2 --endpoints").arg(&both).run().printed();
        let status = sternpost("status --endpoints").arg(fleet.servers[leader].url()).run().text();
        assert!(status.contains("deleted, moved or replaced"), "{status}");
    });
}
