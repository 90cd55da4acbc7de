//! Compression saves bytes for all who count them, and can be undone: for an earlier release, and for a member of one.

use super::*;
use crate::db::copy::transfer;

#[test]
fn a_value_takes_its_own_bytes_and_an_old_version_its_delta() {
    let mut store = Store::new(small());
    store.write(10, 1..=70);
    store.check(&store.keyspace);
    let bytes = store.db().compression().bytes;
    // Versions 32, 64 and 70 stay whole.
    assert_eq!(bytes.compressed.decoded, 10 * 3 * object("", 1).len() as u64);
    assert!(bytes.compressed.steps < 10 * 3 * (OWN_BYTES as u64 + 100), "{bytes:?}");
    assert!(bytes.deltas.steps < 10 * 67 * 40, "{bytes:?}");
    let (old_bytes, _) = store.keyspace.history().bytes();
    assert!((50_000..100_000).contains(&old_bytes), "{old_bytes}");
    let rewritten = store.keyspace.defragment().wait().unwrap().bytes_after;
    assert!(rewritten < store.keyspace.maintenance().bytes_saved_by_compression() / 8, "{rewritten}");
    store.check(&store.keyspace);
}

#[test]
fn the_quota_counts_stored_bytes_and_a_restore_fits_it_again() {
    let options = Options { quota_bytes: Some(2 << 20), ..small() };
    let mut store = Store::new(options.clone());
    store.write(800, 1..=1);
    assert!(store.db().data_bytes() > 4 << 20);
    let mut stream = store.keyspace.snapshot();
    let bytes = std::iter::from_fn(|| stream.next_piece().unwrap()).collect::<Vec<_>>().concat();
    let environment = store.machine.environment();
    let file = PathBuf::from("/snapshot");
    environment.fs.open(&file, fs::OpenMode::CreateNew).unwrap().write_at(0, &bytes).unwrap();
    let snapshot = SnapshotFile::open(environment.fs.as_ref(), &file, false).unwrap();
    snapshot.restore("/restored".as_ref(), 0, &options, &environment).unwrap();
    let restored = Keyspace::open("/restored".as_ref(), options, environment).unwrap();
    store.check(&restored);
    restored.put(put("more", "1")).wait().unwrap();
}

#[test]
fn changes_in_memory_cost_neither_a_put_nor_history() {
    let options =
        Options { quota_bytes: Some(4 << 20), memtable_bytes: 64 << 20, memtable_changes: 100_000, ..small() };
    for keeps_history in [true, false] {
        let mut store = Store::new(Options { sticky_no_space: true, ..options.clone() });
        if !keeps_history {
            store.keyspace.keep_history(None).unwrap();
        }
        store.write(2, 1..=5);
        let puts: Vec<_> = (0..1000).map(|nth| format!("new {nth}")).map(|name| put(&name, object(&name, 1))).collect();
        for pending in puts.into_iter().map(|put| store.keyspace.put(put)).collect::<Vec<_>>() {
            pending.wait().unwrap();
        }
        if keeps_history {
            store.check(&store.keyspace);
        }
    }
}

#[test]
fn only_values_that_do_not_compress_stay_in_the_log() {
    let store = Store::new(Options { memtable_bytes: 8 << 20, ..small() });
    let mut rng = Rng::new(1);
    for (is_random, in_the_log) in [(false, 0), (true, 20 * 6000)] {
        for name in (0..20).map(|nth| format!("{is_random} {nth}")) {
            let value = if is_random { rng.bytes(6000).into() } else { object(&name, 1) };
            store.keyspace.put(put(&name, value)).wait().unwrap();
        }
        store.keyspace.flush().unwrap();
        let found = store.db().used_files().value_bytes();
        assert!((in_the_log / 2..=in_the_log).contains(&found), "{found}");
    }
}

