//! Files with etcd's buckets, made here byte by byte, and what becomes of them.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use std::path::Path;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::fs::{FileSystem, OpenMode, SimFs};
use crate::offline::snapshot::bolt::samples::{BoltItem, Tree, file};
use crate::offline::snapshot::{StoppedEtcd, estimate_import};
use crate::*;

const PAGE: usize = 4096;

fn revision_key(main: i64, sub: i64) -> Vec<u8> {
    [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()].concat()
}

fn put(main: i64, sub: i64, key: &str, create: i64, version: i64, lease: i64) -> (Vec<u8>, BoltItem) {
    let value = format!("{key} at {main}");
    let record =
        [text(1, key), number(2, create), number(3, main), number(4, version), text(5, &value), number(6, lease)];
    (revision_key(main, sub), BoltItem::Value(record.concat()))
}

fn text(field: u8, text: &str) -> Vec<u8> {
    [&[field << 3 | 2, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat()
}

fn number(field: u8, number: i64) -> Vec<u8> {
    let mut out = Vec::new();
    super::protobuf::push_number(&mut out, field, number);
    out
}

fn deletion(main: i64, sub: i64, key: &str) -> (Vec<u8>, BoltItem) {
    ([revision_key(main, sub), b"t".to_vec()].concat(), BoltItem::Value(text(1, key)))
}

fn lease(id: i64, ttl: i64, remaining: i64) -> (Vec<u8>, BoltItem) {
    (id.to_be_bytes().to_vec(), BoltItem::Value([number(1, id), number(2, ttl), number(3, remaining)].concat()))
}

fn bucket<const N: usize>(name: &str, entries: [(Vec<u8>, BoltItem); N]) -> (Vec<u8>, BoltItem) {
    (name.into(), BoltItem::Bucket(entries.into()))
}

fn value(name: &str, value: impl AsRef<[u8]>) -> (Vec<u8>, BoltItem) {
    (name.into(), BoltItem::Value(value.as_ref().to_vec()))
}

/// Keys `a` and `b`, a deletion, a transaction, two leases.
fn history() -> Tree {
    Tree::from([
        bucket(
            "key",
            [
                put(2, 0, "a", 2, 1, 0),
                put(3, 0, "a", 2, 2, 5),
                put(4, 0, "b", 4, 1, 0),
                put(4, 1, "c", 4, 1, 6),
                deletion(5, 0, "b"),
                put(6, 0, "b", 6, 1, 0),
            ],
        ),
        bucket("meta", [value("consistent_index", [0; 8])]),
        bucket("lease", [lease(5, 100, 0), lease(6, 200, 30)]),
        bucket("auth", [value("authEnabled", [1]), value("authRevision", 9_u64.to_be_bytes())]),
        bucket("authUsers", [value("me", "\n\x02me\x12\x04hash\x1a\x01r"), value("tls", "\n\x03tls\x22\x02\x08\x01")]),
        bucket("authRoles", [value("r", "\n\x01r\x12\x08\x08\x02\x12\x01a\x1a\x01c")]),
    ])
}

fn with(mut tree: Tree, (name, item): (Vec<u8>, BoltItem)) -> Tree {
    tree.insert(name, item);
    tree
}

fn snapshot(tree: &Tree) -> Vec<u8> {
    let mut bytes = file(PAGE, tree);
    bytes.extend_from_slice(&Sha256::digest(&bytes));
    bytes
}

/// A simulated disk with the file to import on it.
struct Machine {
    fs: SimFs,
    environment: Environment,
}

impl Machine {
    fn new(bytes: &[u8]) -> Machine {
        let fs = SimFs::new();
        fs.create_dir(Path::new("/in")).unwrap();
        fs.open(Path::new("/in/file"), OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
        let (clock, entropy) = (Arc::new(SystemClock::new()), Arc::new(SystemEntropy));
        let environment = Environment { fs: Arc::new(fs.clone()), clock, entropy };
        Machine { fs, environment }
    }

    fn import(&self, flags: &str) -> Result<String, String> {
        let file = SnapshotFile::open_database(&self.fs, Path::new("/in/file"), flags == "skip-hash-check");
        let file = file.map_err(|error| error.to_string())?;
        let report = file.restore(Path::new("/data"), 0, &Options::standard(), &self.environment);
        let ImportReport { keys, versions, orphans, .. } = report.map_err(|error| error.to_string())?;
        let (SnapshotInfo { revision, compacted, .. }, revisions) = (file.info(), file.revisions());
        let counts = format!("revisions={revisions} keys={keys} versions={versions} orphans={orphans}");
        Ok(format!("revision={revision} compacted={compacted} {counts} hash={}", file.has_hash()))
    }

    fn open(&self) -> Keyspace {
        Keyspace::open(Path::new("/data"), Options::standard(), self.environment.clone()).unwrap()
    }

    /// The error of an import, after which there is no data directory.
    fn refused(&self, flags: &str) -> String {
        let refused = self.import(flags).unwrap_err();
        assert_eq!(self.fs.metadata(Path::new("/data")).unwrap(), None, "{refused}");
        refused
    }
}

/// "key@modified/create/version" of each key at a revision.
fn keys_at(keyspace: &Keyspace, revision: i64) -> Result<String, Error> {
    let request = RangeRequest { at: At::Revision(revision), ..RangeRequest::new(KeyRange::all()) };
    let show = |kv: &KeyValue| {
        let (key, value) = (String::from_utf8_lossy(&kv.key), &kv.value);
        assert_eq!(value, format!("{key} at {}", kv.mod_revision).as_bytes());
        format!("{key}@{}/{}/{} ", kv.mod_revision, kv.create_revision, kv.version)
    };
    Ok(keyspace.range(&request)?.kvs.iter().map(show).collect())
}

#[test]
fn a_snapshot_comes_with_history_deletions_and_leases() {
    let machine = Machine::new(&snapshot(&history()));
    assert_eq!(
        machine.import("").unwrap(),
        "revision=6 compacted=-1 revisions=5 keys=3 versions=6 orphans=0 hash=true"
    );
    let keyspace = machine.open();
    for (revision, expected) in [
        (1, ""),
        (2, "a@2/2/1 "),
        (3, "a@3/2/2 "),
        (4, "a@3/2/2 b@4/4/1 c@4/4/1 "),
        (5, "a@3/2/2 c@4/4/1 "),
        (6, "a@3/2/2 b@6/6/1 c@4/4/1 "),
    ] {
        assert_eq!(keys_at(&keyspace, revision).unwrap(), expected, "revision {revision}");
    }
    for (id, ttl, left, key) in [(5, 100, 100, "a"), (6, 200, 30, "c")] {
        let lease = keyspace.lease_time_to_live(LeaseId(id), true).unwrap().unwrap();
        assert_eq!((lease.granted_ttl, lease.keys.as_slice()), (ttl, [key.into()].as_slice()));
        assert!(lease.ttl == left || lease.ttl == left - 1, "{lease:?}");
    }
    let next =
        Put { key: Key::new("d").unwrap(), value: PutValue::Set("d".into()), lease: PutLease::Detach, prev_kv: false };
    assert_eq!(keyspace.put(next).wait().unwrap().revision, Revision(7));
    keyspace.verify().unwrap();
}

#[test]
fn a_compaction_that_was_begun_counts_as_done() {
    let meta = bucket(
        "meta",
        [value("finishedCompactRev", revision_key(3, 0)), value("scheduledCompactRev", revision_key(5, 0))],
    );
    let machine = Machine::new(&snapshot(&with(history(), meta)));
    assert!(machine.import("").unwrap().contains("revision=6 compacted=5 "));
    let keyspace = machine.open();
    assert_eq!(keys_at(&keyspace, 4), Err(Error::Compacted { asked: 4, compacted: 5 }));
    assert_eq!(keys_at(&keyspace, 5).unwrap(), "a@3/2/2 c@4/4/1 ");
    // Compaction may have removed the last change there was: revisions do not go back.
    let meta = bucket("meta", [value("finishedCompactRev", revision_key(9, 0))]);
    let machine = Machine::new(&snapshot(&with(history(), meta)));
    assert!(machine.import("").unwrap().contains("revision=9 compacted=9 "));
    assert_eq!(machine.open().revision(), Revision(9));
}

#[test]
fn a_hash_that_does_not_match_is_refused_unless_told_otherwise() {
    let mut bytes = snapshot(&history());
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    let machine = Machine::new(&bytes);
    let refused = machine.refused("");
    assert!(refused.contains("/in/file is damaged: it does not match the SHA-256 at its end"), "{refused}");
    machine.import("skip-hash-check").unwrap();
    // Without a hash it is a database file.
    let machine = Machine::new(&file(PAGE, &history()));
    assert!(machine.import("").unwrap().ends_with("hash=false"));
    for len in [0, 31, 32, 544, 600, PAGE, bytes.len() - 1, bytes.len() - 32 - PAGE] {
        let refused = Machine::new(&bytes[..len]).refused("skip-hash-check");
        assert!(refused.contains("/in/file is damaged"), "{len} bytes: {refused}");
    }
}

#[test]
fn users_and_roles_come_along() {
    let machine = Machine::new(&snapshot(&history()));
    machine.import("").unwrap();
    let me = access::User::new(Some(access::PasswordHash("hash".into())), ["r".into()].into());
    let users = [("me".into(), me), ("tls".into(), access::User::new(None, [].into()))];
    let role = access::Role::new(vec![access::Permission { kind: 2, key: "a".into(), range_end: "c".into() }]);
    assert_eq!(*machine.open().server().access(), access::Access::new(true, 9, users, [("r".into(), role)]));
}

#[test]
fn newer_formats_and_odd_texts_are_refused_in_printable_words() {
    for (odd, expected) in [
        (
            bucket("meta", [value("storageVersion", "3.8.\x1b[2J\n")]),
            r#""3.8.\x1b[2J\n", this release reads versions up to 3.7"#,
        ),
        (bucket("meta", [value("storageVersion", "\x07")]), r#""\x07" is no version"#),
        (bucket("authUsers", [value("me", b"\x1a\x02\x1b\xff")]), r#""\x1b\xff" is no UTF-8"#),
        (bucket("sternpost", [value("s", 4_u64.to_be_bytes())]), "format 4, this release reads formats up to 3"),
    ] {
        let refused = Machine::new(&snapshot(&with(history(), odd))).refused("");
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn a_key_whose_lease_is_missing_stays() {
    let line = Machine::new(&snapshot(&with(history(), bucket("lease", [lease(5, 100, 0)])))).import("").unwrap();
    assert!(line.contains("keys=3 versions=6 orphans=1"), "{line}");
}

#[test]
fn records_that_cannot_be_are_refused_and_the_directory_never_starts() {
    let record =
        |key: Vec<u8>, item: BoltItem| with(history(), ("key".into(), BoltItem::Bucket(Tree::from([(key, item)]))));
    let (sound, BoltItem::Value(bytes)) = put(3, 0, "a", 3, 1, 0) else { panic!("a put is a value") };
    for (tree, expected) in [
        (record(sound[..16].to_vec(), BoltItem::Value(bytes.clone())), "16 bytes that are no revision"),
        (
            record([sound.clone(), b"u".to_vec()].concat(), BoltItem::Value(bytes.clone())),
            "18 bytes that are no revision",
        ),
        (record(sound.clone(), BoltItem::Value(vec![0xFF; 3])), "revision 3, change 0"),
        (record(revision_key(4, 0), BoltItem::Value(bytes.clone())), "it says that it is of revision 3"),
        (record(sound, BoltItem::Bucket(Tree::new())), "a bucket where a value was expected"),
        (with(history(), bucket("key", [put(1, 0, "a", 1, 1, 0)])), "revision 1"),
        (with(history(), bucket("key", [put(3, 0, "", 3, 1, 0)])), "its key is empty"),
        (with(history(), bucket("key", [put(3, 0, "a", 4, 1, 0)])), "create revision 4"),
        (with(history(), bucket("lease", [lease(5, i64::MAX, 0)])), "lease 0000000000000005"),
    ] {
        let machine = Machine::new(&snapshot(&tree));
        let refused = machine.import("").unwrap_err();
        assert!(refused.contains(expected), "{refused}, expected {expected}");
        if machine.fs.metadata(Path::new("/data")).unwrap().is_none() {
            continue;
        }
        let start = Keyspace::open(Path::new("/data"), Options::standard(), machine.environment.clone());
        assert!(start.unwrap_err().to_string().contains("an import into it did not end"));
    }
    let no_etcd = Machine::new(&snapshot(&Tree::from([bucket("key", [])]))).refused("");
    assert!(no_etcd.contains("its buckets key and meta are missing"), "{no_etcd}");
}

#[test]
fn no_byte_that_is_changed_makes_an_import_panic() {
    let sound = file(512, &history());
    let (mut refused, mut imported) = (0, 0);
    for at in (1024..sound.len()).step_by(3) {
        let mut damaged = sound.clone();
        damaged[at] ^= 1 << (at % 8);
        let machine = Machine::new(&damaged);
        let estimate = estimate_import(&machine.fs, Path::new("/in/file"));
        match machine.import("") {
            Ok(said) => {
                assert!(said.contains(&format!("versions={} ", estimate.unwrap().versions)), "{at}: {said}");
                imported += 1;
            }
            Err(_) => refused += 1,
        }
    }
    println!("{refused} damaged files refused, {imported} imported");
    assert!(refused >= 50 && imported >= 50);
}

#[test]
fn a_revision_that_a_restore_has_raised_is_kept() {
    let mut tree = history();
    let Some(BoltItem::Bucket(keys)) = tree.get_mut("key".as_bytes()) else { panic!("a bucket") };
    keys.insert(revision_key(1_000_000_006, 0), BoltItem::Value(Vec::new()));
    let machine = Machine::new(&snapshot(&tree));
    machine.import("").unwrap();
    assert_eq!(machine.open().revision(), Revision(1_000_000_006));
}

#[test]
fn the_file_of_an_etcd_that_runs_is_refused() {
    let machine = Machine::new(&file(PAGE, &history()));
    // As etcd holds its database file.
    let held = machine.fs.lock(Path::new("/in/file"), "").unwrap();
    let said = machine.refused("");
    assert!(said.contains("an etcd is running on it"), "{said}");
    drop(held);
    machine.import("").unwrap();
}

#[test]
fn the_file_of_an_etcd_that_runs_tells_its_release_and_size() {
    let path = Path::new("/in/file");
    let tree = with(history(), bucket("cluster", [value("clusterVersion", "3.5.0")]));
    let machine = Machine::new(&file(PAGE, &tree));
    let _held = machine.fs.lock(path, "").unwrap();
    assert_eq!(StoppedEtcd::peek(&machine.fs, path).unwrap().release, Some((3, 5)));
    assert_eq!(estimate_import(&machine.fs, path).unwrap().versions, 6);

    let newer = Machine::new(&file(PAGE, &with(tree, bucket("meta", [value("storageVersion", "3.8.0")]))));
    assert!(StoppedEtcd::peek(&newer.fs, path).unwrap_err().to_string().contains("3.8.0"));
}
