//! Honest clients ask for more large replies than the memory holds. Each gets its own, and idle ones keep nothing.

use std::time::Duration;

use kit::support::bulk::MIB;
use kit::support::client::{Duplex, server_streaming, unary};
use kit::support::server::Server;
use kit::wire::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;

const VALUE_BYTES: usize = 1_000_000;
/// Their replies are more than the server's memory.
const CALLS: usize = 600;
const TIMEOUT: Duration = Duration::from_secs(120);

/// A server with 512 MiB whose key `a` has a large value since revision 2.
async fn filled() -> Server {
    let mut server = Server::prepare(&[]);
    server.limit(Some("ulimit -d 524288".to_owned()));
    server.start_again().await;
    put(&server.channel()).await;
    server
}

async fn put(channel: &Channel) {
    let put = PutRequest { key: "a".into(), value: vec![7; VALUE_BYTES], ..Default::default() };
    let _: PutResponse = unary(channel, "/etcdserverpb.KV/Put", put).await.expect("there is room");
}

fn list() -> RangeRequest {
    RangeRequest { key: "a".into(), range_end: "b".into(), ..Default::default() }
}

/// Makes all calls at once, first on one connection and then on many. Each call returns the length of its value.
async fn check<F: Future<Output = usize> + Send + 'static>(call: impl Fn(Channel) -> F) {
    let server = filled().await;
    for connections in [1, 100] {
        let channels: Vec<Channel> = (0..connections).map(|_| server.channel()).collect();
        let mut calls: JoinSet<usize> = channels.iter().cycle().take(CALLS).cloned().map(&call).collect();
        while let Some(bytes) = timeout(TIMEOUT, calls.join_next()).await.expect("no call hangs") {
            assert_eq!(bytes.ok(), Some(VALUE_BYTES), "{}", server.log());
        }
    }
}

#[tokio::test]
async fn lists_wait_for_memory() {
    check(|channel| async move {
        let reply: RangeResponse = unary(&channel, "/etcdserverpb.KV/Range", list()).await.expect("it is answered");
        reply.kvs[0].value.len()
    })
    .await;
}

#[tokio::test]
async fn streamed_ranges_wait_for_memory() {
    check(|channel| async move {
        let chunks = server_streaming::<_, RangeStreamResponse>(&channel, "/etcdserverpb.KV/RangeStream", list());
        let chunk = chunks.await.expect("it begins").message().await.expect("it is answered").expect("a piece");
        chunk.range_response.expect("a range").kvs[0].value.len()
    })
    .await;
}

#[tokio::test]
async fn failed_updates_that_read_their_key_wait_for_memory() {
    check(|channel| async move {
        let target_union = Some(TargetUnion::ModRevision(1));
        let op = |request| vec![RequestOp { request: Some(request) }];
        let txn = TxnRequest {
            compare: vec![Compare { key: "a".into(), target: 2, target_union, ..Default::default() }],
            success: op(TxnOp::RequestPut(PutRequest { key: "a".into(), ..Default::default() })),
            failure: op(TxnOp::RequestRange(RangeRequest { key: "a".into(), ..Default::default() })),
        };
        let reply: TxnResponse = unary(&channel, "/etcdserverpb.KV/Txn", txn).await.expect("it is answered");
        // The value is all but a few bytes of the reply.
        prost::Message::encoded_len(&reply) / 1000 * 1000
    })
    .await;
}

#[tokio::test]
async fn watches_get_large_events_and_keep_no_buffer() {
    let server = filled().await;
    let channel = server.channel();
    let mut readers = JoinSet::new();
    for _ in 0..CALLS {
        let mut watch = Duplex::<WatchRequest, WatchResponse>::open(&channel, "/etcdserverpb.Watch/Watch");
        let create = WatchCreateRequest { key: "a".into(), start_revision: 2, ..Default::default() };
        watch.send(WatchRequest { request_union: Some(WatchUnion::CreateRequest(create)) });
        readers.spawn(async move {
            let mut revisions = Vec::new();
            while revisions.len() < 2 {
                let events = watch.next().await.expect("the stream goes on").expect("no error").events;
                revisions.extend(events.into_iter().map(|event| event.kv.expect("a key").mod_revision));
            }
            assert_eq!(revisions, [2, 3]);
            watch
        });
    }
    put(&channel).await;
    let _idle = timeout(TIMEOUT, readers.join_all()).await.expect("no watch hangs");
    put(&server.channel()).await;
}

#[tokio::test]
async fn idle_connections_of_the_gateway_keep_no_buffer() {
    let server = filled().await;
    let body = format!(r#"{{"key":"Yg=="{}}}"#, " ".repeat(VALUE_BYTES));
    let request = format!("POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let before = server.resident_bytes();
    let mut idle = Vec::new();
    for _ in 0..100 {
        let mut stream = TcpStream::connect(server.url().trim_start_matches("http://")).await.expect("it listens");
        stream.write_all(request.as_bytes()).await.expect("it reads");
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.expect("it answers");
        assert_eq!(&status, b"HTTP/1.1 200");
        idle.push(stream);
    }
    let grown = server.resident_bytes().saturating_sub(before);
    assert!(grown < 35 * MIB, "{} MiB more", grown / MIB);
}
