//! What earlier versions stored opens whole, and so do their snapshots.
//!
//! Each directory beside this file was written by one of them: through the API, in this order, with the database file brought up to date at revision 17 and
//! the rest in the log alone when the process was killed.
//!
//! - 2 to 13: `key1` to `key12`; 14: `big`, 3000 bytes; 15: `leased`; 16: `key1` deleted; 17: `key2` again; compacted at 10;
//! - 18: if the modification of `key3` is 4, put it and read everything that begins with `key`, or else put it otherwise;
//! - 19: if the value of `key4` is `x`, put it, or else delete `key5` and put `new`; 20: `key6` again.
//!
//! Where the database file has format 4, it also contains the user `root` and the role `shop`. The log alone has the
//! user `web` with that role, and enables authentication.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod upgrades;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use storage::access::{Access, Permission};
use storage::fs::RealFs;
use storage::{
    At, Clock, Environment, Error, Key, KeyRange, Keyspace, Options, Put, PutLease, PutValue, RangeRequest, Revision,
    SnapshotFile, SnapshotStream, SourceChange, SourcePut, SourceRecord, SystemClock, SystemEntropy,
};
use tempfile::TempDir;

/// A key at the end: its value, its lease or none, and the revisions of its creation and last change.
type Row = (&'static str, &'static str, bool, i64, i64);

const ROWS: [Row; 12] = [
    ("key10", "value 10", false, 11, 11),
    ("key11", "value 11", false, 12, 12),
    ("key12", "value 12", false, 13, 13),
    ("key2", "again", false, 3, 17),
    ("key3", "swapped", false, 4, 18),
    ("key4", "value 4", false, 5, 5),
    ("key6", "last", false, 7, 20),
    ("key7", "value 7", false, 8, 8),
    ("key8", "value 8", false, 9, 9),
    ("key9", "value 9", false, 10, 10),
    ("leased", "on a lease", true, 15, 15),
    ("new", "by a txn", false, 19, 19),
];

fn stored() -> [PathBuf; 3] {
    let formats = Path::new(env!("CARGO_MANIFEST_DIR")).join("formats");
    ["log2_file3_snapshot2", "log3_file3_snapshot2", "log3_file4_snapshot3"].map(|name| formats.join(name))
}

fn environment() -> Environment {
    Environment { fs: Arc::new(RealFs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) }
}

