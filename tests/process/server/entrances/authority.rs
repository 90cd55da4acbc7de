//! A call is answered whatever its `:authority` is, and however HPACK spells it.

use std::collections::VecDeque;

use kit::support::server::Server;
use kit::{Rng, replay_command, seed, size};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::others_are_served;
use super::sockets::{DATA, END_HEADERS, END_STREAM, HEADERS, TIMEOUT, frame, greeting, next_frame, open};

/// Symbols with the lengths of their Huffman codes, in the order of the codes (RFC 7541, appendix B).
const CODES: [(usize, &str); 8] = [
    (5, "012aceiost"),
    (6, " %-./3456789=A_bdfghlmnpru"),
    (7, ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, "&*,;XZ"),
    (10, "!\"()?"),
    (11, "'+|"),
    (12, "#>"),
    (13, "\0$@[]~"),
];
const AUTHORITIES: [&str; 8] = [
    "",
    "localhost:2379",
    "127.0.0.1:2379,127.0.0.1:22379",
    "[::1]:2379,[::1]:22379",
    "tmp%2Fetcd.sock",
    "/run/etcd.sock",
    "#initially=[127.0.0.1:2379]",
    "#[#",
];

fn huffman(text: &str) -> Vec<u8> {
    let mut bits = String::new();
    for symbol in text.chars() {
        // Codes are counted from the left, as fractions of 13 bits.
        let mut code = 0;
        for (length, candidate) in CODES.iter().flat_map(|(length, all)| all.chars().map(move |one| (*length, one))) {
            if candidate == symbol {
                bits += &format!("{code:013b}")[..length];
            }
            code += 1 << (13 - length);
        }
    }
    bits += &"1".repeat(bits.len().next_multiple_of(8) - bits.len());
    (0..bits.len()).step_by(8).map(|at| u8::from_str_radix(&bits[at..at + 8], 2).unwrap()).collect()
}

fn integer(flags: u8, prefix: u32, number: usize) -> Vec<u8> {
    let most = (1 << prefix) - 1;
    let byte = |number: usize| u8::try_from(number).unwrap();
    match number.checked_sub(most) {
        None => vec![flags | byte(number)],
        Some(rest @ ..128) => vec![flags | byte(most), byte(rest)],
        Some(rest) => vec![flags | byte(most), 0x80 | byte(rest % 128), byte(rest / 128)],
    }
}

/// An encoder that picks any of the spellings that HPACK allows.
struct Encoder {
    rng: Rng,
    /// The dynamic table, newest first.
    table: VecDeque<(&'static str, String)>,
}

impl Encoder {
    fn string(&mut self, text: &str) -> Vec<u8> {
        let (flags, bytes) = if self.rng.chance(50) { (0x80, huffman(text)) } else { (0, text.into()) };
        [integer(flags, 7, bytes.len()), bytes].concat()
    }

    fn header(&mut self, name: &'static str, static_number: usize, value: &str) -> Vec<u8> {
        if (name, value) == (":authority", "") && self.rng.chance(20) {
            return integer(0x80, 7, static_number);
        }
        if let Some(age) = self.table.iter().position(|entry| entry.0 == name && entry.1 == value)
            && self.rng.chance(70)
        {
            return integer(0x80, 7, 62 + age);
        }
        let dynamic_number = self.table.iter().rposition(|entry| entry.0 == name).map_or(0, |age| 62 + age);
        let number = *self.rng.pick(&[0, static_number, dynamic_number]);
        let (flags, prefix) = *self.rng.pick(&[(0x40, 6), (0x40, 6), (0, 4), (0x10, 4)]);
        if flags == 0x40 {
            self.table.push_front((name, value.to_owned()));
            while self.table.iter().map(|(name, value)| name.len() + value.len() + 32).sum::<usize>() > 4096 {
                self.table.pop_back();
            }
        }
        let name = if number == 0 { self.string(name) } else { Vec::new() };
        [integer(flags, prefix, number), name, self.string(value)].concat()
    }

    fn block(&mut self, path: &str, authority: &str) -> Vec<u8> {
        let mut headers =
            [(":authority", 1, authority), (":path", 4, path), (":method", 2, "POST"), (":scheme", 6, "http")];
        headers.rotate_left(self.rng.below(4));
        let noise = "a/#".repeat(self.rng.below(60));
        let regular = [("content-type", 31, "application/grpc"), ("x-noise", 0, &noise)];
        headers.into_iter().chain(regular).flat_map(|(name, number, value)| self.header(name, number, value)).collect()
    }

