//! Random memtables, flushed and compared with a model that keeps every version of every key.

use std::collections::BTreeSet;

use super::*;

const KEYS: [&[u8]; 14] = [
    b"a",
    b"a\0",
    b"a\0\0",
    b"a\0\x01",
    b"a\0\xFF",
    b"a\x01",
    b"aa",
    b"ab",
    b"b",
    b"\0",
    b"\0\x01",
    b"\xFF",
    b"\xFF\xFF",
    b"\x01",
];

/// What was ever written, and what must still be stored.
pub(super) struct Model {
    pub(super) rng: Rng,
    applied: Applied,
    /// Per key every version, oldest first.
    all: BTreeMap<Bytes, Vec<Arc<Change>>>,
    /// Per key the versions that the database file must contain after the flushes so far, by the rule of compaction.
    stored: BTreeMap<Bytes, Vec<Arc<Change>>>,
    dropped: u64,
    /// So many keys are written.
    keys: usize,
    /// One change of so many is a deletion.
    deletions: usize,
}

impl Model {
    /// With every other seed few keys get many versions.
    pub(super) fn new(seed: u64) -> Model {
        let applied = Applied { revision: Revision::FIRST, compacted: Revision(-1), ..Applied::default() };
        let (keys, deletions) = if seed.is_multiple_of(2) { (KEYS.len(), 3) } else { (3, 50) };
        let (all, stored) = (BTreeMap::new(), BTreeMap::new());
        Model { rng: Rng::new(seed), applied, all, stored, dropped: 0, keys, deletions }
    }

    fn newest(&self, key: &[u8], at: RevisionPair) -> Option<&Arc<Change>> {
        self.all.get(key)?.iter().rev().find(|change| change.at <= at)
    }

    /// One change; deletions only of living keys.
    fn change(&mut self, at: RevisionPair) -> Option<Change> {
        let key = Bytes::from_static(KEYS[self.rng.below(self.keys)]);
        let old = self.newest(&key, RevisionPair::MAX).map(|change| change.kind.clone());
        let kind = match (old, self.rng.below(self.deletions)) {
            (Some(ChangeKind::Put { .. }), 0) => ChangeKind::Tombstone,
            (None | Some(ChangeKind::Tombstone), 0) => return None,
            (old, _) => {
                let (create, version) = match old {
                    Some(ChangeKind::Put { create, version, .. }) => (create, version + 1),
                    _ => (at.main, 1),
                };
                let sizes = [0, 1, 63, 64, 65, 65, 200, 200, 700, 1300, 5000];
                let size = *self.rng.pick(&sizes);
                // Compressed, such a value has a few bytes, half its size, or no fewer than before.
                let period = *self.rng.pick(&[1, 1, size / 2, size]);
                let value: Bytes = self.rng.bytes(period).into_iter().cycle().take(size).collect();
                let lease = if self.rng.below(4) == 0 { self.rng.number().cast_signed() } else { 0 };
                ChangeKind::Put { create, version, lease, value }
            }
        };
        Some(Change { key, at, kind })
    }

    pub(super) fn memtable(&mut self) -> MemtableData {
        let memtable = self.random_memtable();
        self.store(&memtable);
        memtable
    }

    /// A memtable for a flush that drops nothing.
    pub(super) fn memtable_kept(&mut self) -> MemtableData {
        let memtable = self.random_memtable();
        for (key, changes) in &memtable.keys {
            self.stored.entry(key.clone()).or_default().extend(changes.iter().cloned());
        }
        memtable
    }

    fn random_memtable(&mut self) -> MemtableData {
        let mut changes = Vec::new();
        for _ in 0..self.rng.below(30) {
            let main = self.applied.revision.next();
            let mut sub = 0;
            for _ in 0..=self.rng.below(4) {
                let Some(change) = self.change(RevisionPair { main, sub }) else { continue };
                self.all.entry(change.key.clone()).or_default().push(Arc::new(change.clone()));
                changes.push(change);
                sub += 1;
                self.applied.revision = main;
            }
        }
        let (old, new) = (self.applied.compacted.0.max(0), self.applied.revision.0);
        if self.rng.below(2) == 0 {
            self.applied.compacted = Revision(self.rng.between(old, new));
        }
        self.applied.position = self.applied.position.next();
        self.applied.time_ms += self.rng.below(1000) as u64;
        let mut memtable = memtable(0, 0, changes);
        memtable.applied = self.applied;
        memtable
    }

