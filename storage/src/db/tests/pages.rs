//! The checks of pages accept all that redb writes, and keep every corrupt page from it.

use super::build::{everything, try_everything};
use super::*;

#[test]
fn pages_of_every_length_match_their_checksums() {
    let lens = (0..270).chain(1000..1150).chain([2048, 4000, 4096, 20_000]);
    let names: Vec<(String, Vec<u8>)> = lens.map(|len| (len.to_string(), Rng::new(1).bytes(len))).collect();
    let table = |name| redb::TableDefinition::<&[u8], &[u8]>::new(name);

    let disk = MemoryDisk::new();
    let write = |txn: &redb::WriteTransaction| {
        for (name, value) in &names {
            txn.open_table(table(name)).unwrap().insert(&[][..], value.as_slice()).unwrap();
        }
        Ok(())
    };
    transaction::durably(&new_db(&disk).database, write).unwrap();

    let txn = reopen(&disk).reader().unwrap();
    for (name, value) in &names {
        assert_eq!(txn.txn.open_table(table(name)).unwrap().get(&[][..]).unwrap().unwrap().value(), value);
    }
}

#[test]
fn one_wrong_byte_of_a_row_is_located() {
    let mut rng = Rng::new(kit::seed());
    for _ in 0..2000 {
        let len = rng.below(300);
        let row = layout::seal(b"key", |payload| payload.extend(rng.bytes(len)));
        let mut altered = row.clone();
        altered[rng.below(row.len())] ^= 1 + rng.below(255) as u8;
        layout::correct_byte(b"key", &mut altered);
        assert_eq!(altered, row);
    }
}

/// One of the sectors contains the map of free pages, in which zeros mean "free".
#[test]
fn no_zeroed_sector_lets_a_flush_overwrite_a_row() {
    let changes = |from: i64| (from..from + 150).map(|main| put(&format!("key {main}"), main, vec![1; 100])).collect();
    let write = |db: &Db| db.flush(&memtable(3, -1, changes(200)), Garbage::Drop);
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    db.flush(&memtable(1, -1, changes(2)), Garbage::Drop).unwrap();
    db.flush(&memtable(2, -1, vec![put("key 2", 152, "again")]), Garbage::Drop).unwrap();
    let image = disk.read(&path());
    write(&db).unwrap();
    let right = everything(&db.reader().unwrap()).1;

    let mut refused_starts = 0;
    for at in (0..image.len()).step_by(512).filter(|at| image[*at..*at + 512] != [0; 512]) {
        let mut damaged = image.clone();
        damaged[at..at + 512].fill(0);
        let disk = MemoryDisk::new();
        disk.write(&path(), damaged);
        let copy = disk.copy();
        let Ok(db) = Db::open(&on(&disk), &path(), CACHE_BYTES) else {
            refused_starts += 1;
            continue;
        };

        let was_whole = try_everything(&db.reader().unwrap()).is_ok();
        if write(&db).is_ok() {
            assert!(was_whole, "a flush after damage at {at} was seen");
            assert!(everything(&reopen(&disk).reader().unwrap()).1 == right, "zeros at {at}");
        } else {
            let db = reopen(&copy);
            while db.scrub_step(usize::MAX).is_ok_and(|step| !step.done) {}
            assert!(db.verdict().worst().is_some(), "only a flush finds the zeros at {at}");

            let before = copy.read(&path());
            drop(db);
            assert!(copy.read(&path()) == before, "redb has closed a file with zeros at {at}");
        }
    }
    assert!(refused_starts > 2, "{refused_starts}");
}

#[test]
fn a_torn_length_in_the_header_is_told_from_a_lost_end() {
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    let changes = (2..3000).map(|main| put(&format!("key {main}"), main, vec![1; 500])).collect();
    db.flush(&memtable(1, -1, changes), Garbage::Drop).unwrap();
    let right = everything(&db.reader().unwrap()).1;

    // The lowest byte of the number of pages is from another length.
    let mut image = disk.read(&path());
    assert!(image[28] < 0xff && image[29] > 0);
    image[28] = 0xff;
    let torn = MemoryDisk::new();
    torn.write(&path(), image.clone());
    assert!(everything(&reopen(&torn).reader().unwrap()).1 == right);

    // The same header on a file that lacks pages.
    image[29] = 1;
    image.truncate((1 + 0x100) * 4096);
    torn.write(&path(), image);
    let refusal = Db::open(&on(&torn), &path(), CACHE_BYTES).unwrap_err().to_string();
    assert!(refusal.contains("cut short"), "{refusal}");
}
