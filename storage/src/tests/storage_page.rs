//! Produces the blocks of `docs/design/storage.md` from a real keyspace, and checks that the page contains them.
//!
//! The rows are read with redb alone and decoded here, so the page shows the bytes on the disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use redb::{ReadableDatabase, ReadableTable, TableDefinition};

use crate::db::{Db, KeptHistory};
use crate::fs::sim::{CrashStyle, Prng};
use crate::fs::{FileSystem, SimFs};
use crate::model::history::OldVersions;
use crate::model::request::{Key, KeyRange};
use crate::{Error, HistoryPolicy, KeyValue, Keyspace, Put, Revision, RevisionPair, WatchSpec};

#[test]
fn the_page_shows_what_a_keyspace_stores_and_answers() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/design/storage.md");
    let page = std::fs::read_to_string(page).unwrap();

    let blocks = [life_of_a_key(), large_values(), crash_before_the_flush(), kept_history(), three_passes()].concat();
    let fenced = blocks.iter().map(|lines| format!("```text\n{}\n```\n", lines.join("\n")));
    let missing: Vec<String> = fenced.filter(|block| !page.contains(block)).collect();

    assert!(missing.is_empty(), "docs/design/storage.md lacks these blocks:\n\n{}", missing.join("\n"));
}

/// The lines of one block of the page.
type Block = Vec<String>;

fn life_of_a_key() -> Vec<Block> {
    let disk = SimFs::new();
    let keyspace = open(&disk);
    let writes = [first_writes(&keyspace), last_writes(&keyspace)].concat();

    keyspace.flush().unwrap();
    let flushed = rows(&disk);
    let reads = (3..=5).map(|revision| get_at(&keyspace, revision)).collect();
    let events = watch_from(&keyspace, 3);

    compact(&keyspace, 3);
    let compacted = rows(&disk);

    let mut survivors = vec![stored_versions(&disk, 3)];
    for revision in 4..=5 {
        compact(&keyspace, revision);
        survivors.push(stored_versions(&disk, revision));
    }
    vec![writes, flushed, reads, events, compacted, survivors]
}

fn large_values() -> Vec<Block> {
    let disk = SimFs::new();
    let keyspace = open(&disk);
    keyspace.compress_values(true).unwrap();

    let mut random = Prng::new(1);
    let incompressible: Vec<u8> = (0..6000).map(|_| random.below(256) as u8).collect();
    keyspace.put(Put::new("b", incompressible).unwrap()).wait().unwrap();
    keyspace.put(Put::new("c", vec![b'c'; 6000]).unwrap()).wait().unwrap();

    keyspace.flush().unwrap();
    vec![rows(&disk)]
}

fn crash_before_the_flush() -> Vec<Block> {
    let disk = SimFs::new();
    let keyspace = open(&disk);
    first_writes(&keyspace);
    keyspace.flush().unwrap();
    last_writes(&keyspace);

    let disk = disk.crash(CrashStyle::KeepNone, 1);
    let mut block = vec![format!("meta      flushed revision {}", flushed_revision(&disk))];
    block.extend(index_rows(&disk));
    block.extend(change_rows(&disk));

    let restarted = open(&disk);
    block.push(String::new());
    block.push(format!("after the start: current revision {}", restarted.revision()));
    block.push(get_at(&restarted, 5));
    vec![block]
}

fn kept_history() -> Vec<Block> {
    let disk = SimFs::new();
    let keyspace = open(&disk);
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(24 * 3600)))).unwrap();
    first_writes(&keyspace);
    last_writes(&keyspace);
    compact(&keyspace, 5);

    let view = keyspace.history();
    let past = view.get(b"a", RevisionPair { main: Revision(3), sub: 0 }).unwrap().unwrap();
    let past = format!("history of a at 3 →  {}", key_value(&view.fetch(&past).unwrap()));
    let partitions = ["index", "kept_index"].map(|name| {
        let rows = index_rows_of(&disk, name).into_iter().enumerate();
        rows.map(|(number, line)| format!("{:12}{line}", if number == 0 { name } else { "" })).collect::<Block>()
    });
    vec![vec![stored_versions(&disk, 5), get_at(&keyspace, 3), past], partitions.concat()]
}

/// Runs each pass by hand on the database file of a closed keyspace.
fn three_passes() -> Vec<Block> {
    let disk = SimFs::new();
    let keyspace = open(&disk);
    let write = |key: &'static str| keyspace.put(Put::new(key, "x").unwrap()).wait().unwrap();
    for key in ["a", "a", "e", "p", "p", "e"] {
        write(key);
    }
    keyspace.delete("a").wait().unwrap();
    write("p");
    keyspace.flush().unwrap();
    keyspace.close().unwrap();

    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    let db = Db::open(&fs, Path::new("/data/base.redb"), 1 << 20).unwrap();
    let policy = HistoryPolicy { skip: vec![Key::new("e").unwrap()], ..HistoryPolicy::new(Duration::MAX) };
    db.set_kept(Some(&KeptHistory::with_policy(None, policy, Revision(3)))).unwrap();

    let line = |label: &str, index: &str, kept: &str| format!("{label:18}{index:30}{kept}").trim_end().to_owned();
    let stored = |label: &str| line(label, &revisions_by_key(&disk, "index"), &revisions_by_key(&disk, "kept_index"));
    let mut block = vec![line("", "index", "kept_index"), stored("before")];
    for pass in ["expire to 3", "retire to 9"] {
        db.sweep(Revision(9), 100, None).unwrap();
        block.push(stored(pass));
    }
    db.evict(&KeyRange::single(Key::new("p").unwrap()), OldVersions::Replaced, Revision(6), 100).unwrap();
    block.push(stored("evict p to 6"));
    vec![block]
}