    /// What a flush must leave of each key of the memtable.
    fn store(&mut self, memtable: &MemtableData) {
        let compacted = self.applied.compacted;
        for (key, changes) in &memtable.keys {
            let versions = self.stored.entry(key.clone()).or_default();
            versions.extend(changes.iter().cloned());
            let before = versions.len();
            compact(versions, compacted);
            self.dropped += (before - versions.len()) as u64;
        }
    }

    /// Sweeps up to the compacted revision, in steps of random size, and does the same to what must be stored.
    pub(super) fn sweep(&mut self, db: &Db) -> u64 {
        let compacted = self.applied.compacted;
        let mut dropped = 0;
        loop {
            let rows_max = 1 + self.rng.below(20);
            assert_eq!(db.reserve_sweep(rows_max).unwrap(), rows_max);
            let report = db.sweep(compacted, rows_max, None).unwrap();
            db.reader().unwrap().verify().unwrap();
            dropped += report.versions_dropped;
            if report.done {
                break;
            }
            assert!(report.rows_visited >= rows_max as u64);
        }
        let mut expected = 0;
        for versions in self.stored.values_mut() {
            expected += versions.len();
            compact(versions, compacted);
            expected -= versions.len();
            let below: Vec<_> = versions.iter().filter(|v| v.at.main < compacted).collect();
            assert!(below.len() <= 1 && below.iter().all(|v| !v.is_tombstone()));
        }
        assert_eq!(dropped, expected as u64);
        dropped
    }

    pub(super) fn check(&mut self, db: &Db) -> u64 {
        let reader = db.reader().unwrap();
        reader.verify().unwrap();
        assert_eq!(reader.count_rows(), Ok(*db.row_count()));
        assert_eq!(reader.applied(), self.applied);
        assert_eq!(reader.meta, *db.meta.lock().unwrap());
        let stored: BTreeSet<_> =
            self.stored.values().flatten().map(|change| (change.key.clone(), change.at)).collect();
        assert!(stored.into_iter().eq(versions(&reader)), "stored versions");
        let mut answers = 0;
        for main in self.applied.compacted.0.max(1)..=self.applied.revision.0 {
            answers += self.check_revision(&reader, Revision(main));
        }
        self.check_changes(&reader);
        answers
    }

    fn check_revision(&mut self, reader: &DbReader, main: Revision) -> u64 {
        let sub = if self.rng.below(2) == 0 { i64::MAX } else { self.rng.between(0, 3) };
        // Within the compacted revision only the whole of it is promised.
        let sub = if main <= self.applied.compacted { i64::MAX } else { sub };
        let at = RevisionPair { main, sub };
        let start = *self.rng.pick(&KEYS);
        let end = *self.rng.pick(&KEYS);
        let end = (self.rng.below(4) != 0).then_some(end);
        let limit = 1 + self.rng.below(10);
        let mut found = Vec::new();
        let mut visit = |key: Bytes, at, version| {
            found.push((key, at, version));
            found.len() < limit
        };
        reader.scan(start, end, at, Tombstones::All, &mut visit).unwrap();
        let mut expected = Vec::new();
        for key in self.all.keys() {
            let wanted = self.newest(key, at);
            let got = reader.get(key, at).unwrap();
            same(reader, wanted, got.as_ref().map(|(at, version)| (*at, version)), self.applied.compacted);
            if **key >= *start && end.is_none_or(|end| **key < *end) {
                expected.extend(got.map(|(at, version)| (key.clone(), at, version)));
            }
        }
        expected.truncate(limit);
        assert_eq!(found, expected, "scan of {start:?}..{end:?} at {at:?}");
        self.all.len() as u64
    }

    fn check_changes(&mut self, reader: &DbReader) {
        let lowest = self.applied.compacted.0.max(2);
        let span = (self.applied.revision.0 - lowest + 2).max(1);
        let from = Revision(lowest + self.rng.between(0, span - 1));
        let upto = Revision(from.0 + self.rng.between(0, span - 1));
        let mut expected: Vec<_> =
            self.all.values().flatten().filter(|c| c.at.main >= from && c.at.main <= upto).cloned().collect();
        expected.sort_by_key(|change| change.at);
        let max_bytes = self.rng.below(3000);
        let (mut got, mut next) = (Vec::new(), from);
        loop {
            let chunk = reader.changes(next, upto, max_bytes).unwrap();
            let Some(last) = chunk.last() else { break };
            next = last.at.main.next();
            got.extend(chunk);
        }
        assert_eq!(got, expected, "changes from {from} to {upto}");
        let puts: Vec<_> = expected.iter().rev().filter(|change| !change.is_tombstone()).collect();
        let places: Vec<_> = puts.iter().map(|change| change.at).collect();
        let values = reader.values(&places).unwrap();
        assert!(values.into_iter().eq(puts.iter().map(|change| change.key_value().unwrap().value)));
    }
}

