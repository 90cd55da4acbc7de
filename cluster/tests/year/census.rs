//! Counts what a store has on its disk. It asks redb for the tables, so it covers a new table without a change.

use std::path::Path;

use redb::backends::InMemoryBackend;
use redb::{Database, ReadableDatabase, ReadableTableMetadata, StorageBackend, TableHandle};
use storage::fs::FileSystem;

use crate::report::Count;
use crate::store::{DATA_DIR, SEGMENT_BYTES, Store};

/// Raft's thread trims the log at its own pace, and a month may end anywhere in a segment.
const SEGMENTS_SLACK: u64 = 2;
/// redb extends and shortens its file in large steps.
const DATABASE_BYTES_SLACK: u64 = 512 << 10;
/// Some numbers are stored with variable length, and revisions get longer.
const TABLE_BYTES_SLACK: u64 = 64;

pub(crate) fn take(store: &Store) -> Vec<Count> {
    let volume = store.disk.volume(Path::new(DATA_DIR)).unwrap();
    let database_bytes = store.keyspace.status().db_bytes;
    let other_bytes = volume.total - volume.free - database_bytes;

    let mut counts = tables(&store.disk.contents(Path::new(DATA_DIR).join("base.redb")).unwrap());
    counts.extend([
        Count::new("bytes of the database file".to_owned(), database_bytes, DATABASE_BYTES_SLACK),
        Count::new("bytes of other files".to_owned(), other_bytes, SEGMENTS_SLACK * SEGMENT_BYTES),
        Count::new("files".to_owned(), store.disk.files().len() as u64, SEGMENTS_SLACK),
    ]);
    counts
}

fn tables(file: &[u8]) -> Vec<Count> {
    let backend = InMemoryBackend::new();
    backend.set_len(file.len() as u64).unwrap();
    backend.write(0, file).unwrap();
    let database = Database::builder().create_with_backend(backend).unwrap();
    let reader = database.begin_read().unwrap();

    let mut counts = Vec::new();
    for handle in reader.list_tables().unwrap() {
        let name = handle.name().to_owned();
        let table = reader.open_untyped_table(handle).unwrap();
        let bytes = table.stats().unwrap().stored_bytes();
        counts.push(Count::new(format!("table {name}: rows"), table.len().unwrap(), 0));
        counts.push(Count::new(format!("table {name}: bytes"), bytes, TABLE_BYTES_SLACK));
    }
    counts
}
