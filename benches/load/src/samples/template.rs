//! Bytes with blanks, which are filled in place: no length changes, so the protobuf stays valid.
//!
//! A blank in text is a repeated letter and a digit, such as `wwwww1`. The letter says what the text depends on, and
//! equal blanks get equal text. Protobuf's timestamps are blanks too.

use std::ops::Range;

use crate::keys::{mix, value};

/// What tells one version of one object from all others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) number: u64,
    pub(crate) namespace: u64,
    /// The Deployment of a pod, or the pool of a node.
    pub(crate) workload: u64,
    pub(crate) version: u64,
    /// In seconds since 1970.
    pub(crate) created_s: u64,
    pub(crate) written_s: u64,
}

/// A sample and its blanks.
pub(crate) struct Template {
    bytes: Vec<u8>,
    blanks: Vec<(Range<usize>, Blank)>,
}

#[derive(Clone, Copy, Debug)]
enum Blank {
    /// `w`: the same in all objects of a workload, such as the digest of an image.
    OfWorkload,
    /// `x`: the same in all versions of an object, such as its uid.
    OfObject,
    /// `y`: 16 characters that no other object has.
    Name,
    /// `z`: new in each version, such as the id of a container.
    OfVersion,
    /// `n`: the number of the namespace.
    Namespace,
    /// `i`: a part of an IP address.
    Octet,
    /// The seconds of the first timestamp.
    Created,
    /// The seconds of any other timestamp.
    Written,
    /// The lower bytes of a timestamp's nanoseconds.
    Nanos,
    /// Random bytes, new in each version.
    Noise,
}

/// The tags of a timestamp's two fields.
const SECONDS: u8 = 0x08;
const NANOS: u8 = 0x10;
/// Marks each byte of a varint but the last.
const MORE: u8 = 0x80;

impl Template {
    pub(crate) fn new(bytes: Vec<u8>) -> Template {
        let mut blanks = text_blanks(&bytes);
        blanks.extend(time_blanks(&bytes));
        Template { bytes, blanks }
    }

    /// A template that is one blank of random bytes.
    pub(crate) fn noise(length: usize) -> Template {
        Template { bytes: vec![0; length], blanks: vec![(0..length, Blank::Noise)] }
    }

    /// The length of every filled copy, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// A copy with all blanks filled.
    pub(crate) fn fill(&self, identity: &Identity) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        let of_object = mix(identity.number);
        let of_version = mix(of_object ^ identity.version);
        for (range, blank) in &self.blanks {
            let Some(text) = bytes.get_mut(range.clone()) else { continue };
            let own = mix((text.len() as u64) << 8 | u64::from(text.last().copied().unwrap_or(0)));
            match blank {
                Blank::OfWorkload => write_hex(text, !mix(identity.workload) ^ own),
                Blank::OfObject => write_hex(text, of_object ^ own),
                Blank::Name => write_hex(text, identity.number),
                Blank::OfVersion => write_hex(text, of_version ^ own),
                Blank::Namespace => write_decimal(text, identity.namespace),
                Blank::Octet => write_decimal(text, 100 + mix(of_object ^ own) % 155),
                Blank::Created => overwrite_varint(text, identity.created_s),
                Blank::Written => overwrite_varint(text, identity.written_s),
                Blank::Nanos => overwrite_varint(text, of_version),
                Blank::Noise => text.copy_from_slice(&value(of_version ^ own, text.len())),
            }
        }
        bytes
    }
}

fn text_blanks(bytes: &[u8]) -> Vec<(Range<usize>, Blank)> {
    let mut blanks = Vec::new();
    let mut end = 0;
    for run in bytes.chunk_by(|a, b| a == b) {
        end += run.len();
        let blank = match run {
            [b'w', _, ..] => Blank::OfWorkload,
            [b'x', _, ..] => Blank::OfObject,
            [b'y', _, ..] => Blank::Name,
            [b'z', _, ..] => Blank::OfVersion,
            [b'n', _, ..] => Blank::Namespace,
            [b'i', _, ..] => Blank::Octet,
            _ => continue,
        };
        if bytes.get(end).is_some_and(u8::is_ascii_digit) {
            blanks.push((end - run.len()..end + 1, blank));
        }
    }
    blanks
}

/// Finds the timestamps of the years 2021 to 2029, whose seconds take five bytes and end with a 6.
fn time_blanks(bytes: &[u8]) -> Vec<(Range<usize>, Blank)> {
    let mut blanks = Vec::new();
    for (at, window) in bytes.windows(10).enumerate() {
        let [SECONDS, MORE..=u8::MAX, MORE..=u8::MAX, MORE..=u8::MAX, MORE..=u8::MAX, 6, NANOS, nanos @ ..] = window
        else {
            continue;
        };
        blanks.push((at + 1..at + 6, if blanks.is_empty() { Blank::Created } else { Blank::Written }));
        if let [MORE..=u8::MAX, MORE..=u8::MAX, MORE..=u8::MAX] = nanos {
            blanks.push((at + 7..at + 10, Blank::Nanos));
        }
    }
    blanks
}

/// Different seeds give different texts, from 16 characters on.
fn write_hex(text: &mut [u8], mut seed: u64) {
    for word in text.chunks_mut(16) {
        seed = mix(seed);
        for (index, byte) in word.iter_mut().enumerate() {
            let digit = low_byte(seed >> (4 * index)) & 0xf;
            *byte = if digit < 10 { b'0' + digit } else { b'a' + digit - 10 };
        }
    }
}

fn write_decimal(text: &mut [u8], mut number: u64) {
    for byte in text.iter_mut().rev() {
        *byte = b'0' + low_byte(number % 10);
        number /= 10;
    }
}

/// Replaces the seven lower bits of each byte, so that the varint keeps its length.
fn overwrite_varint(bytes: &mut [u8], number: u64) {
    for (index, byte) in bytes.iter_mut().enumerate() {
        *byte = (*byte & MORE) | (low_byte(number >> (7 * index)) & !MORE);
    }
}

fn low_byte(number: u64) -> u8 {
    let [low, ..] = number.to_le_bytes();
    low
}