/// The rule, word for word, for all versions of a key.
fn compact(versions: &mut Vec<Arc<Change>>, compacted: Revision) {
    let Some(n) = versions.iter().rev().find(|v| v.at.main <= compacted).cloned() else { return };
    versions.retain(|v| {
        v.at > n.at
            || (v.at == n.at && !(n.is_tombstone() && n.at.main < compacted))
            || (v.at < n.at && n.at.main == compacted && v.at.main == compacted)
    });
}

fn same(reader: &DbReader, wanted: Option<&Arc<Change>>, got: Option<(RevisionPair, &Version)>, compacted: Revision) {
    let (wanted, (at, version)) = match (wanted, got) {
        // A deletion below the compacted revision may be gone.
        (Some(wanted), None) => {
            assert!(wanted.is_tombstone() && wanted.at.main < compacted, "lost {wanted:?}");
            return;
        }
        (None, None) => return,
        (None, Some(found)) => panic!("found {found:?} where nothing was"),
        (Some(wanted), Some(got)) => (wanted, got),
    };
    assert_eq!(wanted.at, at);
    match (&wanted.kind, version) {
        (ChangeKind::Tombstone, Version::Tombstone) => {}
        (
            ChangeKind::Put { create, version, lease, value },
            Version::Put { create: c, version: v, lease: l, value: kept },
        ) => {
            assert_eq!((create, version, lease), (c, v, l));
            let found = match kept {
                IndexValue::Inline(value) => value.clone(),
                IndexValue::InChanges(len) => {
                    let found = reader.value(at).unwrap();
                    assert_eq!(reader.on_pages(&[at]).unwrap()[0].value(), found);
                    assert_eq!(*len, found.len() as u64);
                    found
                }
            };
            assert_eq!(found, value);
        }
        other => panic!("{other:?}"),
    }
}

/// The same database file as an older release would have written it: a row for each version.
fn in_format_2(db: Db, disk: &MemoryDisk) -> Db {
    let (meta, rows) = super::build::everything(&db.reader().unwrap());
    let older = PathBuf::from("/data/older.redb");
    let mut builder = Builder::create(&on(disk), &older, CACHE_BYTES).unwrap();
    for (table, key, row) in rows {
        if table != TableId::Index {
            builder.append(table, &key, &row).unwrap();
            continue;
        }
        let (prefix, _) = layout::split_index_key(&key).unwrap();
        for version in layout::versions_of(&key, &row).unwrap().iter().rev() {
            let key = layout::index_key(prefix, version.0);
            builder.append(table, &key, &layout::index_row(&key, std::slice::from_ref(version))).unwrap();
        }
    }
    drop((builder.finish(meta.applied, meta.cursor).unwrap(), db));
    disk.write(&path(), disk.read(&older));
    reopen(disk)
}

#[test]
fn a_db_with_a_row_for_each_version_goes_on() {
    let (mut answers, mut swept, mut runs) = (0, 0, 0);
    for seed in [1, 2, 3, 5, 7] {
        let disk = MemoryDisk::new();
        let mut db = new_db(&disk);
        let mut model = Model::new(seed);
        for round in 0..12 {
            db.flush(&model.memtable(), Garbage::Drop).unwrap();
            if round == 5 {
                db = in_format_2(db, &disk);
                let meta = db.reader().unwrap().meta;
                assert_eq!(meta.sums.of(TableId::Index).rows, meta.sums.of(TableId::Changes).rows);
            }
            if round > 5 {
                answers += model.check(&db);
                swept += model.sweep(&db);
                answers += model.check(&db);
            }
        }
        let meta = db.reader().unwrap().meta;
        runs += meta.sums.of(TableId::Changes).rows - meta.sums.of(TableId::Index).rows;
    }
    println!("{answers} answers, {swept} versions swept, {runs} versions share a row with a newer one");
    assert!(answers >= 2000 && swept >= 100 && runs >= 20);
}

