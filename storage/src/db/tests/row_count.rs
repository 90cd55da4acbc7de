//! The running count of the rows: exact, stored, and close to the size of a defragmented file.

use super::*;
use crate::fs::SimFs;
use crate::memtable::cost::DELETION_BYTES;

impl Db {
    /// The bytes of the pages that redb has in use.
    pub(crate) fn allocated_page_bytes(&self) -> u64 {
        self.database.begin_write().unwrap().stats().unwrap().allocated_pages() * 4096
    }
}

fn filled(fs: &Arc<dyn FileSystem>, key_bytes: usize, value_bytes: usize) -> Db {
    fs.create_dir(path().parent().unwrap()).unwrap();
    let db = Db::create(fs, &path(), CACHE_BYTES).unwrap();
    let keys = (4 << 20) / (2 * key_bytes + value_bytes + 60) as i64;
    let key = |main: i64| format!("{:07}{}", main * 7919 % 1_000_003, "k".repeat(key_bytes - 7));
    let changes = (2..keys + 2).map(|main| put(&key(main), main, vec![1; value_bytes])).collect();
    db.flush(&memtable(1, -1, changes), Garbage::Drop).unwrap();
    db
}

#[test]
fn the_count_is_close_to_the_pages_of_a_defragmented_file() {
    for (key_bytes, value_bytes) in [(12, 1), (40, 64), (40, 300), (60, 3000), (20, 1 << 20), (500, 1), (2100, 10)] {
        let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
        let db = Arc::new(filled(&fs, key_bytes, value_bytes));
        let mut rewrite = Defragmentation::begin(&db).unwrap();
        while rewrite.step().unwrap() != DefragmentationStep::CaughtUp {}
        let copy = rewrite.finish().unwrap();

        let pages = copy.allocated_page_bytes();
        let percent = db.in_use_bytes() * 100 / pages;
        println!("keys of {key_bytes} and values of {value_bytes} bytes: {percent} %");
        assert_eq!(*copy.row_count(), *db.row_count());
        assert!((if key_bytes < 2000 { 92..=110 } else { 70..=108 }).contains(&percent));
    }
}

#[test]
fn deleted_keys_need_no_reserve() {
    let db = new_db(&MemoryDisk::new());
    db.flush(&memtable(1, -1, vec![put("a", 2, "1"), put("b", 3, "1")]), Garbage::Drop).unwrap();
    assert_eq!((db.deletion_bytes() / DELETION_BYTES, db.deleted_bytes()), (2, 0));
    db.flush(&memtable(2, -1, vec![tombstone("a", 4), tombstone("b", 5)]), Garbage::Drop).unwrap();
    assert!(db.deletion_bytes() == 0 && db.deleted_bytes() > 0);
}

#[test]
fn a_key_with_many_versions_needs_the_reserve_of_one() {
    let db = new_db(&MemoryDisk::new());
    db.flush(&memtable(1, -1, vec![put("a", 2, "1")]), Garbage::Drop).unwrap();
    let of_one = db.deletion_bytes();

    db.flush(&memtable(2, -1, (3..200).map(|revision| put("a", revision, "1")).collect()), Garbage::Drop).unwrap();
    assert!(db.reader().unwrap().meta.sums.of(tables::TableId::Index).rows > 1);
    assert_eq!(db.deletion_bytes(), of_one);
}

#[test]
fn only_a_file_that_an_earlier_release_has_changed_is_walked() {
    let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
    let db = filled(&fs, 40, 300);
    let outdated = db.reader().unwrap().txn.open_table(tables::META).unwrap().get_owned(&b"space"[..]).unwrap();
    let outdated = outdated.map(|row| row.value().to_vec()).unwrap();
    db.flush(&memtable(2, -1, vec![put("more", 1 << 20, vec![1; 9000])]), Garbage::Drop).unwrap();
    let count = *db.row_count();
    drop(db);

    let db = Db::open(&fs, &path(), CACHE_BYTES).unwrap();
    assert!(*db.row_count() == count && db.bytes_read() < 1 << 20, "{} bytes read", db.bytes_read());
    transaction::durably(&db.database, |txn| {
        txn.open_table(tables::META).unwrap().insert(&b"space"[..], outdated.as_slice()).unwrap();
        Ok(())
    })
    .unwrap();
    drop(db);

    assert_eq!(*Db::open(&fs, &path(), CACHE_BYTES).unwrap().row_count(), count);
}