fn open(dir: &Path) -> Keyspace {
    let options = Options { segment_bytes: 1 << 14, ballast_bytes: 0, ..Options::standard() };
    Keyspace::open(dir, options, environment()).unwrap_or_else(|error| panic!("{}: {error}", dir.display()))
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else {
            std::fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

fn at(keyspace: &Keyspace, revision: i64) -> Result<Vec<(String, String)>, Error> {
    let found = keyspace.range(&RangeRequest { at: At::Revision(revision), ..RangeRequest::new(KeyRange::all()) })?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    Ok(found.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect())
}

/// Everything is there, with its history down to the compacted revision.
fn check(keyspace: &Keyspace, stored: &Path) {
    let access = keyspace.server().access();
    if stored.ends_with("log3_file4_snapshot3") {
        assert_eq!((access.is_enabled(), access.revision(), access.users().count()), (true, 7, 2));
        for (name, role) in [("root", "root"), ("web", "shop")] {
            let user = access.user(name).unwrap();
            assert!(user.roles.contains(role) && user.password.as_ref().unwrap().0.len() == 60, "{user:?}");
        }
        let permission = Permission { kind: Permission::READ_WRITE, key: "key".into(), range_end: "kez".into() };
        assert_eq!(access.role("shop").unwrap().permissions(), [permission]);
    } else {
        assert_eq!(*access, Access::default());
    }
    keyspace.verify().unwrap();
    assert_eq!((keyspace.revision(), keyspace.status().compacted), (Revision(20), Revision(10)));
    let [lease] = keyspace.leases()[..] else { panic!("{:?}", keyspace.leases()) };
    let found = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap();
    let (big, rest) = found.kvs.split_first().unwrap();
    assert_eq!((&big.key[..], &big.value[..], big.mod_revision), (&b"big"[..], &[b'b'; 3000][..], 14));
    assert_eq!(rest.len(), ROWS.len());
    for (kv, (key, value, leased, created, changed)) in rest.iter().zip(ROWS) {
        assert_eq!((&kv.key[..], &kv.value[..]), (key.as_bytes(), value.as_bytes()));
        assert_eq!(
            (kv.create_revision, kv.mod_revision, kv.lease),
            (created, changed, if leased { lease.0 } else { 0 })
        );
    }
    let attached = keyspace.lease_time_to_live(lease, true).unwrap().unwrap();
    assert_eq!((attached.granted_ttl, attached.keys.as_slice()), (1_000_000_000, &["leased".into()][..]));
}

fn goes_on(keyspace: &Keyspace) {
    let key = Key::new("after").unwrap();
    let put = Put { key, value: PutValue::Set("it".into()), lease: PutLease::Detach, prev_kv: false };
    assert_eq!(keyspace.put(put).wait().unwrap().revision, Revision(21));
    keyspace.flush().unwrap();
}

#[test]
fn a_directory_of_each_earlier_format_opens_whole_and_goes_on() {
    for stored in stored() {
        let scratch = TempDir::new().unwrap();
        let dir = scratch.path().join("data");
        copy(&stored.join("data"), &dir);
        let keyspace = open(&dir);
        assert!(keyspace.status().opened.frames_replayed > 0);
        check(&keyspace, &stored);
        assert!(matches!(at(&keyspace, 9), Err(Error::Compacted { .. })));
        let before: Vec<String> =
            at(&keyspace, 16).unwrap().into_iter().map(|(key, value)| key + "=" + &value).collect();
        let expected = ["key2=value 2", "key3=value 3", "key4=value 4", "key5=value 5", "key6=value 6"];
        assert_eq!(before.get(4..9).unwrap(), expected);
        goes_on(&keyspace);
        // The next start reads what this version has added, too.
        keyspace.close().unwrap();
        let again = open(&dir);
        assert_eq!((again.revision(), at(&again, 16).unwrap().len()), (Revision(21), before.len()));
        again.verify().unwrap();
    }
}

#[test]
fn a_snapshot_of_each_earlier_format_is_restored_whole() {
    for stored in stored() {
        let scratch = TempDir::new().unwrap();
        let dir = scratch.path().join("data");
        let snapshot = SnapshotFile::open(&RealFs, &stored.join("snapshot.db"), false).unwrap();
        snapshot.restore(&dir, 0, &Options::standard(), &environment()).unwrap();
        let keyspace = open(&dir);
        check(&keyspace, &stored);
        goes_on(&keyspace);
    }
}

#[test]
fn a_directory_of_each_earlier_format_is_exported_whole() {
    for stored in stored() {
        let scratch = TempDir::new().unwrap();
        let [old, file, new] = ["old", "file", "new"].map(|name| scratch.path().join(name));
        copy(&stored.join("data"), &old);
        let mut stream = SnapshotStream::of_directory(&old, &environment()).unwrap();
        std::fs::write(&file, std::iter::from_fn(|| stream.next_piece().unwrap()).collect::<Vec<_>>().concat())
            .unwrap();
        SnapshotFile::open(&RealFs, &file, false)
            .unwrap()
            .restore(&new, 0, &Options::standard(), &environment())
            .unwrap();
        check(&open(&new), &stored);
    }
}

/// `file5` has three keys with `old` from revision 2 and `new` from 5. It is compacted at 7, and has kept history for
/// 100 years.
#[test]
fn a_directory_with_kept_history_opens_with_its_floors() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file5"), &dir);
    let keyspace = open(&dir);
    let view = keyspace.history();
    assert_eq!(
        ["kept", "forgotten", "/registry/leases/a"].map(|key| view.oldest_retained_of(key.as_bytes()).0),
        [1, 7, 7]
    );
    let (found, _) = view.scan(&KeyRange::all(), Revision(4), 10).unwrap();
    assert_eq!(found.iter().map(|version| view.fetch(version).unwrap().value).collect::<Vec<_>>(), ["old"]);
    keyspace.verify().unwrap();
}

/// `file6` has the keys `k10` to `k21`, each with its number 4000 times, in a retired segment and in the active one. It
/// has kept history.
#[test]
fn a_directory_with_values_in_the_log_opens_whole() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file6"), &dir);
    let keyspace = open(&dir);
    for _ in ["in the log", "carried"] {
        assert!(
            at(&keyspace, 13)
                .unwrap()
                .into_iter()
                .eq((10..22).map(|nth| (format!("k{nth}"), nth.to_string().repeat(4000))))
        );
        assert_eq!(keyspace.history().oldest_retained(), Revision(1));
        keyspace.verify().unwrap();
        keyspace.defragment().wait().unwrap();
    }
}

