//! Compressed, encrypted and unknown encodings of an apiserver.

use std::io::Write;

use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::write::DeflateEncoder;

use super::*;

/// A Widget, framed with Go's DEFLATE at level 1 and Go's CRC-32C.
const SAMPLE: &str = "AGs4cwGbLae28QPskDEKwlAQBXuPMfWCiN0eROvVv4RFsoZko0XI3eXfwiK89s0Us2FT3Hxe4p0odv5cEF6RDeUebfBCGL2sWRm6MXj6bBX9fxXSRkf5IqzRoZVdWCZ/dt3j2D8VYD/9AgAA//8=";

fn frame(algorithm: u8, body: &[u8]) -> Vec<u8> {
    let head = [0, b'k', b'8', b's', algorithm];
    let checksum = crc32c::crc32c(&[&head, body].concat());
    [&head[..], &checksum.to_le_bytes(), body].concat()
}

fn deflated(declared: usize, content: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    prost::encoding::encode_varint(declared as u64, &mut body);
    let mut encoder = DeflateEncoder::new(body, flate2::Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

fn compressed(content: &[u8]) -> Vec<u8> {
    frame(1, &deflated(content.len(), content))
}

fn is_opaque(stored: &[u8]) -> bool {
    matches!(ReadableValue::of(stored), ReadableValue::Opaque(_))
}

#[test]
fn a_frame_is_read_and_edited_like_its_content() {
    let sample = ReadableValue::of(&BASE64_STANDARD.decode(SAMPLE).unwrap());
    assert_eq!(sample.object().unwrap()["spec"], "ab".repeat(200));

    let [old, living] = [deployment("old", 2), deployment("new", 5)];
    let edit =
        |old: &[u8], living: &[u8]| edited(old, ObjectEdit { generation: Some(6), living: Some(living) }).unwrap();
    for framed in [compressed(&old), frame(0, &old)] {
        assert_eq!(ReadableValue::of(&framed), ReadableValue::of(&old));
        assert_eq!(edit(&framed, &compressed(&living)), edit(&old, &living));
        assert_eq!(without_owners(&framed).unwrap(), without_owners(&old).unwrap());
        assert_eq!(memory_needed(&framed), memory_needed(&old));
    }
}

#[test]
fn a_frame_that_an_apiserver_refuses_is_opaque() {
    let object = deployment("a", 1);
    let padded = |len| stored("v1", "ConfigMap", &field(1, &field(1, &vec![b'a'; len])));
    assert!(!is_opaque(&compressed(&padded(1_500_000))));

    for (why, framed) in [
        ("too large", compressed(&padded(1_510_000))),
        ("longer than declared", frame(1, &deflated(object.len(), &[object.clone(), vec![0; 1 << 20]].concat()))),
        ("shorter than declared", frame(1, &deflated(object.len() + 1, &object))),
        ("bytes behind the stream", frame(1, &[deflated(object.len(), &object), vec![0]].concat())),
        ("another algorithm", frame(2, &object)),
        ("a frame in a frame", frame(0, &frame(0, &object))),
        ("no object", frame(0, b"text")),
    ] {
        assert!(is_opaque(&framed) && edited(&framed, ObjectEdit::default()).is_none(), "{why}");
    }
}

#[test]
fn a_damaged_frame_is_opaque_and_no_body_breaks_the_reader() {
    let mut rng = Rng::new(kit::seed());
    let whole = compressed(&deployment("a", 1));
    for len in 4..whole.len() {
        assert!(is_opaque(&whole[..len]), "{len}");
    }

    for _ in 0..5000 {
        let mut damaged = whole.clone();
        damaged[9 + rng.below(whole.len() - 9)] ^= 1 << rng.below(8);
        assert!(is_opaque(&damaged));

        let resealed = frame(1, &damaged[9..]);
        let content = crate::frame::unframed(&resealed).map(|content| content.len());
        assert!(content.is_none() || content == crate::frame::content_len(&resealed));
    }
}

#[test]
fn an_encoding_that_happens_to_be_utf8_is_no_text() {
    assert!(is_opaque(&stored("v9", "Unknown", b"")) && is_opaque(b"k8s:enc:aescbc:v1:a:bytes"));
}

#[test]
fn an_encrypted_value_names_its_key() {
    let name = |stored: &[u8]| EncryptionKey::of(stored).map(|key| key.to_string());
    let envelope = [&b"k8s:enc:kms:v2:vault:"[..], &field(1, b"a:b"), &field(2, b"key/7"), &field(3, b"c")].concat();

    assert_eq!(name(b"k8s:enc:aescbc:v1:key1:\xff:\0").unwrap(), "aescbc:v1:key1");
    assert_eq!(name(&envelope).unwrap(), "kms:v2:vault:key/7");
    assert_eq!(name(&deployment("a", 1)), None);
}
