//! Requests that look odd and are answered.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::connect;
use super::frames::*;
use super::{limits, loopback, start};
use crate::edge::Limits;

const CHECK: &str = "/grpc.health.v1.Health/Check";

#[tokio::test]
async fn calls_are_answered_whatever_their_authority() {
    const CALLS: u32 = 200;
    let server = start(loopback(), Limits { streams_max: CALLS, ..limits() }).await;
    for authority in ["#initially=[127.0.0.1:2379]", "/run/a.sock", "", "localhost:2379"] {
        let mut stream = connect(&server.address).await;
        let first =
            [&[0x83, 0x86][..], &header(4, CHECK), &header(1, authority), &header(31, "application/grpc")].concat();
        // The same three, by their indexes in the table.
        let later = [0x83, 0x86, 0xc0, 0xbf, 0xbe];
        let mut sent = GREETING.to_vec();
        for call in 0..CALLS {
            let headers = if call == 0 { &first[..] } else { &later };
            sent.extend(frame(HEADERS, END_HEADERS, 2 * call + 1, headers));
            sent.extend(frame(DATA, END_STREAM, 2 * call + 1, &[0; 5]));
        }
        stream.write_all(&sent).await.expect("an open connection");
        let mut answered = 0;
        while answered < CALLS {
            let ServerFrame { kind, flags, payload, .. } = next_frame(&mut stream).await.expect("an open connection");
            assert!(kind != RST_STREAM && kind != GOAWAY, "{authority}: reset after {answered} answers: {payload:?}");
            answered += u32::from(kind == HEADERS && flags & END_STREAM != 0);
        }
    }
}

/// Makes calls with empty DATA frames around the message, and with so many that contain only padding behind it.
async fn check_empty_frames(padded_frames: usize) {
    let server = start(loopback(), limits()).await;
    let mut stream = connect(&server.address).await;
    stream.write_all(GREETING).await.expect("an open connection");

    let headers = [&[0x83, 0x86][..], &header(4, CHECK), &header(31, "application/grpc")].concat();
    for call in (1..).step_by(2).take(150) {
        let empty = frame(DATA, 0, call, &[]).repeat(2);
        let only_padding = frame(DATA, PADDED, call, &[1, 0]).repeat(padded_frames);
        let body = [empty.clone(), frame(DATA, 0, call, &[0; 5]), only_padding, empty].concat();
        let request = [frame(HEADERS, END_HEADERS, call, &headers), body, frame(DATA, END_STREAM, call, &[])];
        stream.write_all(&request.concat()).await.expect("an open connection");

        loop {
            let ServerFrame { kind, flags, payload, .. } = next_frame(&mut stream).await.expect("an open connection");
            assert!(kind != RST_STREAM && kind != GOAWAY, "stream {call}: {payload:?}");
            if kind == HEADERS && flags & END_STREAM != 0 {
                break;
            }
        }
    }
}

#[tokio::test]
async fn empty_data_frames_end_no_connection() {
    check_empty_frames(1).await;
}

#[tokio::test]
#[ignore = "h2 excuses one behind each message, and the reader cannot drop a frame that uses the window"]
async fn known_fault_several_frames_of_padding_end_no_connection() {
    check_empty_frames(2).await;
}

#[tokio::test]
#[ignore = "h2 counts a small frame of a reset stream as unread for ever"]
async fn known_fault_messages_behind_refusals_end_no_connection() {
    let server = start(loopback(), limits()).await;
    let mut stream = connect(&server.address).await;
    let headers = [&[0x83, 0x86][..], &header(4, "/no.such/Method"), &header(31, "application/grpc")].concat();

    let mut unsent = GREETING.to_vec();
    for call in (1..).step_by(2).take(20_000) {
        unsent.extend(frame(HEADERS, END_HEADERS, call, &headers));
        stream.write_all(&unsent).await.expect("an open connection");
        while next_frame(&mut stream).await.expect("an open connection").kind != RST_STREAM {}
        unsent = frame(DATA, 0, call, &[0; 5]);
    }
}

#[tokio::test]
async fn a_load_balancer_may_ask_for_options() {
    let server = start(loopback(), limits()).await;
    let mut stream = connect(&server.address).await;
    stream.write_all(b"OPTIONS / HTTP/1.0\r\n\r\n").await.expect("an open connection");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("text");
    assert!(answer.starts_with("HTTP/1.0 200 OK"), "{answer}");
}
