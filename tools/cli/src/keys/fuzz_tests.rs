//! The fuzz target of the files that `load` reads. `tests/simulation/fuzz/README.md` has its rules.

#![allow(clippy::unwrap_used, reason = "tests")]

use rpc_wire::pb::mvccpb::KeyValue;

use super::file;

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 1] = [("dump", dump, seeds)];

/// The input is a file. Its keys must survive being dumped and read again.
fn dump(input: &[u8]) -> bool {
    let Some(keys) = read(input) else { return false };
    assert_eq!(read(written(&keys).as_bytes()).unwrap(), keys);
    true
}

fn read(input: &[u8]) -> Option<Vec<KeyValue>> {
    let mut keys = Vec::new();
    let facts = file::read(input, &mut |stored| {
        keys.push(stored);
        Ok(())
    });
    facts.ok().and(Some(keys))
}

fn written(keys: &[KeyValue]) -> String {
    let lines: Vec<_> = keys.iter().map(file::line).collect();
    [file::opening("app/", 7), lines.join(",\n"), file::CLOSING.to_owned()].join("\n")
}

fn seeds() -> Vec<Vec<u8>> {
    let stored =
        |value: &'static str, lease| KeyValue { key: "a".into(), value: value.into(), lease, ..<_>::default() };
    let own = written(&[stored("bl\u{fc}e\n\u{202e}", 0), stored("\0\x01", 1)]);
    let utf16 = "\u{feff}".encode_utf16().chain(own.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let of_etcdctl =
        r#"{"header":{"revision":"7"},"kvs":[{"key":"YQ==","version":1,"value":"Yg==","lease":5}],"count":1}"#;
    vec![own.into(), utf16, of_etcdctl.into()]
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 5000));
}

#[test]
fn a_value_that_looks_like_a_long_number_of_a_tree_stays_a_string() {
    let tree = objects::ReadableValue::of(b"[12345678901234567890123]").json();
    let marked = tree.get(0).and_then(|number| number.as_str()).unwrap().to_owned();
    let keys = [KeyValue { key: "a".into(), value: marked.into(), ..KeyValue::default() }];
    assert_eq!(read(written(&keys).as_bytes()).unwrap(), keys);
}