/// The server of commit ddf7f79 wrote `file6_all_features`, and keeps its history for 100 years:
///
/// - 2 and 3: `colour` is `red`, then `blue`; 4: `leased`; compacted at 4;
/// - 5 and 6: `large1` and `large2`, each its digit 11,000 times, which only the log has; the users `root` and `web`;
/// - after a restart, 7: `last`. Then the process was killed.
#[test]
fn a_directory_with_users_leases_history_and_values_in_the_log_opens_whole() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file6_all_features"), &dir);
    let report = storage::verify(&dir, &environment().fs, 1 << 20).unwrap();
    assert_eq!((report.revision, report.damage), (Revision(6), vec![]));
    let expected = [
        ("colour", "blue".to_owned()),
        ("large1", "1".repeat(11_000)),
        ("large2", "2".repeat(11_000)),
        ("last", "in the log".to_owned()),
        ("leased", "yes".to_owned()),
    ]
    .map(|(key, value)| (key.to_owned(), value));
    for _ in ["as stored", "rewritten"] {
        let keyspace = open(&dir);
        assert_eq!(keyspace.revision(), Revision(7));
        assert!(at(&keyspace, 7).unwrap() == expected);

        let access = keyspace.server().access();
        assert!(access.is_enabled() && access.user("web").unwrap().roles.contains("shop"));
        assert_eq!(access.role("shop").unwrap().permissions().first().unwrap().key, "colour");

        let [lease] = keyspace.leases()[..] else { panic!("{:?}", keyspace.leases()) };
        assert_eq!(keyspace.lease_time_to_live(lease, true).unwrap().unwrap().keys, ["leased"]);

        assert!(matches!(at(&keyspace, 2), Err(Error::Compacted { .. })));
        let view = keyspace.history();
        let (found, _) = view.scan(&KeyRange::all(), Revision(2), 10).unwrap();
        assert_eq!(found.iter().map(|version| view.fetch(version).unwrap().value).collect::<Vec<_>>(), ["red"]);
        drop(view);

        keyspace.verify().unwrap();
        keyspace.defragment().wait().unwrap();
        keyspace.close().unwrap();
    }
}

