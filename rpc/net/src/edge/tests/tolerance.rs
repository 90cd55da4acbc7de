//! Requests that look odd and are answered.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::connect;
use super::{limits, loopback, start};
use crate::edge::Limits;

const CHECK: &str = "/grpc.health.v1.Health/Check";

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a short payload").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A header with a name of the static table, to be kept in the table.
fn header(name: u8, value: &str) -> Vec<u8> {
    [&[0x40 | name, u8::try_from(value.len()).expect("short")], value.as_bytes()].concat()
}

#[tokio::test]
async fn calls_are_answered_whatever_their_authority() {
    const CALLS: u32 = 200;
    let server = start(loopback(), Limits { streams_max: CALLS, ..limits() }).await;
    for authority in ["#initially=[127.0.0.1:2379]", "/run/a.sock", "", "localhost:2379"] {
        let mut stream = connect(&server.address).await;
        let first =
            [&[0x83, 0x86][..], &header(4, CHECK), &header(1, authority), &header(31, "application/grpc")].concat();
        // The same three, by their places in the table.
        let later = [0x83, 0x86, 0xc0, 0xbf, 0xbe];
        let mut sent = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[])].concat();
        for call in 0..CALLS {
            let headers = if call == 0 { &first[..] } else { &later };
            sent.extend(frame(1, 4, 2 * call + 1, headers));
            sent.extend(frame(0, 1, 2 * call + 1, &[0; 5]));
        }
        stream.write_all(&sent).await.expect("an open connection");
        let mut answered = 0;
        while answered < CALLS {
            let mut head = [0; 9];
            stream.read_exact(&mut head).await.expect("an open connection");
            let [a, b, c, kind, flags, ..] = head;
            let mut payload = vec![0; usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c)];
            stream.read_exact(&mut payload).await.expect("a whole frame");
            assert!(kind != 3 && kind != 7, "{authority}: reset after {answered} answers: {payload:?}");
            answered += u32::from(kind == 1 && flags & 1 != 0);
        }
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
