//! HTTP/2 and websockets, byte by byte.

use std::time::Duration;

use kit::support::server::Server;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Long enough for any machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const END_STREAM: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;

/// A connection that has sent `opening`.
pub(super) async fn open(server: &Server, opening: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(server.url().trim_start_matches("http://")).await.unwrap();
    stream.write_all(opening).await.unwrap();
    stream
}

/// The preface of HTTP/2, with empty settings.
pub(super) fn greeting() -> Vec<u8> {
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, &[])].concat()
}

pub(super) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The kind, the flags and the payload of the server's next HTTP/2 frame.
pub(super) async fn next_frame(stream: &mut TcpStream) -> (u8, u8, Vec<u8>) {
    frame_or_end(stream).await.expect("a frame")
}

/// The same, or `None` if the connection has ended.
pub(super) async fn frame_or_end(stream: &mut (impl AsyncRead + Unpin)) -> Option<(u8, u8, Vec<u8>)> {
    let mut head = [0; 9];
    tokio::time::timeout(TIMEOUT, stream.read_exact(&mut head)).await.expect("a frame in time").ok()?;
    let [a, b, c, kind, flags, ..] = head;
    let mut payload = vec![0; usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c)];
    stream.read_exact(&mut payload).await.ok()?;
    Some((kind, flags, payload))
}

/// The headers of a gRPC call without a token.
pub(super) fn call(stream: u32, path: &str) -> Vec<u8> {
    let length = u8::try_from(path.len()).unwrap();
    let block = [&[0x83, 0x86, 0x04, length], path.as_bytes(), b"\x0f\x10\x10application/grpc"].concat();
    frame(HEADERS, END_HEADERS, stream, &block)
}

pub(super) fn upgrade(path: &str) -> Vec<u8> {
    let key = "sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==";
    format!("GET {path} HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n{key}\r\n\r\n").into()
}

pub(super) async fn websocket(server: &Server, path: &str) -> TcpStream {
    let mut stream = open(server, &upgrade(path)).await;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 101"));
    stream
}

/// The head of a client's websocket frame, with a mask of zeros.
pub(super) fn message_head(kind: u8, length: usize) -> Vec<u8> {
    let length = match length {
        ..126 => vec![0x80 | u8::try_from(length).unwrap()],
        126..65_536 => [&[0xfe][..], &u16::try_from(length).unwrap().to_be_bytes()].concat(),
        _ => [&[0xff][..], &(length as u64).to_be_bytes()].concat(),
    };
    [&[kind][..], &length, &[0; 4]].concat()
}

pub(super) fn message(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&message_head(kind, payload.len()), payload].concat()
}

/// The first byte and the payload of the server's next websocket frame.
pub(super) async fn next_message(stream: &mut TcpStream) -> (u8, Vec<u8>) {
    let kind = tokio::time::timeout(TIMEOUT, stream.read_u8()).await.expect("a frame in time").expect("a frame");
    let length = match stream.read_u8().await.unwrap() {
        126 => stream.read_u16().await.unwrap().into(),
        127 => stream.read_u64().await.unwrap().try_into().unwrap(),
        length => usize::from(length),
    };
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload).await.unwrap();
    (kind, payload)
}

/// Reads up to the Close frame, and returns its code and reason.
pub(super) async fn farewell(stream: &mut TcpStream) -> (u16, String) {
    loop {
        if let (0x88, payload) = next_message(stream).await {
            let (code, reason) = payload.split_first_chunk().expect("a code");
            return (u16::from_be_bytes(*code), String::from_utf8(reason.to_vec()).unwrap());
        }
    }
}

/// Sends chunks until the server takes nothing for a second, or closes. Fails if it takes `bytes_max` bytes.
pub(super) async fn send_until_blocked(stream: &mut TcpStream, bytes_max: usize, mut chunk: impl FnMut() -> Vec<u8>) {
    let mut sent = 0;
    while sent < bytes_max {
        let chunk = chunk();
        if !matches!(tokio::time::timeout(Duration::from_secs(1), stream.write_all(&chunk)).await, Ok(Ok(()))) {
            return;
        }
        sent += chunk.len();
    }
    panic!("the server took {sent} bytes from a client that reads nothing");
}
