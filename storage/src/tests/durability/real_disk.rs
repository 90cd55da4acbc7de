//! A keyspace on the machine's file system, with Linux's calls or the portable fallback.

use super::*;
use crate::fs::sim::Prng;

const KEYS: u64 = 60;

/// Every third value is large enough to stay in a value file.
fn value(round: u64, number: u64) -> Bytes {
    let mut rng = Prng::new(round * KEYS + number);
    let words = if number.is_multiple_of(3) { 1000 } else { 20 };
    (0..words).flat_map(|_| rng.next_u64().to_le_bytes()).collect()
}

fn write_round(keyspace: &Keyspace, round: u64) {
    for number in 0..KEYS {
        keyspace.put(put(&number.to_string(), value(round, number))).wait().unwrap();
    }
}

fn check_round(keyspace: &Keyspace, round: u64) {
    for number in 0..KEYS {
        assert_eq!(get(keyspace, &number.to_string()).unwrap().value, value(round, number), "{round}, {number}");
    }
    keyspace.verify().unwrap();
}

#[test]
fn writes_survive_compaction_defragmentation_and_abrupt_stops() {
    let root = tempfile::tempdir().unwrap();
    let options = Options { ballast_bytes: 1 << 20, ..small() };
    let open = || Keyspace::open(&root.path().join("data"), options.clone(), Environment::system());
    let mut keyspace = open().unwrap();

    for round in (0..size(4, 40, 400)).step_by(2) {
        write_round(&keyspace, round);
        keyspace.compact(keyspace.revision().0).wait().unwrap();
        keyspace.defragment().wait().unwrap();
        check_round(&keyspace, round);

        write_round(&keyspace, round + 1);
        assert!(open().is_err(), "the directory is not locked");
        drop(keyspace);

        keyspace = open().unwrap();
        check_round(&keyspace, round + 1);
    }
}
