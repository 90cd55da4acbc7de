//! The behaviour of redb that `file/mod.rs` lists. A failure here means that a new version needs a look at our own
//! code.

use super::build::{everything, try_everything};
use super::*;

const PAGE_BYTES: usize = 4096;
/// A cache that keeps almost nothing, so that redb reads its own writes from the file.
const TINY_CACHE_BYTES: usize = 8 * PAGE_BYTES;

/// A database file whose trees have branches, and pages of several sizes.
fn filled(disk: &MemoryDisk, cache_bytes: usize) -> Db {
    let db = Db::create(&on(disk), &path(), cache_bytes).unwrap();
    let key = |main: i64| format!("key {main:04}").repeat(if main % 100 == 0 { 2000 } else { 1 });
    for (position, revisions) in [(1, 2..500), (2, 500..1000)] {
        let changes = revisions.map(|main| put(&key(main), main, format!("value {main:04}").repeat(20)));
        db.flush(&memtable(position, -1, changes.collect()), Garbage::Drop).unwrap();
    }
    db
}

#[test]
fn redb_reads_only_whole_pages_that_a_parent_names() {
    let disk = MemoryDisk::new();
    let right = everything(&filled(&disk, CACHE_BYTES).reader().unwrap()).1;

    for cache_bytes in [TINY_CACHE_BYTES, CACHE_BYTES] {
        let db = Db::open(&on(&disk), &path(), cache_bytes).unwrap();
        assert!(everything(&db.reader().unwrap()).1 == right);
        assert!(db.verdict().worst().is_none());
    }
}

#[test]
fn redb_reads_a_page_back_as_it_wrote_it() {
    let disk = MemoryDisk::new();
    let db = filled(&disk, TINY_CACHE_BYTES);

    let read_before = db.backend.bytes_read();
    everything(&db.reader().unwrap());
    assert!(db.backend.bytes_read() - read_before > 10 * TINY_CACHE_BYTES as u64);

    db.guard.check_name(&disk).unwrap();
    assert!(db.verdict().worst().is_none());
}

#[test]
fn the_header_names_the_length_of_the_file() {
    let disk = MemoryDisk::new();
    drop(filled(&disk, CACHE_BYTES));

    let image = disk.read(&path());
    let fields = [12, 16, 20, 24, 28].map(|at| u32::from_le_bytes(*image[at..].first_chunk().unwrap()) as usize);
    assert_eq!(fields, [PAGE_BYTES, 0, 1 << 20, 0, image.len() / PAGE_BYTES - 1]);
}

#[test]
fn a_dead_end_fails_only_its_own_reads() {
    let disk = MemoryDisk::new();
    let right = versions(&filled(&disk, CACHE_BYTES).reader().unwrap());

    let mut image = disk.read(&path());
    let has_the_value = |page: &&mut [u8]| page.windows(10).any(|bytes| bytes == b"value 0250");
    image.chunks_mut(PAGE_BYTES).filter(has_the_value).for_each(|page| page.fill(0));
    disk.write(&path(), image);

    let db = Db::open(&on(&disk), &path(), TINY_CACHE_BYTES).unwrap();
    assert!(db.verdict().worst().is_none());

    let reader = db.reader().unwrap();
    let error = try_everything(&reader).map(drop).unwrap_err().to_string();
    assert!(error.contains("a page of the database file does not match its checksum"), "{error}");
    assert!(versions(&reader) == right);
}

#[test]
fn an_open_file_is_read_beside_its_writer() {
    let disk = MemoryDisk::new();
    let db = filled(&disk, CACHE_BYTES);

    let (reader, backend) = open::beside(&on(&disk), &path(), CACHE_BYTES, Arc::default()).unwrap();
    assert!(backend.bytes_read() < disk.read(&path()).len() as u64 / 4, "a repair reads the whole file");
    assert!(everything(&reader).1 == everything(&db.reader().unwrap()).1);
}

#[test]
fn a_cursor_lends_the_adjacent_values_of_each_page() {
    let disk = MemoryDisk::new();
    drop(filled(&disk, CACHE_BYTES));

    for cache_bytes in [TINY_CACHE_BYTES, CACHE_BYTES] {
        let db = Db::open(&on(&disk), &path(), cache_bytes).unwrap();
        let reader = db.reader().unwrap();
        let mut end = std::ptr::null();
        let mut pages = 0;
        let count_page = |_: &[u8], row: &[u8]| {
            pages += u64::from(std::mem::replace(&mut end, row.as_ptr_range().end) != row.as_ptr());
            Ok(())
        };
        reader.each_row(TableId::Changes, count_page).unwrap();

        let leaves = redb::ReadableTableMetadata::stats(&reader.changes).unwrap().leaf_pages();
        assert!(leaves > 10, "{leaves}");
        assert_eq!(pages, leaves);
    }
}
