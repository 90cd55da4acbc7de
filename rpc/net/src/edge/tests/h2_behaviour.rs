//! The behaviour of `h2` that `http2/mod.rs` lists. A failure here means that a new version needs a look at our own code.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::{Client, connect, exchange};
use super::frames::*;
use super::*;
use crate::edge::http2::reset_streams::DEFAULT_RESETS_MAX;

/// From the static table: GET, http, `/`.
const GET: &[u8] = &[0x82, 0x86, 0x84];
const WINDOW_BYTES: u32 = 1 << 20;

/// How many requests `h2` alone makes of these frames, while nobody reads a body.
fn accepted_by_h2(frames: &[u8]) -> Result<usize, Option<h2::Reason>> {
    let (mut client, server) = tokio::io::duplex(1 << 20);
    client.write_all(&[GREETING, frames].concat()).now_or_never().expect("room").expect("an open pipe");
    let handshake =
        h2::server::Builder::new().initial_connection_window_size(WINDOW_BYTES).handshake::<_, Bytes>(server);
    let mut connection = handshake.now_or_never().expect("a whole greeting").expect("HTTP/2");

    let mut requests = Vec::new();
    while let Some(Some(request)) = connection.accept().now_or_never() {
        requests.push(request.map_err(|error| error.reason())?);
    }
    Ok(requests.len())
}

#[test]
fn h2_resets_a_call_over_its_authority() {
    let accepted = |authority| accepted_by_h2(&frame(HEADERS, END_HEADERS, 1, &[GET, &header(1, authority)].concat()));
    assert_eq!(accepted("localhost:2379"), Ok(1));
    assert_eq!(["", "#initially=[127.0.0.1:2379]", "/run/a.sock"].map(accepted), [Ok(0); 3]);
}

#[test]
fn h2_allows_small_frames_for_half_its_window() {
    let allowed = WINDOW_BYTES as usize / 2 / 256;
    let body = |frames| [frame(HEADERS, END_HEADERS, 1, GET), frame(DATA, 0, 1, &[0]).repeat(frames)].concat();
    assert_eq!(accepted_by_h2(&body(allowed)), Ok(1));
    assert_eq!(accepted_by_h2(&body(2 * allowed)), Err(Some(h2::Reason::ENHANCE_YOUR_CALM)));

    let call = |stream| [frame(HEADERS, END_HEADERS, stream, GET), frame(DATA, END_STREAM, stream, &[0])].concat();
    let calls: Vec<u8> = (1..).step_by(2).take(2 * allowed).flat_map(call).collect();
    assert_eq!(accepted_by_h2(&calls), Ok(2 * allowed));
}

#[test]
fn h2_remembers_a_bounded_number_of_reset_streams() {
    for (streams_max, remembered) in [(100, 200), (u32::MAX, DEFAULT_RESETS_MAX)] {
        let mut builder = h2::server::Builder::new();
        builder.reset_stream_duration(Duration::from_secs(3600));
        if let Some(advertised) = (Limits { streams_max, ..limits() }).advertised_streams_max() {
            builder.max_concurrent_streams(advertised);
        }
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(GREETING).now_or_never().expect("room").expect("an open pipe");
        let mut connection = builder.handshake::<_, Bytes>(server).now_or_never().expect("a greeting").expect("HTTP/2");

        // A request that is dropped resets its stream.
        let mut is_answered_by_a_reset = |sent: Vec<u8>| {
            client.write_all(&sent).now_or_never().expect("room").expect("an open pipe");
            while let Some(Some(request)) = connection.accept().now_or_never() {
                drop(request.expect("a sound connection"));
            }
            let answers = std::iter::from_fn(|| next_frame(&mut client).now_or_never().flatten());
            answers.last().is_some_and(|answer| answer.kind == RST_STREAM)
        };
        for stream in (1..).step_by(2).take(remembered + 1) {
            assert!(is_answered_by_a_reset(frame(HEADERS, END_HEADERS, stream, GET)));
        }

        assert!(!is_answered_by_a_reset(frame(DATA, 0, 3, &[0])), "the second stream is remembered");
        assert!(is_answered_by_a_reset(frame(DATA, 0, 1, &[0])), "the first stream is forgotten");
    }
}