#[test]
fn versions_of_a_hot_key_share_rows_until_they_are_compacted() {
    let (disk, name) = (MemoryDisk::new(), Bytes::from_static(b"hot"));
    let db = new_db(&disk);
    let change = |version: i64| {
        let value = Bytes::from_static(if version < 500 { &[7; 100] } else { &[8; 101] });
        let kind = ChangeKind::Put { create: Revision(2), version, lease: 9, value };
        Change { key: name.clone(), at: at(1 + version, 0), kind }
    };
    for (position, first) in (1..).zip((1..=1000).step_by(25)) {
        let changes = (first..first + 25).map(change).collect();
        db.flush(&memtable(position, -1, changes), Garbage::Drop).unwrap();
    }
    let rows = |db: &Db| db.reader().unwrap().meta.sums.of(TableId::Index).rows;
    // 1 to 63, 64 to 127, and so on.
    assert_eq!(rows(&db), 1000 / 64 + 1);
    let reader = db.reader().unwrap();
    reader.verify().unwrap();
    for version in 1..=1000 {
        let (place, found) = reader.get(&name, at(1 + version, 5)).unwrap().unwrap();
        assert_eq!((place, found), layout::version_at(&change(version)));
    }
    drop(reader);
    // The row in which the compacted revision lies begins with the version that is left, the rows behind it are gone.
    db.flush(&memtable(41, 1 + 500, vec![change(1001)]), Garbage::Drop).unwrap();
    assert_eq!(rows(&db), (1001 / 64 + 1) - 500 / 64);
    assert_eq!(db.reader().unwrap().changes_stored(), 1001 - 499);
    while !db.sweep(Revision(1 + 900), 100, None).unwrap().done {}
    assert_eq!((rows(&db), db.reader().unwrap().changes_stored()), (1001 / 64 + 1 - 900 / 64, 1001 - 899));
    db.reader().unwrap().verify().unwrap();
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    /// How much the lives of bases have exercised.
    #[derive(Debug, Default)]
    struct Coverage {
        flushes: u64,
        answers: u64,
        dropped: u64,
        swept: u64,
        crashes: u64,
        saved_bytes: u64,
    }

    fn check_life(seed: u64, seen: &mut Coverage) {
        let disk = MemoryDisk::new();
        let mut db = new_db(&disk);
        let mut model = Model::new(seed);
        for _ in 0..20 {
            if model.rng.below(4) == 0 {
                db.set_compression(model.rng.chance(70)).unwrap();
            }
            if db.meta().compression.has_backlog() && model.rng.chance(30) {
                db.recode(&db.plan_recode().unwrap()).unwrap();
            }
            seen.saved_bytes += db.meta().compression.bytes.saved();
            let memtable = model.memtable();
            db.reserve(&memtable, Garbage::Drop).unwrap();
            let written_before = db.bytes_written();
            db.flush(&memtable, Garbage::Drop).unwrap();
            assert!(db.bytes_written() > written_before);
            seen.flushes += 1;
            if model.rng.below(4) == 0 {
                if model.rng.below(2) == 0 {
                    db.halt();
                    seen.crashes += 1;
                }
                drop(db);
                db = reopen(&disk);
            }
            seen.answers += model.check(&db);
            if model.rng.below(3) == 0 {
                seen.swept += model.sweep(&db);
                seen.answers += model.check(&db);
            }
        }
        seen.dropped += model.dropped;
    }

    /// The seeds are fixed, because others may miss the coverage.
    #[test]
    fn random_flushes_read_as_a_model_that_keeps_everything() {
        let mut seen = Coverage::default();
        for seed in 0..60 {
            println!("seed {seed}");
            check_life(seed, &mut seen);
        }
        println!("{seen:?}");
        assert!(seen.flushes >= 1200 && seen.answers >= 200_000 && seen.crashes >= 30);
        assert!(seen.dropped >= 10_000 && seen.swept >= 1000 && seen.saved_bytes >= 1_000_000);
    }

    #[test]
    fn flushes_from_the_seed_of_the_run_read_as_the_model() {
        for seed in crate::tests::seeds(kit::size(10, 60, 600)) {
            check_life(seed, &mut Coverage::default());
        }
    }
}