    /// A block in one to three frames, perhaps with priority and padding.
    fn frames(&mut self, stream: u32, block: &[u8]) -> Vec<u8> {
        let mut cuts: Vec<usize> = (0..self.rng.below(3)).map(|_| self.rng.below(block.len().min(80))).collect();
        cuts.extend([0, block.len()]);
        cuts.sort_unstable();
        let mut frames = Vec::new();
        for (number, cut) in cuts.windows(2).enumerate() {
            let chunk = &block[cut[0]..cut[1]];
            let flags = if cut[1] == block.len() { END_HEADERS } else { 0 };
            frames.extend(match number {
                0 if self.rng.chance(30) => {
                    frame(HEADERS, flags | 0x28, stream, &[&[2, 0, 0, 0, 0, 9], chunk, &[0, 0]].concat())
                }
                0 => frame(HEADERS, flags, stream, chunk),
                _ => frame(9, flags, stream, chunk),
            });
        }
        frames
    }
}

/// Reads one reply and returns its data.
async fn reply(stream: &mut TcpStream) -> Vec<u8> {
    let mut data = Vec::new();
    loop {
        let (kind, flags, payload) = next_frame(stream).await;
        assert!(kind != 3 && kind != 7, "reset: {payload:?}");
        if kind == DATA {
            data.extend(payload);
        }
        if kind <= HEADERS && flags & END_STREAM != 0 {
            return data;
        }
    }
}

#[tokio::test]
async fn every_spelling_of_every_authority_is_answered() {
    println!("replay: {}", replay_command("server", seed()));
    let example = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
    assert_eq!(huffman("www.example.com"), example, "appendix C of RFC 7541");
    let server = Server::start(&[]).await;
    let mut encoder = Encoder { rng: Rng::new(seed()), table: VecDeque::new() };
    let mut stream = open(&server, &greeting()).await;
    stream.set_nodelay(true).unwrap();
    for number in (1..).step_by(2).take(size(500, 3000, 9000)) {
        let authority = *encoder.rng.pick(&AUTHORITIES);
        let block = encoder.block("/grpc.health.v1.Health/Check", authority);
        let sent = [encoder.frames(number, &block), frame(DATA, END_STREAM, number, &[0; 5])].concat();
        for chunk in sent.chunks(1 + encoder.rng.below(sent.len())) {
            stream.write_all(chunk).await.unwrap();
        }
        assert_eq!(reply(&mut stream).await, [0, 0, 0, 0, 2, 8, 1], "{authority}");
    }
}

#[tokio::test]
async fn a_valid_authority_reaches_the_check_of_hosts() {
    let server = Server::start(&["--host-whitelist=localhost"]).await;
    let mut encoder = Encoder { rng: Rng::new(seed()), table: VecDeque::new() };
    let mut stream = open(&server, &greeting()).await;
    for (number, host) in (1..).step_by(2).zip(["localhost:2379", "otherhost:2379"].repeat(10)) {
        let block = [vec![0x82, 0x86], encoder.header(":path", 4, "/version"), encoder.header(":authority", 1, host)];
        stream.write_all(&frame(HEADERS, END_HEADERS | END_STREAM, number, &block.concat())).await.unwrap();
        let page = String::from_utf8(reply(&mut stream).await).unwrap();
        assert_eq!(page.contains("etcdcluster"), host == "localhost:2379", "{host}: {page}");
    }
}

#[tokio::test]
async fn damaged_headers_end_only_their_connection() {
    println!("replay: {}", replay_command("server", seed()));
    let server = Server::start(&[]).await;
    let mut rng = Rng::new(seed());
    for _ in 0..size(300, 3000, 20_000) {
        let mut encoder = Encoder { rng: Rng::new(rng.number()), table: VecDeque::new() };
        let authority = *rng.pick(&AUTHORITIES);
        let block = encoder.block("/grpc.health.v1.Health/Check", authority);
        let mut sent = encoder.frames(1, &block);
        for _ in 0..=rng.below(4) {
            let at = rng.below(sent.len().min(100));
            sent[at] = rng.number().to_le_bytes()[0];
        }
        let mut stream = open(&server, &[greeting(), sent].concat()).await;
        drop(stream.shutdown().await);
        drop(timeout(TIMEOUT, stream.read_to_end(&mut Vec::new())).await.expect("the connection ends"));
    }
    others_are_served(&server.channel()).await;
}
