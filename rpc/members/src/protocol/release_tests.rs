//! The packets and headers of release 0.9.0, whose members run beside ours in a rolling upgrade.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use cluster::guards::identity::{Claim, ExpectedMember};
use cluster::{PacketReader, packet};
use http::Request;
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::MemberId;

use super::{Login, MEDIA_TYPE, PATH, PeerAnswer, PeerGreeting, PeerQuestion, PeerRequest, SMALL_BYTES, headers};

const PACKETS: &str = include_str!("packets-0.9.0.txt");

/// The headers of a sender that has everything to tell.
const HEADERS: [(&str, &str); 4] = [
    ("sternpost-claim", "DAAAAMqE3C8BBXRva2VuAQJtMgc="),
    ("sternpost-incarnation", "AQAAAL9n2dwI"),
    ("sternpost-lease-grace", "AgAAAKhAznAJCg=="),
    ("sternpost-login", "DAAAALzkAdsEcm9vdAZzZWNyZXQ="),
];

fn from_hex(hex: &str) -> Vec<u8> {
    let digits = hex.replace(' ', "");
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.as_bytes().chunks(2).map(byte).collect()
}

/// The values of one section of the file, each with its packet.
fn section(name: &str) -> Vec<(&'static str, Vec<u8>)> {
    let lines = PACKETS.lines().skip_while(|line| *line != name).skip(1).take_while(|line| !line.is_empty());
    let lines: Vec<_> = lines.filter(|line| !line.starts_with('#')).collect();
    assert!(!lines.is_empty(), "no section {name}");

    let entry = |pair: &[&'static str]| match pair {
        [json, hex] => (*json, from_hex(hex)),
        _ => panic!("the section {name} ends with a value without bytes"),
    };
    lines.chunks(2).map(entry).collect()
}

fn check_section<T: Serialize + DeserializeOwned>(name: &str) {
    for (json, bytes) in section(name) {
        let value: T = serde_json::from_str(json).unwrap_or_else(|error| panic!("{json}: {error}"));
        assert_eq!(packet(&value), bytes, "we send other bytes for {json}");

        // Two values never share their bytes, so a value that gives these again is the one that was meant.
        let mut reader = PacketReader::default();
        reader.push(&bytes);
        let read: Option<T> = reader.take(SMALL_BYTES).unwrap_or_else(|error| panic!("{json}: {error}"));
        assert_eq!(packet(&read.unwrap()), bytes, "we read another value for {json}");
    }
}

#[test]
fn each_question_has_the_bytes_of_0_9_0() {
    check_section::<PeerQuestion>("[questions]");
}

#[test]
fn each_answer_has_the_bytes_of_0_9_0() {
    check_section::<PeerAnswer>("[answers]");
}

#[test]
fn the_first_packet_of_a_request_has_the_bytes_of_0_9_0() {
    check_section::<(PeerGreeting, PeerQuestion)>("[request]");
}

#[test]
fn a_request_has_the_path_and_the_headers_of_0_9_0() {
    assert_eq!(PATH, "/sternpost/member/1");
    assert_eq!(MEDIA_TYPE, "application/x-sternpost-packets");

    let expected = ExpectedMember { name: "m2".to_owned(), directory: 7 };
    let greeting = PeerGreeting {
        cluster: 1,
        claim: Some(Claim { token: Some("token".to_owned()), expected: Some(expected) }),
        incarnation: Some(8),
        lease_grace: Some(Duration::new(9, 10)),
        ..PeerGreeting::default()
    };
    let login = Login { user: "root".to_owned(), password: "secret".to_owned() };
    let request = headers::write(Request::post(PATH), &greeting, Some(&login)).body(()).unwrap();

    let sent = request.headers().iter().map(|(name, value)| (name.as_str(), value.to_str().unwrap()));
    let sent: BTreeMap<_, _> = sent.collect();
    for (name, value) in HEADERS {
        assert_eq!(sent.get(name), Some(&value), "{name}");
    }
}

#[tokio::test]
async fn a_request_of_0_9_0_is_understood() {
    let (_, first_packet) = section("[request]").remove(0);
    let mut request = Request::post(PATH).header("content-type", MEDIA_TYPE);
    for (name, value) in HEADERS {
        request = request.header(name, value);
    }
    // 0.9.0 adds this one, and does not need it back.
    request = request.header("sternpost-features", "compressed-values");

    let request = PeerRequest::read(request.body(Body::from(first_packet)).unwrap()).await.unwrap();

    assert!(matches!(request.question, PeerQuestion::Members));
    assert_eq!((request.greeting.from, request.greeting.to), (MemberId(2), MemberId(3)));
    assert_eq!(request.greeting.incarnation, Some(8));
    assert_eq!(request.greeting.lease_grace, Some(Duration::new(9, 10)));

    let claim = request.greeting.claim.unwrap();
    let expected = claim.expected.unwrap();
    assert_eq!(claim.token.as_deref(), Some("token"));
    assert_eq!((expected.name.as_str(), expected.directory), ("m2", 7));

    let login = request.login.unwrap();
    assert_eq!((login.user.as_str(), login.password.as_str()), ("root", "secret"));
}
