//! A server with 512 MiB quickly refuses a request beyond each limit on input, and goes on.
#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

use std::time::Duration;

use bytes::Bytes;
use kit::support::bulk::MIB;
use kit::support::client::{raw, unary};
use kit::support::page::{Metrics, ask_with};
use kit::support::server::{Server, free_port};
use kit::wire::*;
use prost::encoding::{WireType, encode_key, encode_varint};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::{Code, Status};

const TXN: &str = "/etcdserverpb.KV/Txn";
const PUT: &str = "/etcdserverpb.KV/Put";
const TOO_MANY: (Code, &str) = (Code::InvalidArgument, "etcdserver: too many operations in txn request");
const TOO_LARGE: (Code, &str) = (Code::InvalidArgument, "etcdserver: request is too large");
/// Generous, because other tests share the cores.
const DEADLINE: Duration = Duration::from_secs(20);
const MILLION: usize = 1_000_000;

async fn capped(flags: &[&str]) -> Server {
    let mut server = Server::prepare(flags);
    server.limit(Some("ulimit -d 524288".to_owned()));
    server.start_again().await;
    server
}

async fn put(server: &Server, key: &str, value_bytes: usize) -> Result<PutResponse, Status> {
    let put = PutRequest { key: key.into(), value: vec![b'v'; value_bytes], ..Default::default() };
    unary(&server.channel(), PUT, put).await
}

/// Awaits a refusal, which must be quick, take little memory, and leave the server serving.
async fn cheaply<T>(server: &Server, refusal: impl Future<Output = T>) -> T {
    server.forget_peak();
    let before = server.resident_bytes();
    let refusal = timeout(DEADLINE, refusal).await.expect("a quick answer");

    put(server, "afterwards", 1).await.unwrap_or_else(|status| panic!("{status}: {}", server.log()));
    let growth = server.peak_bytes().saturating_sub(before);
    assert!(growth < 96 * MIB, "the refusal took {} MiB", growth / MIB);
    refusal
}

async fn check(server: &Server, path: &'static str, message: Vec<u8>, (code, text): (Code, &str)) {
    let status = cheaply(server, raw(&server.channel(), path, vec![message.into()])).await.unwrap_err();
    assert!(status.code() == code && status.message().contains(text), "{path}: {status:?}");
}

/// A field with bytes or a message.
fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut bytes);
    encode_varint(content.len() as u64, &mut bytes);
    bytes.extend(content);
    bytes
}

/// A transaction whose only operation is `txn`.
fn around(txn: &[u8]) -> Vec<u8> {
    field(2, &field(4, txn))
}

/// A transaction of `count` reads.
fn reads(count: usize) -> Vec<u8> {
    field(2, &field(1, &field(1, b"a"))).repeat(count)
}

#[tokio::test]
async fn a_million_elements_are_refused_in_any_list_of_any_request() {
    let server = capped(&[]).await;
    for list in 1..=3 {
        let million = field(list, &[]).repeat(MILLION);
        check(&server, TXN, around(&around(&million)), TOO_MANY).await;
        check(&server, TXN, million, TOO_MANY).await;
    }
    // One operation whose transaction comes in many parts, which protobuf merges.
    let parts = field(4, &field(2, &[]).repeat(100)).repeat(10_000);
    check(&server, TXN, field(2, &parts), TOO_MANY).await;

    let watch = "/etcdserverpb.Watch/Watch";
    check(&server, watch, field(1, &field(5, &vec![0; MILLION])), TOO_LARGE).await;
    check(&server, watch, field(1, &[5 << 3, 0]).repeat(MILLION / 2), TOO_LARGE).await;
    check(&server, "/etcdserverpb.Cluster/MemberAdd", field(1, &[]).repeat(MILLION), TOO_LARGE).await;
    check(&server, "/etcdserverpb.Cluster/MemberUpdate", field(2, &[]).repeat(MILLION), TOO_LARGE).await;
}

