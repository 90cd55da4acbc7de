//! Requests that the edge refuses, and the errors that clients get.

use bytes::Bytes;
use tokio::io::AsyncWriteExt;

use super::client::{Client, Outcome, connect, message};
use super::frames::*;
use super::{limits, loopback, start};

const CHECK: &str = "/grpc.health.v1.Health/Check";

#[track_caller]
fn check(outcome: &Outcome, code: &str, text: &str) {
    assert_eq!((outcome.code.as_str(), outcome.message.as_str()), (code, text));
}

async fn call(path: &str, encoding: &str, body: Bytes, end: bool) -> Outcome {
    let server = start(loopback(), limits()).await;
    Client::new(&server.address).await.call(path, encoding, body, end).await
}

#[tokio::test]
async fn a_message_above_the_limit_is_refused_before_it_arrives() {
    // Only the prefix is sent, and the stream stays open: nothing but the announced length can have told.
    let outcome = call(CHECK, "identity", message(0, 1_001, &[]), false).await;
    check(&outcome, "8", "grpc: received message larger than max (1001 vs. 1000)");
}

#[tokio::test]
async fn a_message_at_the_limit_reaches_the_service() {
    // A service name of 997 bytes: tag, a length of two bytes, the name.
    let mut payload = vec![0x0a, 0xe5, 0x07];
    payload.resize(1_000, b'a');
    let outcome = call(CHECK, "identity", message(0, 1_000, &payload), true).await;
    check(&outcome, "5", "service not registered");
}

#[tokio::test]
async fn unknown_and_undeclared_compression_is_refused() {
    let outcome = call(CHECK, "zstd", message(1, 0, &[]), true).await;
    check(&outcome, "12", "grpc: Decompressor is not installed for grpc-encoding \"zstd\"");
    let outcome = call(CHECK, "identity", message(1, 0, &[]), true).await;
    check(&outcome, "13", "grpc: compressed flag set with identity or empty encoding");
}

fn gzip(plain: &[u8]) -> Bytes {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    std::io::Write::write_all(&mut encoder, plain).expect("memory");
    let packed = encoder.finish().expect("memory");
    message(1, packed.len(), &packed)
}

#[tokio::test]
async fn gzip_is_inflated_up_to_the_limit() {
    let mut payload = vec![0x0a, 0xe5, 0x07];
    payload.resize(1_000, b'a');
    check(&call(CHECK, "gzip", gzip(&payload), true).await, "5", "service not registered");
    for bytes in [1_001, 500_000] {
        let outcome = call(CHECK, "gzip", gzip(&vec![0; bytes]), false).await;
        check(&outcome, "8", "grpc: received message after decompression larger than max 1000");
    }
    for damaged in [message(1, 3, b"abc"), gzip(&payload).slice(..20)] {
        let outcome = call(CHECK, "gzip", damaged, true).await;
        assert!(outcome.code == "13" && outcome.message.starts_with("grpc: failed to decompress"), "{outcome:?}");
    }
}

/// Passes a gzip body through the edge in chunks, with a memory budget.
async fn inflated(body: &[u8], chunk: usize, memory_bytes: usize) -> Option<Bytes> {
    let memory = super::Memory::of(memory_bytes);
    let call = super::calls().begin(CHECK, None).expect("a known method");
    let chunks: Vec<std::io::Result<Vec<u8>>> = body.chunks(chunk).map(|chunk| Ok(chunk.to_vec())).collect();
    let body = axum::body::Body::from_stream(futures_util::stream::iter(chunks));
    let request = http::Request::builder().header("grpc-encoding", "gzip").body(body).expect("a request");
    let request = super::message_size::checked(request, 64 << 20, call.method().clone(), memory.requests.clone());
    axum::body::to_bytes(request.into_body(), usize::MAX).await.ok()
}

#[tokio::test]
async fn a_gzip_stream_may_mix_messages_and_be_cut_anywhere() {
    let long = [7; 70_000];
    let body = [gzip(b"one"), message(0, 3, b"two"), gzip(&long), gzip(b"")].concat();
    let plain = [&b"one"[..], b"two", &long, b""].map(|plain| message(0, plain.len(), plain)).concat();
    for chunk in 1..=body.len() {
        assert!(inflated(&body, chunk, 1 << 30).await.is_some_and(|found| found == plain), "pieces of {chunk}");
        let mut damaged = body.clone();
        *damaged.get_mut(chunk - 1).expect("a byte") ^= 0x55;
        assert!(inflated(&damaged, 9, 1 << 30).await.is_none_or(|found| found.len() == plain.len()), "byte {chunk}");
    }
}

#[tokio::test]
async fn inflated_bytes_count_against_the_memory_budget() {
    let body = gzip(&vec![0; 4 << 20]);
    assert!(inflated(&body, 1000, 1 << 30).await.is_some());
    assert!(inflated(&body, 1000, 1 << 20).await.is_none());
}

#[tokio::test]
async fn a_call_that_nobody_answers_is_unimplemented_and_named() {
    let outcome = call("/grpc.health.v1.Health/Heal", "identity", message(0, 0, &[]), true).await;
    check(&outcome, "12", "unknown method Heal for service grpc.health.v1.Health");
    let outcome = call("/a.B/C", "identity", message(0, 0, &[]), true).await;
    check(&outcome, "12", "unknown service a.B");
}

#[tokio::test]
async fn the_connection_serves_on_after_a_refusal() {
    let server = start(loopback(), limits()).await;
    let mut client = Client::new(&server.address).await;
    let refused = client.call(CHECK, "identity", message(0, 1_001, &[]), false).await;
    let outcome = client.check_health().await;
    assert_eq!((refused.code.as_str(), outcome.code.as_str(), outcome.reply), ("8", "0", vec![0, 0, 0, 0, 2, 8, 1]));
}

/// An HTTP/2 connection's first bytes up to a request with the given authority, which no library would send.
fn greeting_with_authority(authority: &str) -> Vec<u8> {
    let mut headers = vec![0x83, 0x86]; // Static table: POST, http.
    for (name, value) in
        [(":authority", authority), (":path", CHECK), ("content-type", "application/grpc"), ("te", "trailers")]
    {
        headers.push(0); // A literal with a literal name.
        for text in [name, value] {
            headers.push(u8::try_from(text.len()).expect("a short text"));
            headers.extend_from_slice(text.as_bytes());
        }
    }
    [GREETING, &frame(HEADERS, END_HEADERS, 1, &headers), &frame(DATA, END_STREAM, 1, &message(0, 0, &[]))].concat()
}

/// The kind of the first frame that the server sends on stream 1.
async fn first_frame_kind(authority: &str) -> u8 {
    let server = start(loopback(), limits()).await;
    let mut stream = connect(&server.address).await;
    stream.write_all(&greeting_with_authority(authority)).await.expect("an open connection");
    loop {
        if let ServerFrame { stream: 1, kind, .. } = next_frame(&mut stream).await.expect("a frame") {
            return kind;
        }
    }
}

#[tokio::test]
async fn an_authority_that_names_no_host_of_ours_is_served() {
    for authority in ["localhost", "etcd.sock", "localhost:m0", "0xc000123456", "_", "other.example:1"] {
        assert_eq!(first_frame_kind(authority).await, HEADERS, "{authority}");
    }
}
