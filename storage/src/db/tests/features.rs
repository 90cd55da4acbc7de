//! Each set of features has its rows, every kind of copy keeps it, and an unknown feature is refused by name.

use std::collections::BTreeMap;

use super::*;
use crate::db::copy::transfer::{self, StatePieces};
use crate::db::schema::features::StoredFormat;
use crate::fs::SimFs;
use crate::model::history::HistoryPolicy;
use crate::model::options::{Environment, Options};
use crate::{Keyspace, SystemClock, SystemEntropy};

fn set(features: &[Feature]) -> Features {
    features.iter().fold(Features::NONE, |set, feature| set.with(*feature, true))
}

/// The payloads of the rows of `meta` that announce features.
fn announcement(db: &Db) -> BTreeMap<&'static str, Vec<u8>> {
    let table = db.database.begin_read().unwrap().open_table(tables::META).unwrap();
    let payload = |name: &'static str| Some((name, table.get(name.as_bytes()).unwrap()?.value()[4..].to_vec()));
    ["format", "keeps", "features"].into_iter().filter_map(payload).collect()
}

fn announce(db: &Db, features: Features) {
    let write = |txn: &redb::WriteTransaction| features.write(&mut txn.open_table(tables::META).unwrap());
    transaction::durably(&db.database, write).unwrap();
}

#[test]
fn each_set_of_features_is_these_rows_and_comes_back() {
    use Feature::{Access, KeptHistory, MemberValueFiles, Trial, ValueFiles};
    let all_names = b"\0\0\0\x06access\0\0\0\x0ckept-history\0\0\0\x0bvalue-files\0\0\0\x05trial";
    for (features, names, in_transfer) in [
        (set(&[]), &b""[..], 3),
        (set(&[Access]), b"\0\0\0\x06access", 4),
        (set(&[KeptHistory]), b"\0\0\0\x0ckept-history", 5),
        (set(&[ValueFiles]), b"\0\0\0\x0bvalue-files", 6),
        (set(&[MemberValueFiles]), b"\0\0\0\x12member-value-files", 7),
        (set(&[Access, KeptHistory, ValueFiles, Trial]), all_names, 7),
    ] {
        let db = new_db(&MemoryDisk::new());
        announce(&db, features);
        assert_eq!(announcement(&db), BTreeMap::from([("format", vec![0, 0, 0, 7]), ("features", names.to_vec())]));
        assert_eq!(features.lowest_format(), in_transfer);

        let table = db.database.begin_read().unwrap().open_table(tables::META).unwrap();
        assert_eq!(StoredFormat::read(&table).unwrap().features("reading"), Ok(features));
    }
}

/// A closed data directory with one key, kept history, and a feature that has no format number.
struct TrialDirectory {
    disk: SimFs,
    environment: Environment,
}

impl TrialDirectory {
    fn new() -> TrialDirectory {
        let disk = SimFs::new();
        let clock = Arc::new(SystemClock::new());
        let environment = Environment { fs: Arc::new(disk.clone()), clock, entropy: Arc::new(SystemEntropy) };
        let directory = TrialDirectory { disk, environment };
        directory.open("/data").unwrap().close().unwrap();
        let db = directory.db("/data/base.redb");
        let policy = HistoryPolicy { retention: std::time::Duration::MAX, bytes_max: None, skip: Vec::new() };
        db.set_kept(Some(&KeptHistory::with_policy(None, policy, Revision(1)))).unwrap();
        set_trial(&db, true);
        drop(db);
        let keyspace = directory.open("/data").unwrap();
        let value = crate::PutValue::Set("value".into());
        let key = crate::Key::new("key").unwrap();
        keyspace.put(crate::Put { key, value, lease: crate::PutLease::Detach, prev_kv: false }).wait().unwrap();
        keyspace.close().unwrap();
        directory
    }

    fn options() -> Options {
        Options { segment_bytes: 1 << 16, ballast_bytes: 0, cache_bytes: CACHE_BYTES, ..Options::standard() }
    }

    fn open(&self, dir: &str) -> Result<Keyspace, Error> {
        Keyspace::open(Path::new(dir), TrialDirectory::options(), self.environment.clone())
    }

    fn db(&self, file: &str) -> Db {
        Db::open(&self.environment.fs, Path::new(file), CACHE_BYTES).unwrap()
    }

    fn verify(&self) -> Result<crate::VerifyReport, Error> {
        crate::verify(Path::new("/data"), &self.environment.fs, CACHE_BYTES)
    }

    fn salvage(&self) -> Result<crate::SalvageReport, Error> {
        crate::salvage(Path::new("/data"), Path::new("/saved"), &TrialDirectory::options(), &self.environment)
    }

    fn chunks(&self) -> Vec<Vec<u8>> {
        StatePieces::new(self.db("/data/base.redb").reader().unwrap()).map(Result::unwrap).collect()
    }

