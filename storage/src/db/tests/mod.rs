//! The database file against a model, and against a disk that fails.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kit::Rng;
use redb::ReadableTable;

use super::*;
use crate::db::schema::{layout, tables, transaction};
use crate::model::change::{Change, ChangeKind};
use crate::model::types::{Position, RevisionPair};

mod build;
mod compaction;
mod cutting;
mod defragmentation;
mod disk;
mod faults;
mod features;
mod kept_size;
mod model;
mod packing;
mod pages;
mod redb_behaviour;
mod refusals;
mod row_count;
mod scrubbing;
mod sorted_edits;
mod sweeping;

use disk::MemoryDisk;

const CACHE_BYTES: usize = 4 << 20;

fn path() -> PathBuf {
    PathBuf::from("/data/base.redb")
}

fn on(disk: &MemoryDisk) -> Arc<dyn FileSystem> {
    Arc::new(disk.clone())
}

fn new_db(disk: &MemoryDisk) -> Db {
    Db::create(&on(disk), &path(), CACHE_BYTES).unwrap()
}

fn reopen(disk: &MemoryDisk) -> Db {
    Db::open(&on(disk), &path(), CACHE_BYTES).unwrap()
}

fn at(main: i64, sub: i64) -> RevisionPair {
    RevisionPair { main: Revision(main), sub }
}

fn put(key: &str, main: i64, value: impl Into<Bytes>) -> Change {
    let kind = ChangeKind::Put { create: Revision(main), version: 1, lease: 0, value: value.into() };
    Change { key: Bytes::from(key.to_owned()), at: at(main, 0), kind }
}

fn tombstone(key: &str, main: i64) -> Change {
    Change { key: Bytes::from(key.to_owned()), at: at(main, 0), kind: ChangeKind::Tombstone }
}

/// A memtable of these changes, in order, that ends at the last one.
fn memtable(position: u64, compacted: i64, changes: Vec<Change>) -> MemtableData {
    let mut memtable = MemtableData::default();
    memtable.applied.position = Position(position);
    memtable.applied.compacted = Revision(compacted);
    memtable.applied.revision = changes.last().map_or(Revision::FIRST, |change| change.at.main);
    for change in changes {
        let change = Arc::new(change);
        memtable.keys.entry(change.key.clone()).or_default().push(Arc::clone(&change));
        memtable.changes.push(change);
    }
    memtable
}

/// Every (key, revision) in the index, in order of key, oldest first.
fn versions(reader: &DbReader) -> Vec<(Bytes, RevisionPair)> {
    let mut found = Vec::new();
    reader
        .each_row(TableId::Index, |key, row| {
            let key_bytes = layout::unescape(layout::split_index_key(key)?.0)?;
            found.extend(layout::versions_of(key, row)?.into_iter().map(|(at, _)| (key_bytes.clone(), at)));
            Ok(())
        })
        .unwrap();
    found.sort();
    found
}

#[test]
fn what_every_put_asks_for_is_answered_while_a_commit_is_made() {
    let db = new_db(&MemoryDisk::new());
    db.flush(&memtable(1, 1, vec![put("a", 2, "value")]), Garbage::Drop).unwrap();
    let before = db.totals();
    let within = db.commit(|_, meta| Ok((*meta, (db.totals(), db.swept())))).unwrap();
    assert_eq!(within, (before, db.swept()));
}