/// `file7_compressed` has the versions 1 to 3 of `quiet` from revision 2 on, then 1 to 30 of `busy`, and is compacted
/// at 34. The newest values are compressed, and the others are deltas. `busy` has lost its oldest versions for lack of
/// space.
#[test]
fn a_directory_with_compressed_values_and_differences_opens_whole() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file7_compressed"), &dir);
    assert_eq!(storage::verify(&dir, &environment().fs, 1 << 20).unwrap().damage, []);
    let squares: Vec<String> = (0..30).map(|number| (number * number).to_string()).collect();
    let common = r#"{"f:metadata":{"f:labels":{".":{},"f:app":{}}}} "#.repeat(20) + &squares.join(" ");
    let keyspace = open(&dir);
    assert!(keyspace.maintenance().bytes_saved_by_compression() > 10_000);
    let view = keyspace.server().uneven_history();
    assert!(view.oldest_retained() == Revision(1) && (6..30).contains(&view.oldest_retained_of_all().0));
    for (key, first, kept) in [("quiet", 2, 2..=4), ("busy", 5, view.oldest_retained_of_all().0..=34)] {
        for revision in kept {
            let (found, _) = view.scan(&KeyRange::single(Key::new(key).unwrap()), Revision(revision), 1).unwrap();
            let value = view.fetch(found.first().unwrap()).unwrap().value;
            assert_eq!(value, format!("{common} version {}", revision - first + 1));
        }
    }
}

/// The server of 0.5.0 wrote `file7_counted`, the first file that stores the size of its data:
/// 2 and 3: `colour` is `red`, then `blue`; 4 and 5: `gone` is put and deleted; 6: `squares` has those of 0 to 999.
#[test]
fn the_stored_size_of_the_data_is_that_of_a_new_count() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file7_counted"), &dir);
    assert_eq!(storage::verify(&dir, &environment().fs, 1 << 20).unwrap().damage, []);

    let keyspace = open(&dir);
    let squares: Vec<String> = (0..1000).map(|number| (number * number).to_string()).collect();
    let pairs = |pairs: [(&str, &str); 2]| pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(at(&keyspace, 4).unwrap(), pairs([("colour", "blue"), ("gone", "soon")]));
    assert_eq!(at(&keyspace, 6).unwrap(), pairs([("colour", "blue"), ("squares", &squares.join(" "))]));

    // A copy counts its rows anew.
    let stored = keyspace.status().used_bytes;
    keyspace.defragment().wait().unwrap();
    assert_eq!(keyspace.status().used_bytes, stored);
}

/// The server of 0.8.0 wrote `file7_kept_index`, and keeps its history for 100 years:
/// 2 and 3: `gone` is `first`, then `second`; 4: it is deleted; 5 to 24: the versions 1 to 20 of `busy`; compacted at 24.
/// The table `kept_index` has the row of `gone`, and the older row of `busy`.
#[test]
fn a_directory_with_a_table_of_kept_rows_opens_whole() {
    let scratch = TempDir::new().unwrap();
    let dir = &scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file7_kept_index"), dir);
    let report = storage::verify(dir, &environment().fs, 1 << 20).unwrap();
    assert_eq!((report.revision, report.damage), (Revision(24), vec![]));

    let keyspace = open(dir);
    assert_eq!(at(&keyspace, 24).unwrap(), [("busy".to_owned(), "version 20".to_owned())]);
    assert!(matches!(at(&keyspace, 23), Err(Error::Compacted { .. })));

    let view = keyspace.history();
    let kept = |key: &'static str, revision: i64| {
        let (found, _) = view.scan(&KeyRange::single(Key::new(key).unwrap()), Revision(revision), 1).unwrap();
        found.into_iter().next().unwrap()
    };
    assert_eq!(view.fetch(&kept("gone", 2)).unwrap().value, "first");
    assert_eq!(view.fetch(&kept("gone", 3)).unwrap().value, "second");
    assert!(kept("gone", 4).is_deletion());
    for version in 1..=20 {
        assert_eq!(view.fetch(&kept("busy", version + 4)).unwrap().value, format!("version {version}"));
    }
}

