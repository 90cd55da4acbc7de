//! Whatever a release stored opens whole: a single node and a cluster of each, killed with writes in the WAL alone.
//!
//! `tests/support/releases/make-sample` has written the samples, and lists their revisions.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use etcd_client::{
    Client, ConnectOptions, EventType, GetOptions, KeyValue, LeaseTimeToLiveOptions, PermissionType, WatchOptions,
};
use kit::support::program::{Run, number, sternpost, verify};
use kit::support::server::Server;

use super::fleet::{check_refusal, eventually};

const FLAGS: &[&str] = &["--history-retention=876000h", "--ballast-bytes=0", "--bcrypt-cost=4"];
const FLUSHED_REVISION: i64 = 8;
const COMPACTED_REVISION: i64 = 8;
const LAST_REVISION: i64 = 13;
const TTL_SECONDS: i64 = 1_000_000_000;

/// A key with its value, its `create_revision`, its `mod_revision` and its `version`.
type Version = (String, String, [i64; 3]);

fn version(key: &str, value: &str, triple: [i64; 3]) -> Version {
    (key.to_owned(), value.to_owned(), triple)
}

fn version_of(kv: &KeyValue) -> Version {
    version(kv.key_str().unwrap(), kv.value_str().unwrap(), [kv.create_revision(), kv.mod_revision(), kv.version()])
}

fn large(word: &str) -> String {
    format!("{word}\n").chars().cycle().take(100_000).collect()
}

/// Each file with its bytes, and each folder.
fn entries_below(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut entries = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            entries.extend(entries_below(&path));
            entries.insert(path, None);
        } else {
            entries.insert(path.clone(), Some(std::fs::read(path).unwrap()));
        }
    }
    entries
}

fn unpack(minor: u16, kind: &str) -> tempfile::TempDir {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/support/releases/0.{minor}.0-{kind}.tar.gz"));
    let dir = tempfile::tempdir().unwrap();
    Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir.path()).run().printed();
    dir
}

async fn log_in(server: &Server, user: &str, password: &str) -> Client {
    let login = ConnectOptions::new().with_user(user, password);
    eventually(async || Client::connect([server.url()], Some(login.clone())).await).await
}

async fn keys_at(root: &mut Client, revision: i64) -> Vec<Version> {
    let options = GetOptions::new().with_all_keys().with_revision(revision);
    let found = eventually(async || root.get("", Some(options.clone())).await).await;
    assert_eq!(found.header().unwrap().revision(), LAST_REVISION);
    found.kvs().iter().map(version_of).collect()
}

async fn check_keys(root: &mut Client) {
    let large_flushed = version("large/flushed", &large("flushed"), [5, 5, 1]);
    let leased_flushed = version("leased/flushed", "1", [7, 7, 1]);
    let oldest = [version("colour", "blue", [2, 8, 3]), large_flushed.clone(), leased_flushed.clone()];
    let newest = [
        version("colour", "black", [2, 13, 4]),
        version("jobs/2", "dry", [9, 9, 1]),
        large_flushed,
        version("large/logged", &large("logged"), [10, 10, 1]),
        leased_flushed,
        version("leased/logged", "2", [12, 12, 1]),
    ];
    assert_eq!(keys_at(root, 0).await, newest);
    assert_eq!(keys_at(root, COMPACTED_REVISION).await, oldest);

    let compacted = GetOptions::new().with_revision(COMPACTED_REVISION - 1).with_serializable();
    check_refusal(root.get("colour", Some(compacted)).await, "has been compacted");
}

async fn check_changes(root: &mut Client) {
    let expected = [
        (EventType::Put, version("jobs/1", "paint", [9, 9, 1])),
        (EventType::Put, version("jobs/2", "dry", [9, 9, 1])),
        (EventType::Put, version("large/logged", &large("logged"), [10, 10, 1])),
        (EventType::Delete, version("jobs/1", "", [0, 11, 0])),
        (EventType::Put, version("leased/logged", "2", [12, 12, 1])),
        (EventType::Put, version("colour", "black", [2, 13, 4])),
    ];

    let options = WatchOptions::new().with_all_keys().with_start_revision(COMPACTED_REVISION + 1);
    let mut watch = eventually(async || root.watch("", Some(options.clone())).await).await;
    let mut seen = Vec::new();
    while seen.len() < expected.len() {
        let message = tokio::time::timeout(Duration::from_secs(60), watch.message()).await.unwrap().unwrap().unwrap();
        seen.extend(message.events().iter().map(|event| (event.event_type(), version_of(event.kv().unwrap()))));
    }
    assert_eq!(seen, expected);
}

async fn check_leases(root: &mut Client) {
    assert_eq!(eventually(async || root.leases().await).await.leases().len(), 2);
    for key in ["leased/flushed", "leased/logged"] {
        let id = eventually(async || root.get(key, None).await).await.kvs()[0].lease();
        let with_keys = LeaseTimeToLiveOptions::new().with_keys();
        let lease = eventually(async || root.lease_time_to_live(id, Some(with_keys.clone())).await).await;

        assert_eq!(lease.keys(), [key.as_bytes()]);
        assert_eq!(lease.granted_ttl(), TTL_SECONDS);
        assert!(lease.ttl() > 0, "{lease:?}");
    }
}

