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

#[tokio::test]
async fn empty_data_frames_end_no_connection() {
    let server = start(loopback(), limits()).await;
    let mut stream = connect(&server.address).await;
    stream.write_all(GREETING).await.expect("an open connection");

    let headers = [&[0x83, 0x86][..], &header(4, CHECK), &header(31, "application/grpc")].concat();
    for call in (1..).step_by(2).take(150) {
        let empty = frame(DATA, 0, call, &[]).repeat(2);
        let only_padding = frame(DATA, PADDED, call, &[1, 0]).repeat(3);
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
async fn padding_returns_to_both_windows_although_the_server_has_nothing_else_to_send() {
    const FRAMES: u32 = 200;
    let server = start(loopback(), Limits { connection_window_bytes: 65_535, ..limits() }).await;
    let mut stream = connect(&server.address).await;
    let headers = [&[0x83, 0x86][..], &header(4, CHECK), &header(31, "application/grpc")].concat();
    stream.write_all(&[GREETING, &frame(HEADERS, END_HEADERS, 1, &headers)].concat()).await.expect("a connection");

    let padding = frame(DATA, PADDED, 1, &[&[255][..], &[0; 255]].concat()).repeat(FRAMES as usize);
    for _ in 0..3 {
        stream.write_all(&padding).await.expect("an open connection");
        let mut reopened = [0; 2];
        while reopened != [256 * FRAMES; 2] {
            let sent = next_frame(&mut stream).await.expect("an open connection");
            assert!(sent.kind != RST_STREAM && sent.kind != GOAWAY, "{:?}", sent.payload);
            if sent.kind == WINDOW_UPDATE {
                let window = reopened.get_mut(sent.stream as usize).expect("the connection or its stream");
                *window += u32::from_be_bytes(sent.payload.try_into().expect("an increment"));
                assert!(*window <= 256 * FRAMES);
            }
        }
    }
}

#[tokio::test]
async fn messages_behind_refusals_end_no_connection() {
    let server = start(loopback(), limits()).await;
    let mut stream = connect(&server.address).await;
    let headers = [&[0x83, 0x86][..], &header(4, "/no.such/Method"), &header(31, "application/grpc")].concat();

    let mut unsent = GREETING.to_vec();
    // Twice as many as the library allows.
    for call in (1..).step_by(2).take(limits().connection_window_bytes as usize / 256) {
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