    fn receive(&self, file: &str, chunks: &[Vec<u8>]) -> Result<Position, Error> {
        transfer::receive(&self.environment.fs, Path::new(file), CACHE_BYTES, chunks.iter().map(Ok))
    }

    /// Overwrites a row of `meta`.
    fn alter(&self, name: &str, payload: &[u8]) {
        let row = layout::seal(name.as_bytes(), |out| out.extend(payload));
        transaction::durably(&self.db("/data/base.redb").database, |txn| {
            txn.open_table(tables::META).unwrap().insert(name.as_bytes(), row.as_slice()).unwrap();
            Ok(())
        })
        .unwrap();
    }

    #[track_caller]
    fn check(&self, file: &str, features: &[Feature]) {
        let db = self.db(file);
        assert_eq!(announcement(&db)["format"], [0, 0, 0, 7]);
        assert_eq!(db.meta().features, set(features));
        let reader = db.reader().unwrap();
        assert_eq!(versions(&reader), [("key".into(), at(2, 0))]);
        reader.verify().unwrap();
    }
}

fn set_trial(db: &Db, is_used: bool) {
    db.commit(|txn, before| {
        let meta = Meta { features: before.features.with(Feature::Trial, is_used), ..*before };
        meta.write(txn.redb).map(|()| (meta, ()))
    })
    .unwrap();
}

#[test]
fn a_named_feature_outlives_flush_defragmentation_transfer_and_salvage() {
    let directory = TrialDirectory::new();
    let both = [Feature::KeptHistory, Feature::Trial];
    directory.check("/data/base.redb", &both);
    assert_eq!(directory.verify().unwrap().damage, []);

    let keyspace = directory.open("/data").unwrap();
    keyspace.defragment().wait().unwrap();
    keyspace.close().unwrap();
    directory.check("/data/base.redb", &both);

    let chunks = directory.chunks();
    directory.receive("/received", &chunks).unwrap();
    directory.check("/received", &both);
    assert!(matches!(directory.receive("/without-first", &chunks[1..]), Err(Error::Corrupt { .. })));

    assert_eq!(directory.salvage().unwrap().lost, []);
    directory.check("/saved/base.redb", &both);
}

#[test]
fn a_transfer_without_a_named_feature_has_the_format_that_0_8_0_expects() {
    let directory = TrialDirectory::new();
    let db = directory.db("/data/base.redb");
    set_trial(&db, false);
    drop(db);
    let chunks = directory.chunks();
    assert_eq!(chunks[0][0], TableId::Index as u8);
    assert_eq!(chunks.last().unwrap()[..5], [255, 0, 0, 0, 5]);
}

#[test]
fn what_a_newer_release_wrote_is_refused_by_name_and_stays_unchanged() {
    for (row, payload, reason) in [
        ("features", &b"\0\0\0\x05trial\0\0\0\x06sealed"[..], "the feature \"sealed\", which this release does not"),
        ("features", b"\0\0\0\x01a\0\0\0\x01b", "the features \"a\", \"b\""),
        ("format", &[0, 0, 0, 8], "format 8, this release reads formats up to 7"),
    ] {
        let directory = TrialDirectory::new();
        directory.alter(row, payload);
        let before = directory.disk.contents("/data/base.redb");
        for error in [directory.open("/data").err(), directory.verify().err(), directory.salvage().err()] {
            assert!(
                matches!(&error, Some(Error::NewerFormat { obstacle: said, .. }) if said.contains(reason)),
                "{error:?}"
            );
        }
        assert!(directory.disk.contents("/data/base.redb") == before, "{reason}");
    }
}

#[test]
fn a_state_with_an_unknown_feature_is_refused_before_its_rows() {
    let directory = TrialDirectory::new();
    let mut first = directory.chunks().remove(0);
    first.extend(b"\0\0\0\x06sealed");
    let said = directory.receive("/received", &[first]).unwrap_err().to_string();
    assert!(said.contains("another member") && said.contains("the feature \"sealed\""), "{said}");
}

#[test]
fn a_list_of_features_that_is_cut_short_is_corrupt() {
    let directory = TrialDirectory::new();
    directory.alter("features", b"\0\0\0\x05tri");
    assert!(matches!(directory.open("/data"), Err(Error::Corrupt { .. })));
    assert!(matches!(directory.verify().unwrap().damage[..], [Error::Corrupt { .. }]));
    assert_eq!(directory.salvage().unwrap().keys, 1);
}

#[test]
fn two_states_differ_in_words() {
    let mut found = Meta::NEW;
    found.applied.revision = Revision(7);
    found.sums.set(TableId::Leases, tables::Sum { rows: 2, checksums: 255 });
    let said = "revision 7 instead of 1; in leases 2 rows with the checksum ff instead of 0 rows with the checksum 0";
    assert_eq!(found.diff_from(&Meta::NEW), said);
}