/// `directory3` is the first with `segments/` and the record of the WAL's end: 2 and 3: `colour` is `red`, then `blue`;
/// after a restart, 4: `last`. Then the process was killed.
#[test]
fn a_directory_with_the_record_of_its_end_opens_whole_or_not_at_all() {
    let scratch = TempDir::new().unwrap();
    let [whole, short] = ["whole", "short"].map(|name| scratch.path().join(name));
    for dir in [&whole, &short] {
        copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/directory3"), dir);
    }

    let expected = [("colour", "blue"), ("last", "in the log")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(at(&open(&whole), 4).unwrap(), expected);

    let segment = short.join("segments/0000000000000001.seg");
    let mut bytes = std::fs::read(&segment).unwrap();
    let value_at = bytes.windows(10).position(|bytes| bytes == b"in the log").unwrap();
    bytes.iter_mut().skip(value_at / 512 * 512).for_each(|byte| *byte = 0);
    std::fs::write(&segment, bytes).unwrap();
    let refusal = Keyspace::open(&short, Options::standard(), environment()).unwrap_err();
    assert!(refusal.to_string().contains("the revisions 4 to 4 are missing"), "{refusal}");
}

/// The second in which `clock_set_back` got its revision 2.
const FIRST_PUT_MS: u64 = 1_798_880_374_000;

/// A wall clock that runs from a given time.
#[derive(Debug)]
struct PresetClock {
    start_ms: u64,
    running: SystemClock,
}

impl Clock for PresetClock {
    fn monotonic(&self) -> Duration {
        self.running.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.start_ms + u64::try_from(self.monotonic().as_millis()).unwrap()
    }
}

fn open_with_clock(dir: &Path, start_ms: u64) -> Keyspace {
    let clock = Arc::new(PresetClock { start_ms, running: SystemClock::new() });
    let options = Options { segment_bytes: 1 << 14, ballast_bytes: 0, ..Options::standard() };
    Keyspace::open(dir, options, Environment { clock, ..environment() }).unwrap()
}

/// The server of 0.7.0 wrote `clock_set_back`, with one key. By the true time, in seconds after `FIRST_PUT_MS`:
///
/// - 0: revision 2; 3: revision 3, with a clock that is 8 hours ahead; 6: the set-back; 9: revision 4;
/// - in the log alone, 12: revision 5, with a clock that is 40 seconds ahead; 15: the set-back; 18: revision 6.
#[test]
fn a_directory_whose_clock_was_set_back_opens_with_its_undated_revisions() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/clock_set_back"), &dir);
    let report = storage::verify(&dir, &environment().fs, 1 << 20).unwrap();
    assert_eq!((report.revision, report.damage), (Revision(4), vec![]));

    let time_ms = |second: u64| FIRST_PUT_MS + second * 1000;
    let open_at = |second: u64| open_with_clock(&dir, time_ms(second));
    let versions: [(i64, &str, Option<u64>); 5] = [
        (2, "right", Some(0)),
        (3, "hours ahead", None),
        (4, "right again", Some(9)),
        (5, "seconds ahead", None),
        (6, "in the log", Some(18)),
    ];

    // As stored, then defragmented. Both starts are later than the time of revision 5, so they set nothing back.
    for start in [600, 1200] {
        let keyspace = open_at(start);
        let view = keyspace.history();
        for (revision, value, second) in versions {
            assert_eq!(at(&keyspace, revision).unwrap(), [("clock".to_owned(), value.to_owned())]);
            let written_ms = view.time_of(Revision(revision)).unwrap();
            assert_eq!(written_ms.map(|written_ms| (written_ms - FIRST_PUT_MS) / 1000), second, "{value}");
        }
        assert_eq!(view.undated_at(time_ms(3)).unwrap(), Some(Revision(2)..=Revision(3)));
        assert_eq!(view.undated_at(time_ms(12)).unwrap(), Some(Revision(4)..=Revision(5)));
        assert_eq!(view.revision_at(time_ms(20)).unwrap(), Some(Revision(6)));
        drop(view);

        keyspace.verify().unwrap();
        keyspace.defragment().wait().unwrap();
        keyspace.close().unwrap();
    }

    // Only the stored row of the first set-back tells that this jump reverses it.
    let keyspace = open_at(8 * 3600);
    let key = Key::new("after").unwrap();
    let put = Put { key, value: PutValue::Set("it".into()), lease: PutLease::Detach, prev_kv: false };
    keyspace.put(put).wait().unwrap();
    assert_eq!(keyspace.history().undated_at(time_ms(20)).unwrap(), Some(Revision(2)..=Revision(6)));
}

