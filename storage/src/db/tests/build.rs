//! A database file that is built row by row equals the one that the rows come from.

use super::*;

fn copy_path() -> PathBuf {
    PathBuf::from("/data/base.new")
}

/// A row with its table and its key.
pub(super) type Row = (TableId, Vec<u8>, Vec<u8>);

/// Everything in a database file, and what it says about itself.
pub(super) fn everything(reader: &DbReader) -> (Meta, Vec<Row>) {
    try_everything(reader).unwrap()
}

/// The same of a database file that may be corrupt.
pub(super) fn try_everything(reader: &DbReader) -> Result<(Meta, Vec<Row>), Error> {
    let mut rows = Vec::new();
    for table in TableId::ALL {
        reader.each_row(table, |key, row| {
            rows.push((table, key.to_vec(), row.to_vec()));
            Ok(())
        })?;
    }
    Ok((reader.meta, rows))
}

/// A database file with 3,000 keys of one to three versions, some deleted, some on a lease.
fn original(disk: &MemoryDisk) -> Db {
    let db = new_db(disk);
    let mut main = 1;
    for round in 0..3 {
        let mut changes = Vec::new();
        for n in (0..3000).step_by(round + 1) {
            main += 1;
            let name = format!("key {n:05}");
            let large = vec![n as u8; if n % 7 == 0 { 9000 } else { n % 300 }];
            changes.push(if (n + round) % 5 == 4 { tombstone(&name, main) } else { put(&name, main, large) });
        }
        main += 1;
        let mut attached = put(&format!("on a lease {round}"), main, "value");
        if let ChangeKind::Put { lease, .. } = &mut attached.kind {
            *lease = 7;
        }
        let key = attached.key.clone();
        changes.push(attached);
        let mut memtable = memtable(round as u64 + 1, -1, changes);
        let lease = LeaseRow {
            ttl: 10,
            remaining_ms: 9,
            since_ms: 7,
            renewed_at: Position(1),
            renewed: false,
            is_expiring: false,
        };
        memtable.leases.insert(LeaseId(7), Some(lease));
        memtable.lease_keys.insert((LeaseId(7), key), true);
        memtable
            .writers
            .insert(MemberId(3), WriterRow { generation: 1, writer: crate::model::types::WriterId(9), number: 4 });
        memtable.marks.insert(1000 * round as u64, Revision(main));
        db.flush(&memtable, Garbage::Drop).unwrap();
    }
    db
}

#[test]
fn a_copy_row_by_row_is_the_same_db() {
    let disk = MemoryDisk::new();
    let (meta, rows) = everything(&original(&disk).reader().unwrap());
    let mut builder = Builder::create(&on(&disk), &copy_path(), CACHE_BYTES).unwrap();
    for (table, key, row) in &rows {
        builder.append(*table, key, row).unwrap();
    }
    let copy = builder.finish(meta.applied, meta.cursor).unwrap();
    let reader = copy.reader().unwrap();
    reader.verify().unwrap();
    assert_eq!(everything(&reader), (meta, rows.clone()));
    drop((reader, copy));
    let copy = Db::open(&on(&disk), &copy_path(), CACHE_BYTES).unwrap();
    assert_eq!(everything(&copy.reader().unwrap()), (meta, rows.clone()));
    println!("{} rows", rows.len());
    assert!(rows.len() > 10_000);
}

#[test]
fn a_file_that_is_not_finished_is_no_db() {
    let disk = MemoryDisk::new();
    let (_, rows) = everything(&original(&disk).reader().unwrap());
    let mut builder = Builder::create(&on(&disk), &copy_path(), CACHE_BYTES).unwrap();
    for (table, key, row) in &rows {
        builder.append(*table, key, row).unwrap();
    }
    builder.halt();
    drop(builder);
    assert!(matches!(Db::open(&on(&disk), &copy_path(), CACHE_BYTES), Err(Error::Corrupt { .. })));
    assert!(matches!(Builder::create(&on(&disk), &copy_path(), CACHE_BYTES), Err(Error::Io { .. })));
}

