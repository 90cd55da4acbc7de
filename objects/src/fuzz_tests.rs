//! The fuzz target of stored values. `tests/simulation/fuzz/README.md` has its rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::io::Write;

use flate2::Compression;
use flate2::write::DeflateEncoder;

use crate::frame::FRAME_MAGIC;
use crate::internal::{encoded_like, exact_tree, with_managers_of};
use crate::keys::{Ephemeral, KubeRegistry, may_be_secret};
use crate::value::CBOR_MAGIC;
use crate::*;

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 1] = [("objects", value, seeds)];

/// Divides an input into two versions of a key.
const SEPARATOR: &[u8] = b"|next|";
const LEASE: &[u8] = include_bytes!("../../benches/load/samples/lease.pb");
const EVENT: &[u8] = include_bytes!("../../benches/load/samples/event.pb");
const POD: &[u8] = include_bytes!("../../benches/load/samples/pod.pb");

/// The input is one value, or two around `SEPARATOR`. The checksum of a frame is corrected.
fn value(input: &[u8]) -> bool {
    let (old, new) = match memchr::memmem::find(input, SEPARATOR) {
        Some(at) => (&input[..at], &input[at + SEPARATOR.len()..]),
        None => (input, LEASE),
    };
    let old = &with_checksum(old);
    let readable = ReadableValue::of(old);
    let _ = (readable.text(), escaped_json(&readable.tree(), true), memory_needed(old), EncryptionKey::of(old));

    let changes = ValueChanges::between(Some(&readable), &ReadableValue::of(new));
    changes.fields.iter().for_each(|field| drop(field.lines()));

    let edit = ObjectEdit { generation: Some(7), living: Some(new) };
    let _ = (edited(old, edit), active_namespace(old), with_owners_of(old, new), with_managers_of(old, new));
    let _ = exact_tree(old).and_then(|tree| encoded_like(&tree, old));

    // The second part also serves as a key.
    let _ = (KubeRegistry::new("/registry").parse(new), Ephemeral::of_key(new), may_be_secret(new));
    let StoredValue::Object(identity) = StoredValue::of(old) else { return false };
    let _ = (KubeRegistry::of_object(new, &identity), Ephemeral::of_object(new, &identity));
    true
}

fn with_checksum(stored: &[u8]) -> Vec<u8> {
    let mut stored = stored.to_vec();
    if stored.starts_with(FRAME_MAGIC) && stored.len() >= 9 {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&stored[..5]), &stored[9..]);
        stored[5..9].copy_from_slice(&checksum.to_le_bytes());
    }
    stored
}

fn seeds() -> Vec<Vec<u8>> {
    let tree = ReadableValue::of(EVENT).json();
    let json = tree.to_string().into_bytes();
    let mut cbor = CBOR_MAGIC.to_vec();
    ciborium::into_writer(&tree, &mut cbor).unwrap();

    let mut head = [FRAME_MAGIC, &[1, 0, 0, 0, 0]].concat();
    prost::encoding::encode_varint(LEASE.len() as u64, &mut head);
    let mut deflated = DeflateEncoder::new(head, Compression::fast());
    deflated.write_all(LEASE).unwrap();

    vec![
        POD.to_vec(),
        [LEASE, SEPARATOR, b"/registry/leases/kube-node-lease/a"].concat(),
        [EVENT, SEPARATOR, EVENT].concat(),
        [&json, SEPARATOR, &json].concat(),
        ReadableValue::of(LEASE).yaml().into_bytes(),
        cbor,
        deflated.finish().unwrap(),
    ]
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 500));
}
