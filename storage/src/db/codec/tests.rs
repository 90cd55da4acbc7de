//! The bytes of steps, round trips of seeded values, and the decoder on corrupt steps.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use kit::{Rng, size};

use super::*;
use crate::tests::seeds;

/// Random bytes, runs, and fragments of the context and of the value itself.
fn value_from(context: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut value = Vec::new();
    for _ in 0..rng.below(30) {
        let most = *rng.pick(&[4, 20, 40, 40, 300, 300, 9000]);
        let len = rng.below(most);
        let chunk_of = |bytes: &[u8], rng: &mut Rng| -> Vec<u8> {
            bytes.iter().skip(rng.below(bytes.len() + 1)).take(len).copied().collect()
        };
        value.extend(match rng.below(4) {
            0 => rng.bytes(len),
            1 => {
                let period = 1 + rng.below(40);
                rng.bytes(period).into_iter().cycle().take(len).collect()
            }
            2 => chunk_of(context, rng),
            _ => chunk_of(&value, rng),
        });
    }
    value
}

/// A value, its context and its steps: a delta for every other seed.
fn encoded(seed: u64) -> (Vec<u8>, Vec<u8>, Vec<u8>) {
    let mut rng = Rng::new(seed);
    let next = value_from(DICTIONARY, &mut rng);
    let of_next = Context::of_version(&next);
    let context = if seed.is_multiple_of(2) { &of_next } else { Context::dictionary() };
    let value = value_from(context.bytes(), &mut rng);
    let steps = encode(&value, context, usize::MAX).unwrap();
    (value, context.bytes().to_vec(), steps)
}

#[test]
fn the_dictionary_never_changes() {
    assert_eq!((DICTIONARY.len(), crc32fast::hash(DICTIONARY)), (13_763, 0xe061_019e));
}

#[test]
fn these_steps_make_these_values() {
    let check = |steps: &[u8], context: &[u8], value: &[u8]| {
        assert_eq!(decode(steps, context, value.len()).as_deref(), Some(value), "{steps:?}");
    };
    check(b"\x00", b"", b"");
    check(b"\x30abc", b"", b"abc");
    check(b"\xf0\x01sixteen literals", b"", b"sixteen literals");
    check(b"\x23ab\x02\x00\x10!", b"", b"ababababa!");
    check(b"\x1f.\x01\x00\x02\x00", b"", &[b'.'; 22]);
    check(b"\x10a\x08\x00\x00", b"context", b"acont");
    check(b"\x00\x04\x80\x01\x00", &[b"far.".as_slice(), &[0; 1 << 15]].concat(), b"far.");
}

#[test]
fn these_steps_are_refused() {
    for (steps, len, why) in [
        (&b""[..], 0, "no step"),
        (b"\x30ab", 3, "a literal is missing"),
        (b"\x30abc", 2, "too long"),
        (b"\x30abc", 4, "too short"),
        (b"\x10a\x01\x00", 5, "no last step"),
        (b"\x10a\x00\x00\x00", 5, "no distance"),
        (b"\x10a\x09\x00\x00", 5, "before the context"),
        (b"\x10a\x03\x00\x00", 5, "from the context into the output"),
        (b"\x1fa\x01\x00\xff\xff\xff\xff\x7f\x00", 5, "an endless copy"),
        (b"\x00", usize::MAX, "an endless value"),
    ] {
        assert_eq!(decode(steps, b"context", len), None, "{why}");
    }
}

#[test]
fn every_value_comes_back() {
    let mut plain = 0;
    let mut stored = 0;
    for seed in seeds(size(300, 5000, 100_000)) {
        let (value, context, steps) = encoded(seed);
        assert!(decode(&steps, &context, value.len()).as_ref() == Some(&value));
        plain += value.len();
        stored += steps.len();
    }
    assert!(stored < plain / 4 * 3, "{stored} of {plain} bytes");
}

#[test]
fn damaged_steps_give_an_error_or_the_announced_length() {
    let mut refused = 0;
    for seed in seeds(size(100, 2000, 40_000)) {
        let (value, context, steps) = encoded(seed);
        let mut rng = Rng::new(!seed);
        for _ in 0..30 {
            let mut damaged = steps.clone();
            let at = rng.below(steps.len());
            match rng.below(5) {
                0 => damaged.truncate(at),
                1 => damaged[at] ^= 1 << rng.below(8),
                2 => drop(damaged.splice(at..at, [0xff; 12].into_iter().take(1 + rng.below(12)))),
                3 => drop(damaged.remove(at)),
                _ => damaged = rng.bytes(at),
            }
            let context = if rng.chance(10) { &context[..context.len() / 2] } else { &context };
            match decode(&damaged, context, value.len()) {
                Some(decoded) => assert_eq!(decoded.len(), value.len()),
                None => refused += 1,
            }
        }
    }
    assert!(refused >= 1500, "{refused}");
}

#[test]
fn random_and_endless_values_are_not_encoded() {
    let mut rng = Rng::new(1);
    for len in [0, 7, 100, 1024, 100_000] {
        assert_eq!(encode(&rng.bytes(len), Context::dictionary(), len), None);
    }
    assert_eq!(encode(&vec![0; VALUE_BYTES_MAX + 1], Context::dictionary(), usize::MAX), None);
}

#[test]
fn a_delta_is_little_more_than_the_changed_bytes() {
    let mut rng = Rng::new(2);
    let next = rng.bytes(10_000);
    let value = [&next[..3000], &rng.bytes(50), &next[3020..7000], &rng.bytes(10), &next[7010..]].concat();
    let steps = encode(&value, &Context::of_version(&next), value.len()).unwrap();
    assert!(steps.len() <= 60 + 30, "{}", steps.len());
}
