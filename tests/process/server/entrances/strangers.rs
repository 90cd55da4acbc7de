//! Connections without a login take neither the slots nor the memory of clients.

use etcd_client::{Client, ConnectOptions};
use kit::support::server::Server;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::sockets::*;
use super::{capped, others_are_served};

const SLOTS: usize = 16;

async fn with_few_slots() -> Server {
    let mut server = Server::prepare(&["--bcrypt-cost=4"]);
    server.limit(Some(format!("ulimit -n {}", 150 + SLOTS)));
    server.start_again().await;
    server
}

/// Fills all slots with each opening in turn. A new client must be served, and its watch must outlast the later
/// openings.
async fn check_served_behind(server: &Server, login: Option<ConnectOptions>, openings: &[Vec<u8>]) {
    let mut watches = Vec::new();
    for (number, opening) in openings.iter().enumerate() {
        let mut silent = Vec::new();
        for _ in 0..SLOTS + 2 {
            silent.push(open(server, opening).await);
        }
        let served = async {
            let mut client = Client::connect([server.url()], login.clone()).await.unwrap();
            let mut watch = client.watch("a", None).await.unwrap();
            assert!(watch.message().await.unwrap().unwrap().created());
            client.put("a", "1", None).await.unwrap();
            watches.push(watch);
            for watch in &mut watches {
                assert_eq!(watch.message().await.unwrap().unwrap().events().len(), 1);
            }
        };
        timeout(TIMEOUT, served).await.unwrap_or_else(|_| panic!("no place behind opening {number}"));
    }
}

#[tokio::test]
async fn unfinished_requests_leave_for_a_client() {
    let openings = [
        upgrade("/v3/watch"),
        b"POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n".to_vec(),
        [greeting(), call(1, "/etcdserverpb.KV/Range"), frame(DATA, 0, 1, &[0; 5])].concat(),
        [greeting(), call(1, "/etcdserverpb.Watch/Watch")].concat(),
    ];
    check_served_behind(&with_few_slots().await, None, &openings).await;
}

#[tokio::test]
async fn streams_without_a_login_leave_for_a_user() {
    let server = with_few_slots().await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    client.user_add("root", "hunter2", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let create = r#"{"create_request":{"key":"YQ=="}}"#;
    let openings = [
        [greeting(), call(1, "/etcdserverpb.Watch/Watch"), frame(DATA, 0, 1, b"\0\0\0\0\x05\n\x03\n\x01a")].concat(),
        [greeting(), call(1, "/grpc.health.v1.Health/Watch"), frame(DATA, END_STREAM, 1, &[0; 5])].concat(),
        format!("POST /v3/watch HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n{create}", create.len()).into(),
    ];
    check_served_behind(&server, Some(ConnectOptions::new().with_user("root", "hunter2")), &openings).await;
}

#[tokio::test]
async fn an_evicted_websocket_is_told_why_and_one_with_a_watch_stays() {
    let server = with_few_slots().await;
    let mut watch = websocket(&server, "/v3/watch").await;
    watch.write_all(&message(0x81, br#"{"create_request":{"key":"b3RoZXI="}}"#)).await.unwrap();
    next_message(&mut watch).await;
    // Several fall silent in the same millisecond, so any of them may be the first to go.
    let mut farewells = tokio::task::JoinSet::new();
    for _ in 0..SLOTS {
        let mut idle = websocket(&server, "/v3/kv/range").await;
        farewells.spawn(async move { farewell(&mut idle).await });
    }
    others_are_served(&server.channel()).await;
    let reason = "another connection needs the place of this silent one".to_owned();
    assert_eq!(farewells.join_next().await.unwrap().unwrap(), (1013, reason));
    assert!(String::from_utf8(next_message(&mut watch).await.1).unwrap().contains("events"));
}

#[tokio::test]
async fn calls_whose_replies_nobody_reads_do_not_pile_up() {
    let server = capped().await;
    for path in ["/etcdserverpb.Watch/Watch", "/no.such/Method"] {
        let mut stream = open(&server, &greeting()).await;
        let mut numbers = (1..).step_by(2);
        let calls = || numbers.by_ref().take(1000).flat_map(|number| call(number, path)).collect();
        send_until_blocked(&mut stream, 128 << 20, calls).await;
        others_are_served(&server.channel()).await;
    }
}

#[tokio::test]
async fn unfinished_heads_count_against_the_memory() {
    let server = capped().await;
    let head = [&b"GET /health HTTP/1.1\r\nx: "[..], &vec![b'a'; 1_000_000]].concat();
    let mut streams = Vec::new();
    for _ in 0..900 {
        let mut stream = open(&server, b"").await;
        // The server may close it.
        drop(stream.write_all(&head).await);
        streams.push(stream);
    }
    others_are_served(&server.channel()).await;
}