/// Each row of a partition of the index, as its key of one letter and the revisions of its versions.
fn revisions_by_key(disk: &SimFs, partition: &str) -> String {
    let mut rows = Vec::new();
    for (key, payload) in table(disk, partition) {
        let oldest = !RowBytes(&key[key.len() - 16..]).number();
        let versions = index_versions(oldest, RowBytes(&payload));
        let revisions: Vec<&str> = versions.iter().rev().map(|line| line.split_once('.').unwrap().0).collect();
        rows.push(format!("{} {}", char::from(key[0]), revisions.join(" ")));
    }
    rows.join("   ")
}

fn open(disk: &SimFs) -> Keyspace {
    Keyspace::builder("/data").simulated_disk(disk).open().unwrap()
}

fn first_writes(keyspace: &Keyspace) -> Block {
    vec![put(keyspace, "x"), put(keyspace, "y")]
}

fn last_writes(keyspace: &Keyspace) -> Block {
    let revision = keyspace.delete("a").wait().unwrap().revision;
    vec![format!("delete a   revision {revision}   tombstone"), put(keyspace, "z")]
}

fn put(keyspace: &Keyspace, value: &'static str) -> String {
    let revision = keyspace.put(Put::new("a", value).unwrap()).wait().unwrap().revision;
    format!("put a={value}    revision {revision}   {}", triple(&keyspace.get("a").unwrap().unwrap()))
}

fn compact(keyspace: &Keyspace, revision: i64) {
    keyspace.compact(revision).wait().unwrap();
    keyspace.maintenance().wait_swept(Revision(revision)).unwrap();
}

fn get_at(keyspace: &Keyspace, revision: i64) -> String {
    let answer = match keyspace.get_at("a", Revision(revision)) {
        Ok(Some(found)) => key_value(&found),
        Ok(None) => "no such key".to_owned(),
        Err(Error::Compacted { .. }) => "error: compacted".to_owned(),
        Err(error) => panic!("{error}"),
    };
    format!("get a at {revision}        →  {answer}")
}

fn watch_from(keyspace: &Keyspace, start: i64) -> Block {
    let mut watch = keyspace.watch(WatchSpec::key("a").unwrap().starting_at(Revision(start))).unwrap();
    let mut block = vec![format!("watch a from {start}")];
    let mut delivered = Revision(0);
    while delivered < keyspace.revision() {
        for event in watch.next_batch().wait().unwrap().events {
            delivered = event.revision();
            block.push(match event.change.key_value() {
                Some(put) => format!("  revision {delivered}   PUT {}", key_value(&put)),
                None => format!("  revision {delivered}   DELETE"),
            });
        }
    }
    block
}

fn key_value(found: &KeyValue) -> String {
    format!("\"{}\"  {}", found.value.escape_ascii(), triple(found))
}

fn triple(found: &KeyValue) -> String {
    format!("create={} mod={} version={}", found.create_revision, found.mod_revision, found.version)
}

/// The keys and payloads of a table, from a copy of the database file. The payload follows the row's checksum.
fn table(disk: &SimFs, name: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("base.redb");
    std::fs::write(&copy, disk.contents("/data/base.redb").unwrap()).unwrap();

    let database = redb::Database::open(&copy).unwrap();
    let reader = database.begin_read().unwrap();
    let table = match reader.open_table(TableDefinition::<&[u8], &[u8]>::new(name)) {
        // The first move of a row creates `kept_index`.
        Err(redb::TableError::TableDoesNotExist(_)) => return Vec::new(),
        table => table.unwrap(),
    };
    let rows = table.iter().unwrap().map(Result::unwrap);
    rows.map(|(key, row)| (key.value().to_vec(), row.value()[4..].to_vec())).collect()
}

fn flushed_revision(disk: &SimFs) -> i64 {
    let (_, applied) = table(disk, "meta").into_iter().find(|(name, _)| name == b"applied").unwrap();
    let mut applied = RowBytes(&applied);
    let _position_and_digest = applied.take(8 + 16);
    applied.number()
}

fn stored_versions(disk: &SimFs, compacted: i64) -> String {
    let revisions: Vec<String> =
        table(disk, "history").iter().map(|(key, _)| RowBytes(key).number().to_string()).collect();
    format!("compact {compacted}         →  stored revisions: {}", revisions.join(" "))
}

fn rows(disk: &SimFs) -> Block {
    [index_rows(disk), change_rows(disk)].concat()
}