#[tokio::test]
async fn h2_refuses_what_the_reader_does_not_check() {
    let server = start(loopback(), limits()).await;
    let get = |start: &[u8]| frame(HEADERS, END_HEADERS, 1, &[start, GET].concat());
    let promise = frame(PUSH_PROMISE, END_HEADERS, 1, &[&[0, 0, 0, 2], GET].concat());
    for (case, frames, is_wrong) in [
        ("a table of 4,096 bytes", get(&[0x3f, 0xe1, 0x1f]), false),
        ("a table of 4,097 bytes", get(&[0x3f, 0xe2, 0x1f]), true),
        ("the head of 16,385 bytes", vec![0, 0x40, 1, HEADERS, END_HEADERS, 0, 0, 0, 1], true),
        ("a promise", [get(&[]), promise].concat(), true),
        ("a ping within a block", [frame(HEADERS, 0, 1, GET), frame(PING, 0, 0, &[0; 8])].concat(), true),
    ] {
        let mut stream = connect(&server.address).await;
        stream.write_all(&[GREETING, &frames].concat()).await.expect("an open connection");
        stream.shutdown().await.expect("an open connection");

        let mut is_refused = false;
        while let Some(ServerFrame { kind, payload, .. }) = next_frame(&mut stream).await {
            is_refused |= kind == GOAWAY && payload.get(4..8) != Some([0; 4].as_slice());
        }
        assert_eq!(is_refused, is_wrong, "{case}");
    }
}

#[tokio::test]
async fn a_banned_client_gets_no_settings() {
    let server_routes = server_routes(routes(), &limits()).with_http2_ban(Http2Ban::during(|| true));
    let server = start_routes(&[plain(loopback())], server_routes, None, limits()).await;

    assert_eq!(exchange(&server.address, GREETING).await, b"");
    assert!(exchange(&server.address, b"GET /health HTTP/1.0\r\n\r\n").await.starts_with(b"HTTP/1.0 200"));
}

#[tokio::test]
async fn a_held_connection_is_served_when_the_ban_ends() {
    static IS_BANNED: AtomicBool = AtomicBool::new(true);
    let ban = Http2Ban::during(|| IS_BANNED.load(Ordering::Relaxed)).holding_while(|| true);
    let server_routes = server_routes(routes(), &limits()).with_http2_ban(ban);
    let server = start_routes(&[plain(loopback())], server_routes, None, limits()).await;
    let mut held = connect(&server.address).await;
    held.write_all(GREETING).await.expect("an open connection");

    // The server accepts in order, so it has the first connection once it has answered the probe.
    assert!(exchange(&server.address, b"GET /health HTTP/1.0\r\n\r\n").await.starts_with(b"HTTP/1.0 200"));
    assert!(held.read_u8().now_or_never().is_none());

    IS_BANNED.store(false, Ordering::Relaxed);
    let mut head = [0; 4];
    held.read_exact(&mut head).await.expect("a frame");
    assert_eq!(head.last(), Some(&4), "the type of SETTINGS");
}

#[tokio::test]
async fn a_hold_ends_at_the_handshake_timeout_and_at_a_stop() {
    let start_holding = async |limits: Limits| {
        let ban = Http2Ban::during(|| true).holding_while(|| true);
        start_routes(&[plain(loopback())], server_routes(routes(), &limits).with_http2_ban(ban), None, limits).await
    };

    let server = start_holding(Limits { handshake_timeout: Duration::from_millis(50), ..limits() }).await;
    assert_eq!(exchange(&server.address, GREETING).await, b"");

    let server = start_holding(Limits { handshake_timeout: Duration::from_secs(3600), ..limits() }).await;
    let mut held = connect(&server.address).await;
    held.write_all(GREETING).await.expect("an open connection");
    assert!(exchange(&server.address, b"GET /health HTTP/1.0\r\n\r\n").await.starts_with(b"HTTP/1.0 200"));
    server.stop.send_replace(true);
    tokio::time::timeout(Duration::from_secs(60), server.serving).await.expect("an end").expect("no panic");
}

#[tokio::test]
async fn a_connection_from_before_the_ban_gets_its_answer_and_then_ends() {
    static IS_BANNED: AtomicBool = AtomicBool::new(false);
    let ban = Http2Ban::during(|| IS_BANNED.load(Ordering::Relaxed));
    let server_routes = server_routes(routes(), &limits()).with_http2_ban(ban);
    let server = start_routes(&[plain(loopback())], server_routes, None, limits()).await;
    let mut client = Client::new(&server.address).await;
    let before = client.check_health().await;

    IS_BANNED.store(true, Ordering::Relaxed);
    assert_eq!(client.check_health().await, before);
    (&mut client.connection).await.expect("no panic").expect("an orderly end");
}
