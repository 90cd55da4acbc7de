//! A disk that fails, tears or fills up: errors are final, no memtable is half there, no space means nothing begun.

use super::*;

fn changes(from: i64, count: i64) -> Vec<Change> {
    (from..from + count).map(|main| put(&format!("key {}", main % 50), main, vec![1; 300])).collect()
}

#[test]
fn after_a_failed_call_db_refuses_and_the_file_holds_one_part_or_both() {
    // As the thread that flushes does: before a sync pages are written back.
    crate::db::file::pacer::Pacer::enter_background();
    let (mut failed, mut old, mut new) = (0, 0, 0);
    for calls in 0..200 {
        let disk = MemoryDisk::new();
        let db = new_db(&disk);
        db.flush(&memtable(1, -1, changes(2, 100)), Garbage::Drop).unwrap();
        disk.fail_after(calls);
        let result = db.flush(&memtable(2, 80, changes(102, 100)), Garbage::Drop);
        if let Err(error) = &result {
            assert!(error.is_final(), "{error}");
            disk.fail_after(u64::MAX);
            let again = db.flush(&memtable(2, 80, changes(102, 100)), Garbage::Drop).unwrap_err();
            assert!(again.is_final(), "{again}");
            failed += 1;
        }
        db.halt();
        drop(db);
        disk.fail_after(u64::MAX);
        let db = reopen(&disk);
        let reader = db.reader().unwrap();
        reader.verify().unwrap();
        match reader.applied().position {
            Position(1) => old += 1,
            Position(2) => new += 1,
            other => panic!("{other}"),
        }
        assert!(result.is_err() || reader.applied().position == Position(2));
        if result.is_ok() {
            break;
        }
    }
    println!("{failed} errors, {old} at the old position, {new} at the new one");
    assert!(failed >= 10 && old >= 5 && new >= 1);
}

#[test]
fn a_disk_without_space_refuses_before_anything_is_begun() {
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    db.flush(&memtable(1, -1, changes(2, 1000)), Garbage::Drop).unwrap();
    let before = (disk.read(&path()), db.bytes_written());
    disk.set_capacity(db.size_bytes());
    let next = memtable(2, -1, changes(1002, 20_000));
    assert_eq!(db.reserve(&next, Garbage::Drop), Err(Error::NoSpace));
    assert_eq!((disk.read(&path()), db.bytes_written()), before);
    disk.set_capacity(u64::MAX);
    db.reserve(&next, Garbage::Drop).unwrap();
    db.flush(&next, Garbage::Drop).unwrap();
}

#[test]
fn a_flush_that_was_reserved_fits() {
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    let (mut position, mut next, mut refused) = (0, 2, 0);
    for step in 1..40_u64 {
        let capacity = step * (300 << 10);
        disk.set_capacity(capacity);
        position += 1;
        let memtable = memtable(position, (next - 500).max(-1), changes(next, 700));
        match db.reserve(&memtable, Garbage::Drop) {
            Ok(garbage) => {
                db.flush(&memtable, garbage).unwrap();
                next += 700;
            }
            Err(error) => {
                assert_eq!(error, Error::NoSpace);
                refused += 1;
            }
        }
        assert!(db.size_bytes() <= capacity);
        assert!(db.backend.written_to() <= db.size_bytes(), "written where no blocks were");
    }
    println!("{refused} of 39 refused");
    assert!((1..35).contains(&refused));
}

#[test]
fn a_halted_db_writes_nothing_when_it_is_dropped() {
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    db.flush(&memtable(1, -1, changes(2, 100)), Garbage::Drop).unwrap();
    let before = disk.read(&path());
    db.halt();
    assert!(db.flush(&memtable(2, -1, changes(102, 100)), Garbage::Drop).unwrap_err().is_final());
    drop(db);
    assert!(disk.read(&path()) == before, "the file changed");
    reopen(&disk).reader().unwrap().verify().unwrap();
}

#[test]
fn a_reader_outlives_db_and_flushes() {
    fn shared<T: Send + Sync>(value: T) -> T {
        value
    }
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    db.flush(&memtable(1, -1, changes(2, 100)), Garbage::Drop).unwrap();
    let reader = shared(db.reader().unwrap());
    db.flush(&memtable(2, 150, changes(102, 100)), Garbage::Drop).unwrap();
    drop(db);
    reader.verify().unwrap();
    assert_eq!(reader.applied().position, Position(1));
    assert_eq!(versions(&reader).len(), 100);
}