/// Puts a table's name in front of its first line, and indents the others.
fn labelled(name: &str, lines: Block) -> Block {
    let label = |number| if number == 0 { name } else { "" };
    lines.iter().enumerate().map(|(number, line)| format!("{:10}{line}", label(number))).collect()
}

fn index_rows(disk: &SimFs) -> Block {
    labelled("index", index_rows_of(disk, "index"))
}

fn index_rows_of(disk: &SimFs, partition: &str) -> Block {
    let mut lines = Vec::new();
    for (key, payload) in table(disk, partition) {
        let (name, revision_pair) = key.split_at(key.len() - 16);
        let name = name.strip_suffix(&[0, 1]).unwrap().escape_ascii();
        let mut inverted = RowBytes(revision_pair);
        let (main, sub) = (!inverted.number(), !inverted.number());

        let mut row_key = format!("{name} {main}.{sub}  →");
        for version in index_versions(main, RowBytes(&payload)) {
            lines.push(format!("{row_key:8}  {version}"));
            row_key.clear();
        }
    }
    lines
}

/// The versions in a row of `index`, newest first. Each is the only change of its revision.
fn index_versions(oldest: i64, mut row: RowBytes<'_>) -> Block {
    let kind = row.byte();
    if kind == RUN {
        return run_of_versions(oldest, row);
    }
    if kind == TOMBSTONE {
        return vec![format!("{oldest}.0  tombstone")];
    }

    let (create, version, _lease) = (row.varint(), row.varint(), row.varint());
    let value = match kind {
        INLINE => format!("\"{}\"", row.0.escape_ascii()),
        _ => format!("{} bytes in changes", row.varint()),
    };
    vec![format!("{oldest}.0  create={create} version={version}  {value}")]
}

/// The same for a row of several versions with inline values. A flag replaces a field that can be derived.
fn run_of_versions(oldest: i64, mut row: RowBytes<'_>) -> Block {
    const KIND_BITS: u8 = 0x03;
    const PRECEDES: u8 = 0x04;
    const SAME_LEASE: u8 = 0x08;
    const FIRST_CHANGE: u8 = 0x10;

    let mut lines = Vec::new();
    let (mut main, mut create, mut version) = (0, 0, 0);
    while !row.0.is_empty() {
        let flags = row.byte();
        assert_ne!(flags & FIRST_CHANGE, 0);
        let distance = row.varint();
        main = if lines.is_empty() { oldest + distance } else { main - distance };
        if flags & KIND_BITS == TOMBSTONE {
            lines.push(format!("{main}.0  tombstone"));
            continue;
        }

        assert_eq!(flags & KIND_BITS, INLINE);
        (create, version) = if flags & PRECEDES == 0 { (row.varint(), row.varint()) } else { (create, version - 1) };
        if flags & SAME_LEASE == 0 {
            let _lease = row.varint();
        }
        let value = row.sized().escape_ascii();
        lines.push(format!("{main}.0  create={create} version={version}  \"{value}\""));
    }
    lines
}

fn change_rows(disk: &SimFs) -> Block {
    let mut lines = Vec::new();
    for (key, payload) in table(disk, "history") {
        let (mut key, mut row) = (RowBytes(&key), RowBytes(&payload));
        let at = format!("{}.{}", key.number(), key.number());
        if let Ok(chunk) = key.0.try_into().map(u32::from_be_bytes) {
            lines.push(format!("{at} #{chunk} →  next {} bytes", row.0.len()));
            continue;
        }

        let kind = row.byte();
        let name = row.sized().escape_ascii();
        let content = match kind {
            TOMBSTONE => "tombstone".to_owned(),
            INLINE => "put, value in index".to_owned(),
            CHUNKED => format!("put of {} bytes, first {} bytes", row.varint(), row.0.len()),
            COMPRESSED => format!("put of {} bytes, compressed", row.varint()),
            other => panic!("the page has no row of kind {other}"),
        };
        lines.push(format!("{at}    →  {name}  {content}"));
    }
    labelled("changes", lines)
}

// The first byte of a payload, as `db/schema/layout` documents it. A 3 differs between `index` and `changes`.
const TOMBSTONE: u8 = 0;
const INLINE: u8 = 1;
const RUN: u8 = 3;
const CHUNKED: u8 = 3;
const COMPRESSED: u8 = 5;

/// The bytes of a key or payload that are not read yet.
struct RowBytes<'a>(&'a [u8]);

impl<'a> RowBytes<'a> {
    fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len);
        self.0 = rest;
        taken
    }

    fn byte(&mut self) -> u8 {
        self.take(1)[0]
    }

    fn number(&mut self) -> i64 {
        i64::from_be_bytes(self.take(8).try_into().unwrap())
    }

    fn varint(&mut self) -> i64 {
        let byte = i64::from(self.byte());
        if byte < 0x80 { byte } else { (byte & 0x7F) | (self.varint() << 7) }
    }

    /// A length, and then that many bytes.
    fn sized(&mut self) -> &'a [u8] {
        let len = self.varint();
        self.take(len as usize)
    }
}