async fn check_users(server: &Server, root: &mut Client) {
    assert_eq!(eventually(async || root.user_list().await).await.users(), ["alice", "bob", "root"]);
    assert_eq!(eventually(async || root.user_get("alice").await).await.roles(), ["painter"]);
    let permissions = eventually(async || root.role_get("painter").await).await.permissions();
    let permissions: Vec<_> = permissions.iter().map(|permission| (permission.get_type(), permission.key())).collect();
    assert_eq!(permissions, [(PermissionType::Read as i32, &b"colour"[..])]);

    // A serializable read is not failed by an election.
    let local = || Some(GetOptions::new().with_serializable());
    assert_eq!(log_in(server, "alice", "first").await.get("colour", local()).await.unwrap().count(), 1);
    check_refusal(log_in(server, "bob", "second").await.get("colour", local()).await, "permission denied");
    let mut stranger = Client::connect([server.url()], None).await.unwrap();
    check_refusal(stranger.get("colour", local()).await, "user name is empty");
}

/// 0.1.0 had no users.
async fn root_of(minor: u16, server: &Server) -> Client {
    if minor == 1 {
        Client::connect([server.url()], None).await.unwrap()
    } else {
        log_in(server, "root", "secret").await
    }
}

async fn check_state(minor: u16, server: &Server) {
    let mut root = root_of(minor, server).await;
    check_keys(&mut root).await;
    check_changes(&mut root).await;
    check_leases(&mut root).await;
    if minor > 1 {
        check_users(server, &mut root).await;
    }
}

/// The first compaction was flushed, and the second was in the WAL alone.
async fn check_kept_history(server: &Server) {
    for (what, value) in [("colour --at 2", "red"), ("colour --at 7", "green"), ("gone --at 4", "soon")] {
        let line = format!("show {what} -o raw --user root:secret");
        assert_eq!(eventually(async || server.run(&line)).await, value);
    }
}

/// Returns the exported snapshot.
fn verify_and_export(server: &Server) -> PathBuf {
    let before = entries_below(&server.data());
    let snapshot = server.scratch().join("export.db");

    assert_eq!(number(&verify(&server.data()), "base_revision"), FLUSHED_REVISION);
    let exported = sternpost("export etcd --data-dir").arg(server.data()).arg(&snapshot).run().printed();
    assert_eq!(number(&exported, "revision"), LAST_REVISION);

    assert!(entries_below(&server.data()) == before, "verify or export has changed {:?}", server.data());
    snapshot
}

async fn check_snapshot(minor: u16, snapshot: &Path) {
    let mut server = Server::prepare(FLAGS);
    sternpost("import etcd --data-dir").arg(server.data()).arg(snapshot).run().printed();
    server.start_again().await;
    check_state(minor, &server).await;
}

async fn check_servers(minor: u16, servers: &mut [Server]) {
    let snapshots: Vec<_> = servers.iter().map(verify_and_export).collect();
    check_snapshot(minor, &snapshots[0]).await;

    // The first start converts the directory, and the second reads what the first has stored.
    for _ in 0..2 {
        servers.iter_mut().for_each(Server::spawn);
        for server in servers.iter_mut() {
            assert_eq!(server.answers_or_ends().await, None, "{}", server.log());
        }

        for server in servers.iter() {
            check_state(minor, server).await;
            // 0.1.0 kept no history.
            if minor > 1 {
                check_kept_history(server).await;
            }
            let mut root = root_of(minor, server).await;
            assert_eq!(eventually(async || root.member_list().await).await.members().len(), servers.len());
        }

        servers.iter().for_each(Server::terminate);
        for server in servers.iter_mut() {
            assert!(server.wait().await.success(), "{}", server.log());
            assert_eq!(number(&verify(&server.data()), "base_revision"), LAST_REVISION);
        }
    }
}

async fn check_single_node(minor: u16) {
    let dir = unpack(minor, "single");
    let mut server = Server::prepare(FLAGS).on(dir.path().join("m1"));
    server.give(&["--name=m1"]);
    check_servers(minor, &mut [server]).await;
}

async fn check_members(minor: u16) {
    // The members have stored their peer URLs. The port below theirs is a lock against another run of this test.
    let lock_port = 31_000 + 10 * minor;
    let _lock = eventually(async || TcpListener::bind(("127.0.0.1", lock_port))).await;

    let dir = unpack(minor, "members");
    let mut servers = [1, 2, 3].map(|nth| {
        let port = lock_port + nth;
        drop(TcpListener::bind(("127.0.0.1", port)).expect("the peer port of a sample is free"));

        let url = format!("http://127.0.0.1:{port}");
        let mut server = Server::prepare(FLAGS).on(dir.path().join(format!("m{nth}")));
        server.give(&["--name", &format!("m{nth}"), "--listen-peer-urls", &url, "--initial-advertise-peer-urls", &url]);
        server
    });
    check_servers(minor, &mut servers).await;
}

#[tokio::test]
async fn a_start_that_fails_after_an_upgrade_says_so() {
    let dir = unpack(5, "single");
    let mut server = Server::prepare(FLAGS).on(dir.path().join("m1"));
    // A start removes a file of this name, and cannot remove a folder.
    std::fs::create_dir(server.data().join("forced")).unwrap();

    server.spawn();
    assert!(server.answers_or_ends().await.is_some(), "{}", server.log());
    assert!(server.log().contains("failed after it began to upgrade the files"), "{}", server.log());
}

macro_rules! releases {
    ($($name:ident: $minor:literal,)*) => {$(
        #[tokio::test]
        async fn $name() {
            check_single_node($minor).await;
            // 0.1.0 had no members.
            if $minor > 1 {
                check_members($minor).await;
            }
        }
    )*};
}

releases! {
    the_directory_of_0_1_0_opens_whole: 1,
    the_directories_of_0_2_0_open_whole: 2,
    the_directories_of_0_3_0_open_whole: 3,
    the_directories_of_0_4_0_open_whole: 4,
    the_directories_of_0_5_0_open_whole: 5,
    the_directories_of_0_6_0_open_whole: 6,
    the_directories_of_0_7_0_open_whole: 7,
    the_directories_of_0_8_0_open_whole: 8,
    the_directories_of_0_9_0_open_whole: 9,
}
