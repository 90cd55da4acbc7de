//! The nested directories that release 0.4.0 wrote open whole.
//!
//! They are archives, because git keeps no empty folder such as `wal/`. Both keep their history for 100 years, and
//! their servers were killed after the put of `last`.

use std::path::Path;
use std::process::Command;

use etcd_client::{Client, LeaseTimeToLiveOptions};
use kit::support::program::{Run, verify};
use kit::support::server::Server;

use super::fleet::{Fleet, eventually};

const HISTORY: &str = "--history-retention=876000h";

fn unpack(name: &str, server: &Server) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/process/members").join(name);
    std::fs::create_dir(server.data()).unwrap();
    Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(server.data()).run().printed();
    verify(&server.data());
}

/// The revisions of this single node:
///
/// - 2 and 3: `quiet` is `red`, then `blue`; 4 and 5: `busy` is `deleted`, and is deleted;
/// - 6 to 36: more versions of `busy` than `--history-max-bytes` kept; compacted at 36; 37: `last`.
///
/// `etcdctl member update` gave it its peer URL.
#[tokio::test]
async fn a_stored_single_node_has_its_peer_url_and_the_deletion_of_a_busy_key() {
    let mut server = Server::prepare(&["--name=one", "--listen-peer-urls=http://127.0.0.1:0", HISTORY]);
    unpack("format1_nested_single.tar.gz", &server);
    server.start_again().await;

    let mut client = Client::connect([server.url()], None).await.unwrap();
    let list = client.member_list().await.unwrap();
    assert_eq!(list.members()[0].peer_urls(), ["http://127.0.0.1:33012"]);
    assert_eq!(client.get("last", None).await.unwrap().header().unwrap().revision(), 37);

    for (what, value) in [
        ("quiet --at 2", "red"),
        ("quiet", "blue"),
        ("busy --at 4", "deleted"),
        ("busy", "newest"),
        ("last", "in the log"),
    ] {
        assert_eq!(server.run(&format!("show {what} -o raw")).unwrap(), value);
    }
    let refusal = server.run("show busy --at 6").unwrap_err();
    assert!(refusal.contains("changed too often to be kept"), "{refusal}");
}

/// This cluster of one got `colour`, was restarted, and got `leased`. Then it logged lease checkpoints for 14 seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_member_with_lease_checkpoints_has_its_keys_and_its_lease() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", &[HISTORY]).await;
    unpack("format1_nested_member.tar.gz", &fleet.servers[0]);
    fleet.start(&[0]).await;

    for (key, value) in [("colour", "red"), ("leased", "yes"), ("last", "in the log")] {
        assert_eq!(fleet.get(0, key).await.unwrap(), value);
    }

    let mut client = fleet.client(0).await;
    let id = client.get("leased", None).await.unwrap().kvs()[0].lease();
    let with_keys = Some(LeaseTimeToLiveOptions::new().with_keys());
    let lease = eventually(async || client.lease_time_to_live(id, with_keys.clone()).await).await;
    assert_eq!(lease.keys(), [b"leased"]);
    assert_eq!(lease.granted_ttl(), 1_000_000_000);
}
