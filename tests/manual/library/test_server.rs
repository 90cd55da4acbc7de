//! `sternpost::testing::Server`, through a client that was written elsewhere.

use std::alloc::System;
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};
use std::net::TcpStream;
use std::time::Instant;

use etcd_client::{Client, GetOptions, WatchOptions};
use kit::pki::TestCa;
use sternpost::fs::sim::{CrashStyle, Fault, FaultKind, Op};
use sternpost::fs::{FileSystem, OpenMode};
use sternpost::testing::Server;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// This compiles only while the library brings no allocator of its own.
#[global_allocator]
static ALLOCATOR: System = System;

async fn client_of(server: &Server) -> Client {
    Client::connect([server.endpoint()], None).await.unwrap()
}

async fn simulated() -> Server {
    Server::builder().simulated_disk().start().await.unwrap()
}

async fn keys_of(server: &Server) -> BTreeSet<String> {
    let reply = client_of(server).await.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
    reply.kvs().iter().map(|kv| kv.key_str().unwrap().to_owned()).collect()
}

fn address_of(server: &Server) -> String {
    server.endpoint().split_once("://").unwrap().1.to_owned()
}

fn refuses_connections(address: &str) -> bool {
    TcpStream::connect(address).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

#[tokio::test]
async fn a_dropped_server_leaves_nothing_behind() {
    let server = Server::start().await;
    let mut client = client_of(&server).await;
    client.put("colour", "blue", None).await.unwrap();
    let _open_watch = client.watch("colour", None).await.unwrap();
    let mut connection = TcpStream::connect(address_of(&server)).unwrap();
    let dir = server.data_dir().to_owned();
    assert!(dir.join("base.redb").exists());

    drop(server);
    assert!(!dir.exists());
    // Another test may have the port by now, so only an old connection can tell.
    assert!(!connection.read(&mut [0]).is_ok_and(|bytes| bytes > 0));
}

#[tokio::test]
async fn many_servers_run_side_by_side() {
    let mut starts = JoinSet::new();
    for number in 0..12 {
        starts.spawn(async move {
            let server = if number % 2 == 0 { Server::start().await } else { simulated().await };
            client_of(&server).await.put(number.to_string(), "", None).await.unwrap();
            (number, server)
        });
    }
    for (number, server) in starts.join_all().await {
        assert_eq!(keys_of(&server).await, BTreeSet::from([number.to_string()]));
    }
}

#[tokio::test]
async fn a_server_returns_at_its_endpoint_and_every_key_survives() {
    for mut server in [Server::start().await, simulated().await] {
        let address = address_of(&server);
        client_of(&server).await.put("before the crash", "", None).await.unwrap();
        server.crash().await;
        assert!(refuses_connections(&address));
        server.restart().await.unwrap();

        client_of(&server).await.put("before the stop", "", None).await.unwrap();
        server.stop().await;
        assert!(refuses_connections(&address));
        server.restart().await.unwrap();

        client_of(&server).await.put("before the restart", "", None).await.unwrap();
        server.restart().await.unwrap();
        assert_eq!(address_of(&server), address);
        assert_eq!(keys_of(&server).await.len(), 3);
    }
}

#[tokio::test]
async fn a_crash_drops_what_the_disk_has_not_synced() {
    for (style, survives) in [(CrashStyle::KeepNone, false), (CrashStyle::KeepAll, true)] {
        let mut server = simulated().await;
        let unsynced = std::path::Path::new("/unsynced");
        server.disk().unwrap().open(unsynced, OpenMode::CreateNew).unwrap();
        server.crash_with(style).await;
        assert_eq!(server.disk().unwrap().contents(unsynced).is_some(), survives);
    }
}

#[tokio::test]
async fn a_crash_under_load_loses_nothing_that_was_acknowledged() {
    let mut server = Server::builder().simulated_disk().seed(kit::seed()).start().await.unwrap();
    let mut acknowledged = BTreeSet::new();
    for round in 0..kit::size(4, 40, 400) {
        let (acknowledge, mut acknowledgements) = mpsc::unbounded_channel();
        for writer in 0..4 {
            let mut client = client_of(&server).await;
            let acknowledge = acknowledge.clone();
            tokio::spawn(async move {
                for key in (0..).map(|number| format!("{round}/{writer}/{number}")) {
                    let Ok(_) = client.put(key.clone(), [7; 700], None).await else { return };
                    acknowledge.send(key).unwrap();
                }
            });
        }
        drop(acknowledge);
        for _ in 0..10 {
            acknowledged.insert(acknowledgements.recv().await.unwrap());
        }
        server.crash().await;
        while let Some(key) = acknowledgements.recv().await {
            acknowledged.insert(key);
        }
        server.restart().await.unwrap();
        let mut client = client_of(&server).await;
        let stored = client.get("", Some(GetOptions::new().with_all_keys().with_keys_only())).await.unwrap();
        let stored: BTreeSet<_> = stored.kvs().iter().map(|kv| kv.key_str().unwrap().to_owned()).collect();
        assert!(stored.is_superset(&acknowledged), "round {round}");
    }
}

#[tokio::test]
async fn a_crash_breaks_a_watch_and_the_client_can_resume_it() {
    let mut server = simulated().await;
    let mut client = client_of(&server).await;
    let revision = client.put("key", "old", None).await.unwrap().header().unwrap().revision();
    let mut watch = client.watch("key", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    server.crash().await;
    assert!(watch.message().await.is_err());

    server.restart().await.unwrap();
    let mut client = client_of(&server).await;
    client.put("key", "new", None).await.unwrap();
    let mut watch = client.watch("key", Some(WatchOptions::new().with_start_revision(revision + 1))).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    assert_eq!(watch.message().await.unwrap().unwrap().events()[0].kv().unwrap().value(), b"new");
}

#[tokio::test]
async fn a_fault_of_the_disk_ends_the_server_and_the_data_survives() {
    for kind in [FaultKind::Freeze, FaultKind::Io] {
        let mut server = simulated().await;
        let mut client = client_of(&server).await;
        client.put("kept", "", None).await.unwrap();
        let mut watch = client.watch("kept", None).await.unwrap();
        server.disk().unwrap().inject(Fault::new(kind, 1).on(Op::Sync).in_file(".log"));
        assert!(client.put("unknown", "", None).await.is_err());
        while let Ok(Some(_)) = watch.message().await {}

        server.restart().await.unwrap();
        assert!(keys_of(&server).await.contains("kept"));
    }
}

#[tokio::test]
async fn a_restart_names_damage_and_succeeds_after_the_repair() {
    let mut server = simulated().await;
    server.stop().await;
    let identity = server.data_dir().join("identity");
    server.disk().unwrap().flip_bit(&identity, 200).unwrap();
    let error = server.restart().await.unwrap_err().to_string();
    assert!(error.contains("identity is damaged"), "{error}");
    assert!(refuses_connections(&address_of(&server)));

    server.disk().unwrap().flip_bit(&identity, 200).unwrap();
    server.restart().await.unwrap();
}

#[tokio::test]
async fn flags_are_in_force_after_a_restart_too() {
    let mut server = Server::builder().flag("--max-request-bytes=1000").start().await.unwrap();
    server.restart().await.unwrap();
    let error = client_of(&server).await.put("key", [0; 2000], None).await.unwrap_err().to_string();
    assert!(error.contains("request is too large"), "{error}");
}

#[tokio::test]
async fn a_wrong_flag_is_named() {
    for (flag, named) in [
        ("--no-such-flag", "--no-such-flag"),
        ("--max-txn-ops=many", "--max-txn-ops"),
        ("--help", "--help"),
        ("--data-dir=elsewhere", "--data-dir"),
        ("--listen-client-urls=http://127.0.0.1:0", "--listen-client-urls"),
        ("--replicated=true", "--replicated"),
    ] {
        let error = Server::builder().flag(flag).start().await.unwrap_err().to_string();
        assert!(error.contains(named), "{flag}: {error}");
    }
    let error = Server::builder().https().start().await.unwrap_err().to_string();
    assert!(error.contains("--cert-file"), "{error}");
}

#[tokio::test]
async fn it_serves_https_with_the_given_certificate() {
    let ca = TestCa::new("test");
    let pair = ca.server();
    let files = tempfile::tempdir().unwrap();
    let mut builder = Server::builder().https().simulated_disk();
    for (flag, pem) in [("cert-file", &pair.cert), ("key-file", &pair.key)] {
        let file = files.path().join(flag);
        std::fs::write(&file, pem).unwrap();
        builder = builder.flag(format!("--{flag}={}", file.display()));
    }
    let server = builder.start().await.unwrap();
    assert!(server.endpoint().starts_with("https://127.0.0.1:"));

    let session = rustls::ClientConnection::new(ca.client_config(None).into(), "localhost".try_into().unwrap());
    let mut stream = rustls::StreamOwned::new(session.unwrap(), TcpStream::connect(address_of(&server)).unwrap());
    stream.conn.complete_io(&mut stream.sock).unwrap();
    assert_eq!(stream.conn.peer_certificates().unwrap()[0], kit::pki::der(&pair.cert));
}

#[tokio::test]
async fn a_server_sets_no_logger_and_no_signal_handler() {
    let caught_signals = || {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
        u64::from_str_radix(mask.trim(), 16).unwrap()
    };
    let mut server = Server::start().await;
    server.restart().await.unwrap();
    let hangup_interrupt_terminate = 1 << 0 | 1 << 1 | 1 << 14;
    assert_eq!(caught_signals() & hangup_interrupt_terminate, 0);
    assert!(!tracing::dispatcher::has_been_set());
}

/// Prints the figures of docs/develop/library.md.
#[tokio::test]
async fn a_server_answers_as_soon_as_it_has_started() {
    for (disk, builder) in [("real", Server::builder()), ("simulated", Server::builder().simulated_disk())] {
        let mut times = Vec::new();
        for _ in 0..9 {
            let begun = Instant::now();
            let server = builder.clone().start().await.unwrap();
            times.push(begun.elapsed());
            assert!(keys_of(&server).await.is_empty());
        }
        times.sort();
        println!("a start on a {disk} disk: least {:.1?}, median {:.1?}", times[0], times[4]);
    }
}
