//! Listening, the HTTP/2 preface, and the end of connections.

use std::os::unix::net::UnixListener;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::{Client, Replies, connect, exchange};
use super::frames::GREETING;
use super::{Address, bind, limits, loopback, plain, routes, start, start_all};

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

#[tokio::test]
async fn http1_and_http2_are_answered_on_one_port() {
    let server = start(loopback(), limits()).await;
    let outcome = Client::new(&server.address).await.check_health().await;
    assert_eq!((outcome.code.as_str(), outcome.reply), ("0", vec![0, 0, 0, 0, 2, 8, 1]));
    for (path, status, body) in [("/health", "200 OK", r#"{"health":"true","reason":""}"#), ("/", "404 Not Found", "")]
    {
        let request = format!("GET {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
        let answer = exchange(&server.address, request.as_bytes()).await;
        assert!(text(&answer).starts_with(&format!("HTTP/1.1 {status}\r\n")), "{path}: {}", text(&answer));
        assert!(text(&answer).ends_with(&format!("\r\n\r\n{body}")), "{path}: {}", text(&answer));
    }
}

#[tokio::test]
async fn a_connection_that_does_not_greet_in_time_is_closed() {
    let server = start(loopback(), super::Limits { handshake_timeout: Duration::from_millis(20), ..limits() }).await;
    let mut idle = Client::new(&server.address).await;
    assert_eq!(exchange(&server.address, b"").await, b"");
    let (_, almost) = GREETING.split_last().expect("bytes");
    exchange(&server.address, almost).await;
    // The client that sent its preface before them and asked nothing is still served.
    assert_eq!(idle.check_health().await.code, "0");
}

#[tokio::test]
async fn a_socket_file_is_served_and_removed_at_the_end() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.sock");
    let server = start(Address::Unix(path.clone()), limits()).await;
    assert_eq!(Client::new(&server.address).await.check_health().await.code, "0");
    server.stop.send_replace(true);
    server.serving.await.expect("an end in order");
    assert!(!path.exists());
}

#[tokio::test]
async fn only_a_stale_socket_file_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.sock");
    let held = UnixListener::bind(&path).expect("a free path");
    let address = [plain(Address::Unix(path.clone()))];
    let refusal = bind(&address).await.expect_err("somebody listens");
    assert!(refusal.contains("in use"), "{refusal}");
    drop(held);
    assert!(path.exists(), "std leaves the file behind");
    drop(bind(&address).await.expect("nobody listens"));
    std::fs::write(&path, "data").expect("a file");
    let refusal = bind(&address).await.expect_err("a file");
    assert!(refusal.contains("not a socket"), "{refusal}");
    assert_eq!(std::fs::read(&path).expect("the file"), b"data");
}

#[tokio::test]
async fn an_address_in_use_is_named() {
    let listeners = bind(&[plain(loopback())]).await.expect("a free address");
    let taken = listeners.first().expect("one listener").endpoint();
    let refusal = bind(std::slice::from_ref(taken)).await.expect_err("the address is taken");
    assert!(refusal.starts_with(&format!("cannot listen on {taken}: ")), "{refusal}");
}

#[tokio::test]
async fn a_stop_ends_idle_connections_and_lets_a_begun_request_finish() {
    let server = start(loopback(), limits()).await;
    let idle = Client::new(&server.address).await;
    let mut busy = Client::new(&server.address).await;
    let mut watch = busy.open("/grpc.health.v1.Health/Watch").await;
    assert_eq!(watch.next().await, Some(vec![0, 0, 0, 0, 2, 8, 1]));
    server.stop.send_replace(true);
    assert!(idle.connection.await.expect("no panic").is_ok(), "told to go away, not cut off");
    assert!(!server.serving.is_finished(), "the watch is still open");
    drop(watch);
    server.serving.await.expect("an end in order");
}

/// A client whose watch is open.
async fn watching(address: &Address) -> (Client, Replies) {
    let mut client = Client::new(address).await;
    let mut watch = client.open("/grpc.health.v1.Health/Watch").await;
    assert_eq!(watch.next().await, Some(vec![0, 0, 0, 0, 2, 8, 1]));
    (client, watch)
}

async fn is_healthy(address: &Address) -> bool {
    text(&exchange(address, b"GET /health HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").await)
        .starts_with("HTTP/1.1 200")
}

#[tokio::test]
async fn while_every_connection_is_in_use_probes_are_answered_and_calls_wait() {
    let scratch = tempfile::TempDir::new().expect("a directory");
    let other = Address::Unix(scratch.path().join("socket"));
    let one = super::Limits { connections_max: 1, ..limits() };
    let server = start_all(&[plain(other.clone()), plain(loopback())], routes(), None, one).await;
    let (mut first, watch) = watching(&server.address).await;
    for address in [&other, &server.address] {
        assert!(is_healthy(address).await);
        let waiting = address.clone();
        let second = tokio::spawn(async move { Client::new(&waiting).await.try_check_health().await.is_ok() });
        assert_eq!(first.check_health().await.code, "0");
        assert!(!second.is_finished());
        // The next one may be a probe as well.
        assert!(is_healthy(address).await);
        assert!(!second.await.expect("no panic"));
    }
    let third = tokio::spawn(async move { Client::new(&other).await.check_health().await.code });
    drop((first, watch));
    assert_eq!(third.await.expect("no panic"), "0");
}

#[tokio::test]
async fn silent_connections_leave_for_clients_that_ask() {
    let server = start(loopback(), super::Limits { connections_max: 4, ..limits() }).await;
    let (mut useful, mut watch) = watching(&server.address).await;
    let mut silent = [connect(&server.address).await, connect(&server.address).await];
    silent[1].write_all(GREETING).await.expect("an open connection");
    let mut idle = Client::new(&server.address).await;
    assert_eq!(idle.check_health().await.code, "0");
    let mut more = Vec::new();
    for _ in 0..3 {
        more.push(watching(&server.address).await);
    }
    for mut silent in silent {
        // A reset is an end as well.
        let _ = silent.read_to_end(&mut Vec::new()).await;
    }
    assert!(idle.connection.await.expect("no panic").is_ok(), "told to go away, not cut off");
    assert_eq!(useful.check_health().await.code, "0");
    server.stop.send_replace(true);
    drop(more);
    let next = tokio::time::timeout(Duration::ZERO, watch.next()).await;
    assert!(next.is_err(), "the watch is still open");
}

#[tokio::test]
async fn every_address_of_ipv4_is_every_address() {
    let server = start(Address::Tcp("0.0.0.0:0".parse().expect("an address")), limits()).await;
    let Address::Tcp(bound) = server.address else { panic!("{:?}", server.address) };
    let mut hosts = vec!["127.0.0.1"];
    if std::net::TcpListener::bind("[::1]:0").is_ok() {
        hosts.push("::1");
    }
    for host in hosts {
        let address = Address::Tcp((host.parse::<std::net::IpAddr>().expect("an address"), bound.port()).into());
        assert_eq!(Client::new(&address).await.check_health().await.code, "0", "{host}");
    }
}