#[tokio::test]
async fn the_gateway_refuses_long_lists_deep_nesting_and_long_text() {
    let server = capped(&[]).await;
    let million = |element: &str| vec![element; MILLION].join(",");
    let levels = 50_000;
    let deep = [r#"{"success":[{"request_txn":"#.repeat(levels), "{}".to_owned(), "}]}".repeat(levels)].concat();
    for (path, json, text) in [
        ("kv/txn", format!(r#"{{"success":[{}]}}"#, million("{}")), TOO_MANY.1),
        ("kv/txn", format!(r#"{{"failure":[{{"request_txn":{{"compare":[{}]}}}}]}}"#, million("{}")), TOO_MANY.1),
        ("watch", format!(r#"{{"create_request":{{"filters":[{}]}}}}"#, million("0")), TOO_LARGE.1),
        ("cluster/member/add", format!(r#"{{"peerURLs":[{}]}}"#, million(r#""""#)), TOO_LARGE.1),
        ("kv/txn", deep, "recursion limit"),
        ("kv/put", format!(r#"{{"value":"{}"}}"#, "A".repeat(4 << 20)), "larger than max"),
    ] {
        let head = format!("POST /v3/{path} HTTP/1.0\r\nhost: localhost");
        let (_, answer) = cheaply(&server, ask_with(&server.url(), &head, &json)).await;
        assert!(answer.contains(text), "{path}: {answer}");
    }
}

#[tokio::test]
async fn the_limits_of_a_transaction_follow_the_flag() {
    let server = capped(&["--max-txn-ops=1000"]).await;
    let lists = |last: usize| [around(&reads(899)).repeat(8), around(&reads(last))].concat();
    let levels = |count: usize| (1..count).fold(Vec::new(), |inner, _| around(&inner));
    for (allowed, beyond) in [(reads(1000), reads(1001)), (lists(799), lists(800)), (levels(512), levels(513))] {
        raw(&server.channel(), TXN, vec![allowed.into()]).await.unwrap();
        check(&server, TXN, beyond, TOO_MANY).await;
    }
}

#[tokio::test]
async fn a_write_that_would_load_too_many_values_is_refused() {
    let server = capped(&[]).await;
    let keys: Vec<String> = (0..50).map(|number| format!("large/{number}")).collect();
    for key in &keys {
        put(&server, key, 1_400_000).await.unwrap();
    }

    // Fields 5 of a put and 3 of a deletion are `ignore_value` and `prev_kv`.
    let keep = |key: &String| field(2, &field(2, &[field(1, key.as_bytes()), vec![5 << 3, 1]].concat()));
    check(&server, TXN, keys.iter().flat_map(keep).collect(), TOO_LARGE).await;

    let all = [field(1, b"large/"), field(2, b"large0")].concat();
    let too_long = (Code::ResourceExhausted, "the answer of a request that writes");
    check(&server, TXN, [field(2, &field(1, &all)), field(2, &field(2, &field(1, b"a")))].concat(), too_long).await;
    check(&server, "/etcdserverpb.KV/DeleteRange", [all, vec![3 << 3, 1]].concat(), too_long).await;
}

#[tokio::test]
async fn a_large_write_a_large_message_and_a_long_ttl_are_refused() {
    let server = capped(&[]).await;
    let put = |value_bytes: usize| [field(1, b"a"), field(2, &vec![0; value_bytes])].concat();
    check(&server, PUT, put(1_600_000), TOO_LARGE).await;
    check(&server, PUT, put(100 << 20), (Code::ResourceExhausted, "larger than max")).await;

    let mut grant = vec![1 << 3];
    encode_varint(9_000_000_001, &mut grant);
    check(&server, "/etcdserverpb.Lease/LeaseGrant", grant, (Code::OutOfRange, "too large lease TTL")).await;
}

async fn connect(server: &Server) -> TcpStream {
    TcpStream::connect(server.url().trim_start_matches("http://")).await.unwrap()
}

/// Sends a put over HTTP/2, with one more header.
async fn put_with(
    server: &Server,
    (name, value): (&str, &str),
    body: Bytes,
) -> Result<http::response::Parts, h2::Error> {
    let (mut client, connection) = h2::client::handshake(connect(server).await).await?;
    tokio::spawn(connection);
    let request = http::Request::post(server.url() + PUT).header("content-type", "application/grpc");
    let (response, mut stream) = client.send_request(request.header(name, value).body(()).unwrap(), false)?;
    stream.send_data(body, true)?;
    Ok(response.await?.into_parts().0)
}

#[tokio::test]
async fn a_gigabyte_in_gzip_is_refused() {
    let server = capped(&[]).await;
    // 64 KiB of zeros.
    let head = [31, 139, 8, 0, 0, 0, 0, 0, 2, 3, 237, 193, 1, 1, 0, 0, 0, 128, 144, 254, 175, 238, 8, 10];
    let gzip = [head.as_slice(), &[0; 63], &[106, 235, 142, 151, 215, 0, 0, 1, 0]].concat().repeat(1 << 14);
    let body = [[1].as_slice(), &u32::try_from(gzip.len()).unwrap().to_be_bytes(), &gzip].concat();

    let response = cheaply(&server, put_with(&server, ("grpc-encoding", "gzip"), body.into())).await.unwrap();
    let status = Status::from_header_map(&response.headers).unwrap();
    assert!(status.code() == Code::ResourceExhausted && status.message().contains("after decompression"), "{status:?}");
}

#[tokio::test]
async fn long_headers_and_many_headers_are_refused() {
    let server = capped(&[]).await;
    let long = "a".repeat(2 << 20);
    match cheaply(&server, put_with(&server, ("long", &long), Bytes::new())).await {
        Ok(response) => assert_eq!(response.status, 431),
        Err(error) => assert!(error.is_go_away() || error.is_io(), "{error}"),
    }

    for headers in [format!("long: {long}\r\n"), "a: b\r\n".repeat(1001)] {
        let exchange = async {
            let mut stream = connect(&server).await;
            // The server may close the connection before it has read all.
            drop(stream.write_all(format!("GET /version HTTP/1.1\r\n{headers}\r\n").as_bytes()).await);
            let mut line = [0; 12];
            stream.read_exact(&mut line).await.unwrap();
            line
        };
        assert_eq!(&cheaply(&server, exchange).await, b"HTTP/1.1 431");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_beyond_the_queue_are_refused_at_once() {
    let peer_url = format!("http://127.0.0.1:{}", free_port());
    let peer_flags = ["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url];
    let server = capped(&[&["--replicated", "--election-timeout=50000"], peer_flags.as_slice()].concat()).await;
    // The leader goes on for its election timeout, and commits nothing without the new voter.
    server.run(&format!("member add absent --peer-urls http://127.0.0.1:{}", free_port())).unwrap();

    // Each write has 1 MiB. They arrive one by one, so that the queue is full before the memory for requests.
    let json = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat((1 << 20) / 3));
    let started = r#"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
    let mut writes = JoinSet::new();
    for count in 1..=70 {
        let (url, json) = (server.url(), json.clone());
        writes.spawn(async move { ask_with(&url, "POST /v3/kv/put HTTP/1.0\r\nhost: localhost", &json).await });
        Metrics::reach(&server.url(), started, count.into()).await;
    }

    let (_, first) = timeout(DEADLINE, writes.join_next()).await.expect("a quick refusal").unwrap().unwrap();
    assert!(first.contains("etcdserver: too many requests"), "{first}");
    server.run("get a --consistency=s").unwrap();
}