/// The server of 0.8.0 wrote `clock_late`, with one key and a start before each revision. The clock was an hour late for
/// the revisions 3 and 5. The database file ends with the open doubt of revision 3. The log alone has the end of that
/// doubt, revision 4, a second doubt and revision 5.
#[test]
fn a_directory_whose_clock_was_late_opens_with_its_doubts() {
    /// The second in which the directory got its revision 2.
    const WRITTEN_MS: u64 = 1_799_068_203_000;

    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/clock_late"), &dir);
    let report = storage::verify(&dir, &environment().fs, 1 << 20).unwrap();
    assert_eq!((report.revision, report.damage), (Revision(3), vec![]));

    // A write under a right clock ends the second doubt.
    let keyspace = open_with_clock(&dir, WRITTEN_MS + 600_000);
    let key = Key::new("after").unwrap();
    let put = Put { key, value: PutValue::Set("it".into()), lease: PutLease::Detach, prev_kv: false };
    keyspace.put(put).wait().unwrap();

    let versions: [(i64, &str, Option<u64>); 4] =
        [(2, "right", Some(0)), (3, "late", None), (4, "right again", Some(6)), (5, "late in the log", None)];
    let view = keyspace.history();
    for (revision, value, second) in versions {
        assert_eq!(at(&keyspace, revision).unwrap(), [("clock".to_owned(), value.to_owned())]);
        let written_ms = view.time_of(Revision(revision)).unwrap();
        assert_eq!(written_ms.map(|written_ms| (written_ms - WRITTEN_MS) / 1000), second, "{value}");
    }
    drop(view);
    keyspace.verify().unwrap();
}

/// A forced survivor wrote `file7_pending_raise`. Its database file has `colour` at revision 2, and the mark of the
/// recovery. The log alone has the raise, and a second put.
#[test]
fn a_raise_that_only_the_log_has_is_replayed_and_not_repeated() {
    const RAISED: i64 = 670_306_754_901;

    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file7_pending_raise"), &dir);
    let report = storage::verify(&dir, &environment().fs, 1 << 20).unwrap();
    assert_eq!((report.revision, report.damage), (Revision(2), vec![]));

    let keyspace = open(&dir);
    assert!(keyspace.server().raise_revision().is_none());
    assert_eq!((keyspace.revision(), keyspace.status().compacted), (Revision(RAISED + 1), Revision(RAISED)));
    assert_eq!(at(&keyspace, RAISED).unwrap(), [("colour".to_owned(), "red".to_owned())]);
    assert!(matches!(at(&keyspace, 2), Err(Error::Compacted { .. })));
    keyspace.verify().unwrap();
}

