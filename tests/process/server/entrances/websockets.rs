//! Websockets end with a reason, and cost a bounded amount of memory.

use kit::support::server::Server;
use tokio::io::AsyncWriteExt;

use super::sockets::{farewell, message, message_head, next_message, send_until_blocked, websocket};
use super::{capped, others_are_served};

const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;
const RANGE: &str = "/v3/kv/range";

#[tokio::test]
async fn a_client_that_reads_no_pongs_is_slowed_down() {
    let server = capped().await;
    let mut stream = websocket(&server, RANGE).await;
    let pings = message(PING, &[7; 125]).repeat(1000);
    send_until_blocked(&mut stream, 96 << 20, || pings.clone()).await;
    others_are_served(&server.channel()).await;
    assert_eq!(next_message(&mut stream).await, (PONG, vec![7; 125]));
}

#[tokio::test]
async fn every_end_has_a_close_frame() {
    let server = Server::start(&["--max-request-bytes=1000"]).await;
    let long = vec![b' '; 700_000];
    for (sent, code, reason) in [
        (message(TEXT, br#"{"key":"YQ=="}"#), 1000, "the call is answered"),
        (message(TEXT, b"{}"), 1008, "etcdserver: key is not provided"),
        (message(TEXT, &long.repeat(15)), 1009, "max length"),
        ([message(0x01, &long), message(0x80, &long)].concat(), 1009, ""),
        (message(0x83, b""), 1002, "opcode"),
        (message(CLOSE, &1001_u16.to_be_bytes()), 1001, ""),
    ] {
        let mut stream = websocket(&server, RANGE).await;
        stream.write_all(&sent).await.unwrap();
        let found = farewell(&mut stream).await;
        assert!(found.0 == code && found.1.contains(reason), "{found:?}, not {code} {reason}");
    }
    let mut idle = websocket(&server, RANGE).await;
    let mut watch = websocket(&server, "/v3/watch").await;
    watch.write_all(&message(TEXT, br#"{"create_request":{"key":"YQ=="}}"#)).await.unwrap();
    assert_eq!(next_message(&mut watch).await.0, TEXT);
    server.terminate();
    for stream in [&mut idle, &mut watch] {
        assert_eq!(farewell(stream).await, (1001, "etcdserver: server stopped".to_owned()));
    }
}

#[tokio::test]
async fn frames_that_are_only_announced_count_against_the_memory() {
    let server = capped().await;
    let mut streams = Vec::new();
    for _ in 0..400 {
        let mut stream = websocket(&server, RANGE).await;
        stream.write_all(&message_head(TEXT, 4_000_000)).await.unwrap();
        streams.push(stream);
    }
    assert_eq!(farewell(&mut streams[0]).await.0, 1013);
    others_are_served(&server.channel()).await;
}

#[tokio::test]
async fn a_large_message_is_one_frame() {
    let server = Server::start(&["--max-request-bytes=5000000"]).await;
    let client = etcd_client::Client::connect([server.url()], None).await.unwrap();
    client.kv_client().put("a", vec![0; 4_000_000], None).await.unwrap();

    let mut stream = websocket(&server, RANGE).await;
    stream.write_all(&message(TEXT, br#"{"key":"YQ=="}"#)).await.unwrap();
    let (kind, payload) = next_message(&mut stream).await;
    assert!(kind == TEXT && payload.len() > 5_000_000, "{kind:x}, {} bytes", payload.len());
}