#[test]
fn a_defragmentation_brings_old_values_in_line_with_the_setting_and_the_feature_follows() {
    let mut store = Store::new(small());
    store.write(5, 1..=40);
    assert!(announces_compression(&store.machine));

    store.keyspace.compress_values(false).unwrap();
    store.write(5, 41..=42);
    assert!(announces_compression(&store.machine));
    store.keyspace.defragment().wait().unwrap();
    assert_eq!(
        (announces_compression(&store.machine), store.keyspace.maintenance().bytes_saved_by_compression()),
        (false, 0)
    );
    store.check(&store.keyspace);
    assert!(store.keyspace.status().used_bytes > store.db().data_bytes());

    store.keyspace.compress_values(true).unwrap();
    store.keyspace.defragment().wait().unwrap();
    assert_eq!(store.db().compression().bytes.compressed.decoded, 5 * 42 * object("", 1).len() as u64);
    store.write(5, 43..=43);
    assert_eq!(store.db().compression().bytes.deltas.decoded, 5 * 41 * object("", 1).len() as u64);
    store.check(&store.keyspace);
}

#[test]
fn values_that_would_not_fit_stay_compressed_and_the_defragmentation_says_so() {
    let mut store = Store::new(Options { quota_bytes: Some(2 << 20), ..small() });
    store.write(400, 1..=1);
    store.keyspace.compress_values(false).unwrap();
    let saved = store.keyspace.maintenance().bytes_saved_by_compression();
    let error = store.keyspace.defragment().wait().unwrap_err().to_string();
    assert!(error.contains("without compression the data needs") && error.contains("raise the quota"), "{error}");
    assert_eq!(store.keyspace.maintenance().bytes_saved_by_compression(), saved);
    store.keyspace.compress_values(true).unwrap();
    store.keyspace.defragment().wait().unwrap();
    store.check(&store.keyspace);
}

#[test]
fn a_member_gets_the_rows_as_they_are() {
    let mut store = Store::new(small());
    store.write(10, 1..=40);
    store.keyspace.delete_range(delete("object 3")).wait().unwrap();
    let position = store.keyspace.status().applied;
    let saved = store.keyspace.maintenance().bytes_saved_by_compression();
    let as_stored = store.keyspace.replica().state_pieces(position).unwrap();
    let fs = store.machine.environment().fs;
    transfer::receive(&fs, "/received".as_ref(), 1 << 20, as_stored).unwrap();

    let received = DbReader::of_file(&fs, "/received".as_ref(), 1 << 20).unwrap();
    received.verify().unwrap();
    assert_eq!(received.compression().bytes.saved(), saved);
    for (revision, (_, value)) in &store.written {
        assert!(received.value(RevisionPair { main: *revision, sub: 0 }).unwrap() == value, "{revision}");
    }
}

#[test]
fn no_row_keeps_a_byte_of_a_forgotten_version() {
    let mut store = Store::new(small());
    store.write(2, 1..=40);
    let disk = store.machine.disk.clone();
    let stored_versions = |name: &str| -> Vec<u64> {
        let files: Vec<Vec<u8>> = disk.files().iter().filter_map(|path| disk.contents(path)).collect();
        // A copy may take the first or last bytes of a mark by chance.
        let is_stored = |mark: &[u8]| files.iter().any(|file| file.windows(12).any(|bytes| *bytes == mark[4..16]));
        [1, 31, 32, 39, 40].into_iter().filter(|version| is_stored(&mark(name, *version))).collect()
    };
    store.keyspace.forget(KeyRange::single(key("object 0")), Revision(0)).wait().unwrap();
    assert!(store.keyspace.erase_forgotten().remains.is_empty());
    assert_eq!(stored_versions("object 0"), [40]);
    assert_eq!(stored_versions("object 1"), [1, 31, 32, 39, 40]);
    store.written.retain(|_, (name, value)| name != "object 0" || *value == object(name, 40));
    store.check(&store.keyspace);
}