#[test]
fn rows_that_are_damaged_or_out_of_order_are_refused() {
    let disk = MemoryDisk::new();
    let (_, rows) = everything(&original(&disk).reader().unwrap());
    let mut builder = Builder::create(&on(&disk), &copy_path(), CACHE_BYTES).unwrap();
    let (table, key, row) = &rows[10];
    let mut flipped = row.clone();
    flipped[5] ^= 1;
    assert!(matches!(builder.append(*table, key, &flipped), Err(Error::Corrupt { .. })));
    builder.append(*table, key, row).unwrap();
    let (table, key, row) = &rows[9];
    let refused =
        builder.append(*table, key, row).and_then(|()| builder.finish(Applied::default(), at(0, 0)).map(drop));
    assert!(refused.unwrap_err().to_string().contains("is not in order"));
}

#[test]
fn changes_on_top_of_a_copy_give_what_flushing_them_gives() {
    let disk = MemoryDisk::new();
    let db = original(&disk);
    let (meta, rows) = everything(&db.reader().unwrap());
    let mut builder = Builder::create(&on(&disk), &copy_path(), CACHE_BYTES).unwrap();
    for (table, key, row) in &rows {
        builder.append(*table, key, row).unwrap();
    }
    let next = meta.applied.revision.0 + 1;
    let value = |n: usize| vec![n as u8; 50 * n % 7000];
    let more: Vec<Change> = (next..next + 500)
        .map(|main| put(&format!("key {:05}", main % 700), main, value(main.unsigned_abs() as usize)))
        .collect();
    let more = MemtableData { applied: Applied { position: Position(4), ..meta.applied }, ..memtable(4, -1, more) };
    let more = MemtableData { applied: Applied { revision: Revision(next + 499), ..more.applied }, ..more };
    db.flush(&more, Garbage::Drop).unwrap();
    let rows_of = everything(&db.reader().unwrap()).1.into_iter().filter(|(table, key, _)| {
        *table == TableId::Changes && layout::read_revision_key(key).unwrap().0.main.0 >= next
    });
    builder.flush(&more, &rows_of.map(|(_, key, row)| (key, row)).collect::<Vec<_>>()).unwrap();
    let copy = builder.finish(more.applied, meta.cursor).unwrap();
    copy.reader().unwrap().verify().unwrap();
    assert_eq!(everything(&copy.reader().unwrap()), everything(&db.reader().unwrap()));
}

#[test]
fn rows_in_order_fill_their_pages() {
    let disk = MemoryDisk::new();
    let db = new_db(&disk);
    let mut order: Vec<usize> = (0..20_000).collect();
    let mut rng = Rng::new(1);
    (1..order.len()).for_each(|n| order.swap(n, rng.below(n + 1)));
    for (step, keys) in order.chunks(2000).enumerate() {
        let first = 2 + 2000 * step as i64;
        let changes = keys.iter().zip(first..).map(|(n, main)| put(&format!("key {n:05}"), main, vec![7; 200]));
        db.flush(&memtable(step as u64 + 1, -1, changes.collect()), Garbage::Drop).unwrap();
    }
    let (meta, rows) = everything(&db.reader().unwrap());
    let mut builder = Builder::create(&on(&disk), &copy_path(), CACHE_BYTES).unwrap();
    for (table, key, row) in &rows {
        builder.append(*table, key, row).unwrap();
    }
    let copy = builder.finish(meta.applied, meta.cursor).unwrap();
    let net: usize = rows.iter().map(|(_, key, row)| key.len() + row.len()).sum();
    // What the file takes says little of so few rows: redb keeps a page at the end of what it grew the file to.
    let pages = |db: &Db| db.database.begin_write().unwrap().stats().unwrap().leaf_pages();
    let (before, after) = (pages(&db), pages(&copy));
    println!("{net} bytes in rows: {before} leaves in base, {after} in the copy");
    assert!(after < before && after * 4096 < net as u64 * 11 / 10, "pages are not packed");
}