/// Both directories have a ConfigMap, a Secret and an Event below `/shop/`, each written twice, and an apiserver's
/// compaction. 0.9.0 wrote the first, whose row `kept` names the cluster and a gap for the Secrets.
#[test]
fn the_kept_history_of_a_cluster_is_read_from_either_form() {
    for (sample, has_name_of_secret) in [("file7_clusters", false), ("file7_version_rule", true)] {
        let scratch = TempDir::new().unwrap();
        let dir = scratch.path().join("data");
        copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats").join(sample), &dir);
        let keyspace = open(&dir);
        keyspace.verify().unwrap();

        let view = keyspace.history();
        let old = |folder: &str, revision| {
            let key = format!("/shop/{folder}/a/b");
            let found = view.get(key.as_bytes(), storage::RevisionPair::last_of(Revision(revision))).unwrap();
            found.map(|version| view.fetch(&version))
        };
        assert!(old("configmaps", 3).unwrap().unwrap().value.ends_with(br#""old"}}"#), "{sample}");
        assert_eq!(matches!(old("secrets", 5), Some(Err(Error::Compacted { .. }))), has_name_of_secret, "{sample}");
        assert!(!matches!(old("secrets", 5), Some(Ok(_))) && old("events", 7).is_none(), "{sample}");
        assert_eq!(
            view.gaps(&KeyRange::single(Key::new("/shop/secrets/a/b").unwrap())).count(),
            usize::from(!has_name_of_secret)
        );
        // Only the second sample has a plain key, which was replaced at the revision 10.
        let dropped_below = view.dropped_below(&KeyRange::all(), &storage::ToTheEnd).unwrap();
        assert_eq!(dropped_below, Revision(if has_name_of_secret { 10 } else { 0 }));
    }
}

/// `colour` was put, deleted and restored by an undo, and after a flush it was changed and put back by another. So the
/// first mark is in the row `undos`, and the second in the WAL alone.
#[test]
fn the_marks_of_undos_are_read_from_the_database_file_and_the_wal() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file7_undo_marks"), &dir);
    let keyspace = open(&dir);
    keyspace.verify().unwrap();

    let view = keyspace.history();
    let is_undo = view.undo_test().unwrap();
    assert_eq!((1..=7).filter(|revision| is_undo(Revision(*revision))).collect::<Vec<_>>(), [4, 6]);
}

/// The first copy has `a` and `gone`. The WAL alone has the rest: a hole from 4 to 6, in which `gone` was deleted and `a`
/// put twice; the users `root` and `ann`; and at 7, `held` with a lease of 600 seconds.
#[test]
fn a_replica_opens_with_all_kinds_of_its_records_and_takes_only_the_next_revision_of_its_source() {
    let scratch = TempDir::new().unwrap();
    let dir = scratch.path().join("data");
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/file7_replica"), &dir);
    let keyspace = open(&dir);
    keyspace.verify().unwrap();

    let triple = |key| keyspace.get(key).unwrap().map(|kv| (kv.create_revision, kv.mod_revision, kv.version));
    assert_eq!(["a", "gone", "held"].map(triple), [Some((2, 6, 3)), None, Some((7, 7, 1))]);
    assert_eq!(Vec::from_iter(keyspace.server().lease_ttls().into_values()), [600]);
    assert_eq!(Vec::from_iter(keyspace.server().access().users().map(|(name, _)| name.to_owned())), ["ann", "root"]);
    assert_eq!(keyspace.put(Put::new("a", "own").unwrap()).wait().unwrap_err(), Error::ReadOnlyReplica);

    let replicate = |revision, puts: &[Option<(i64, i64)>]| {
        let put = |(create, version)| SourcePut { create, version, lease: 0, value: "new".into() };
        let changes =
            puts.iter().zip(0..).map(|(triple, sub)| SourceChange { key: "a".into(), sub, put: triple.map(put) });
        keyspace.server().replicate(SourceRecord::Revision(revision, changes.collect())).wait().unwrap()
    };
    assert!(!replicate(9, &[Some((2, 4))]), "a gap");
    assert!(!replicate(7, &[Some((2, 4))]), "a repetition");
    for wrong in [&[Some((2, 5))][..], &[Some((8, 1))], &[Some((2, 4)), Some((2, 4))], &[None, None]] {
        assert!(!replicate(8, wrong), "{wrong:?}");
    }
    assert_eq!((keyspace.revision(), triple("a")), (Revision(7), Some((2, 6, 3))));
    assert!(replicate(8, &[Some((2, 4)), None, Some((8, 1)), Some((8, 2))]));
    assert_eq!(triple("a"), Some((8, 8, 2)));
}
