//! Salvage: whatever is damaged, what comes along is right, what does not is named, and no panic gets out.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::fs::FileSystem;
use crate::fs::sim::{CrashStyle, Prng};

pub(crate) fn out() -> PathBuf {
    PathBuf::from("/salvaged")
}

pub(crate) fn salvaged(machine: &Machine) -> Result<SalvageReport, Error> {
    salvage(&dir(), &out(), &small(), &machine.environment())
}

fn opened(machine: &Machine) -> Keyspace {
    Keyspace::open(&out(), small(), machine.environment()).unwrap()
}

/// A directory that lost power, and what was ever in it.
struct Original {
    machine: Machine,
    changes: Vec<Arc<Change>>,
    revision: Revision,
    compacted: Revision,
    /// Revision that the database file has reached.
    flushed: Revision,
    leases: BTreeSet<LeaseId>,
}

impl Original {
    fn new(seed: u64) -> Original {
        let machine = Machine::new(seed);
        let keyspace = Keyspace::open(&dir(), roomy(), machine.environment()).unwrap();
        keyspace.compress_values(seed % 4 == 1).unwrap();
        keyspace.keep_history((seed == 2).then(|| HistoryPolicy::new(Duration::MAX))).unwrap();
        let mut rng = Prng::new(seed);
        for id in 1..4 {
            keyspace.lease_grant(Some(LeaseId(id)), 5000).wait().unwrap();
        }
        let alarm = Alarm { member: keyspace.status().member, kind: AlarmKind::NoSpace };
        for n in 0..700 {
            machine.clock.advance(rng.below(400));
            if n == 620 {
                keyspace.compact(200).wait().unwrap();
                keyspace.maintenance().wait_swept(Revision(200)).unwrap();
                keyspace.flush().unwrap();
            }
            let name = format!("key {:03}", rng.below(250));
            if rng.below(6) == 0 {
                keyspace.delete_range(delete(&name)).wait().unwrap();
                continue;
            }
            let value = format!("{n:05}.").repeat([0, 1, 8, 40, 300, 1500][rng.below(6) as usize]);
            let id = LeaseId(1 + rng.below(3).cast_signed());
            let lease = if rng.below(5) == 0 { PutLease::Attach(id) } else { PutLease::Detach };
            let put = Put { lease, ..put(&name, value) };
            match (rng.below(8), get(&keyspace, &name)) {
                (0, Some(_)) => {
                    let put = Put { value: PutValue::Keep, lease: PutLease::Keep, ..put };
                    drop(keyspace.put(put).wait().unwrap());
                }
                (number @ 1..5, Some(kv)) => {
                    let target = match number {
                        1 => CompareTarget::Mod(kv.mod_revision),
                        2 => CompareTarget::Version(kv.version),
                        3 => CompareTarget::Lease(kv.lease),
                        _ => CompareTarget::Value(kv.value),
                    };
                    let range = KeyRange::single(key(&name));
                    let compares = vec![Compare { range, result: CompareResult::Equal, target }];
                    let txn = Txn { compares, success: vec![Op::Put(put)], failure: Vec::new() };
                    assert!(keyspace.txn(txn).wait().unwrap().succeeded);
                }
                _ if rng.below(60) == 0 => {
                    keyspace.lease_revoke(id).wait().unwrap();
                    keyspace.lease_grant(Some(id), 5000).wait().unwrap();
                }
                _ => drop(keyspace.put(put).wait().unwrap()),
            }
        }
        keyspace.server().set_alarm(alarm, true).wait().unwrap();
        let changes = history(&keyspace, 201);
        let db = keyspace.server().stored_changes(Revision(1), Revision(200), usize::MAX).unwrap();
        let changes = db.into_iter().chain(changes).collect();
        let (revision, leases) = (keyspace.revision(), keyspace.leases().into_iter().collect());
        machine.disk.freeze();
        drop(keyspace);
        let machine = machine.after_power_cut(CrashStyle::KeepNone);
        let disk: Arc<dyn FileSystem> = Arc::new(machine.disk.clone());
        let flushed = verify(&dir(), &disk, 1 << 20).unwrap().revision;
        Original { machine, changes, revision, compacted: Revision(200), flushed, leases }
    }

    /// What was there at a revision.
    fn at(&self, revision: Revision) -> BTreeMap<Bytes, KeyValue> {
        let mut all = BTreeMap::new();
        for change in self.changes.iter().filter(|change| change.at.main <= revision) {
            match change.key_value() {
                Some(kv) => drop(all.insert(change.key.clone(), kv)),
                None => drop(all.remove(&change.key)),
            }
        }
        all
    }

    /// The sector of the last frame, which raises an alarm.
    fn last_frame(&self, machine: &Machine) -> Vec<u8> {
        let (file, sectors) =
            targets(&self.machine).into_iter().rfind(|(file, _)| file.starts_with(dir().join("segments"))).unwrap();
        let at = *sectors.last().unwrap() as usize;
        machine.disk.contents(&file).unwrap()[at..at + 512].to_vec()
    }

    /// The same on a disk that can be damaged.
    fn copy(&self) -> Machine {
        Machine { disk: self.machine.disk.restart(), clock: self.machine.clock.clone(), seed: self.machine.seed }
    }
}

/// Memtables so large that the WAL has something that the database file lacks.
pub(super) fn roomy() -> Options {
    Options {
        memtable_bytes: 32 << 20,
        memtable_changes: 100_000,
        segment_bytes: 256 << 10,
        cache_bytes: 64 << 10,
        ..small()
    }
}

pub(crate) fn everything(keyspace: &Keyspace) -> BTreeMap<Bytes, KeyValue> {
    let kvs = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().kvs;
    kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}

/// A salvage is right, or says what it is not.
fn check(original: &Original, machine: &Machine, report: &SalvageReport) {
    let disk: Arc<dyn FileSystem> = Arc::new(machine.disk.clone());
    assert_eq!(verify(&out(), &disk, 1 << 20).unwrap().damage, []);
    let keyspace = opened(machine);
    keyspace.verify().unwrap();
    let status = keyspace.status();
    assert_eq!((status.revision, status.compacted), (report.revision, report.compacted));
    let (found, expected) = (everything(&keyspace), original.at(report.revision));
    assert_eq!(found.len() as u64, report.keys);
    for (key, kv) in &found {
        assert_eq!(Some(kv), expected.get(key), "{key:?}, {report:?}");
    }
    let named = |key: &Bytes| {
        let within = |(first, last): &(Bytes, Bytes)| first <= key && key <= last;
        report.lost.iter().any(|lost| lost.table == "index" && lost.keys.as_ref().is_some_and(within))
    };
    let vanished = report.lost.iter().any(|lost| lost.what.contains("in neither table") || lost.table == "meta");
    for key in expected.keys().filter(|key| !found.contains_key(*key)) {
        assert!(vanished || named(key), "{key:?} is gone without a word: {report:?}");
    }
    for lost in report.lost.iter().filter(|lost| lost.what.starts_with("frames from position")) {
        assert!(lost.revisions.is_some_and(|(first, _)| first > report.revision), "{report:?}");
    }
    // Without its last frame a WAL looks like one whose last write a crash cut short.
    let cut_short = original.last_frame(machine).iter().all(|byte| *byte == 0);
    if report.revision < original.revision && !cut_short {
        assert!(report.lost.iter().any(|lost| lost.table == "log" || lost.table == "meta"), "{report:?}");
    }
    if report.lost.is_empty() && !cut_short {
        assert_eq!((report.revision, report.compacted), (original.revision, original.compacted));
        assert_eq!(keyspace.leases().into_iter().collect::<BTreeSet<_>>(), original.leases);
        assert_eq!(status.alarms, [Alarm { member: status.member, kind: AlarmKind::NoSpace }]);
        let from = original.compacted.0 + 1;
        let wanted: Vec<_> = original.changes.iter().filter(|change| change.at.main.0 >= from).cloned().collect();
        assert_eq!(history(&keyspace, from), wanted);
    }
    // It goes on.
    let alarm = Alarm { member: status.member, kind: AlarmKind::NoSpace };
    keyspace.server().set_alarm(alarm, false).wait().unwrap();
    assert_eq!(keyspace.put(put("after", "1")).wait().unwrap().revision, report.revision.next());
    keyspace.close().unwrap();
}

fn targets(machine: &Machine) -> Vec<(PathBuf, Vec<u64>)> {
    let files = machine.disk.files().into_iter();
    let in_use = |file: PathBuf| {
        let image = machine.disk.contents(&file).unwrap();
        let sectors = image.chunks(512).enumerate().filter(|(_, sector)| sector.iter().any(|byte| *byte != 0));
        (file, sectors.map(|(number, _)| number as u64 * 512).collect())
    };
    files.filter(|file| !["lock", "identity", "member"].iter().any(|name| file.ends_with(name))).map(in_use).collect()
}

#[test]
fn a_sound_directory_comes_along_whole_under_a_new_identity() {
    for seed in 0..4 {
        let original = Original::new(seed);
        let machine = original.copy();
        let before = machine.disk.contents(dir().join("base.redb"));
        let report = salvaged(&machine).unwrap();
        assert_eq!(report.lost, []);
        assert!(report.frames >= 80, "{report:?}");
        check(&original, &machine, &report);
        assert!(machine.disk.contents(dir().join("base.redb")) == before, "the source has changed");
        let left: Vec<_> = machine.disk.files().into_iter().filter(|file| file.starts_with(out())).collect();
        assert!(left.iter().all(|file| !file.to_string_lossy().contains("sort-")), "{left:?}");
        let (old, new) = (machine.disk.contents(dir().join("identity")), machine.disk.contents(out().join("identity")));
        assert_ne!(old, new);
        // Nothing is overwritten.
        assert!(salvaged(&machine).unwrap_err().to_string().contains("holds a keyspace already"));
        assert!(salvage(&dir(), &dir().join("in"), &small(), &machine.environment()).is_err());
    }
}

#[test]
fn a_value_that_is_damaged_costs_its_key_and_nothing_else() {
    let original = Original::new(7);
    let last = original.changes.iter().rev().find(|change| {
        let large = change.key_value().is_some_and(|kv| kv.value.len() > 1000);
        large && change.at.main <= original.flushed
    });
    let (key, at) = (last.unwrap().key.clone(), last.unwrap().at);
    let newest = original.at(original.flushed).get(&key).is_some_and(|kv| kv.mod_revision == at.main.0);
    assert!(newest, "the newest large value that is in base");
    let needle = last.unwrap().key_value().unwrap().value.slice(..600);
    let machine = original.copy();
    let file = dir().join("base.redb");
    let image = machine.disk.contents(&file).unwrap();
    let offsets = (0..image.len() - 600).filter(|at| image[*at..].starts_with(&needle)).collect::<Vec<_>>();
    assert!(!offsets.is_empty());
    offsets.iter().for_each(|at| machine.disk.flip_bit(&file, *at as u64 * 8).unwrap());
    let report = salvaged(&machine).unwrap();
    let of_key: Vec<_> = report.lost.iter().filter(|lost| lost.keys == Some((key.clone(), key.clone()))).collect();
    assert!(of_key.iter().any(|lost| lost.revisions == Some((at.main, at.main)) && lost.what.contains("its value")));
    // The WAL is applied all the same.
    assert_eq!((report.revision, report.compacted), (original.revision, original.revision));
    assert!(report.frames >= 80 && report.lost.iter().all(|lost| lost.table != "log"), "{report:?}");
    let keyspace = opened(&machine);
    let mut expected = original.at(original.revision);
    // Unless it has put the key anew.
    expected.retain(|name, kv| *name != key || kv.mod_revision > original.flushed.0);
    assert_eq!(everything(&keyspace), expected);
}

#[test]
fn a_misplaced_page_costs_only_the_rows_that_it_covers_and_no_panic_shows() {
    const KEYS: u64 = 600;
    let sound = Machine::new(1);
    let keyspace = sound.open().unwrap();
    for number in 0..KEYS {
        keyspace.put(put(&format!("key {number:03}"), format!("<{number:03}>").repeat(60))).wait().unwrap();
    }
    keyspace.defragment().wait().unwrap();
    keyspace.close().unwrap();
    drop(keyspace);

    let file = dir().join("base.redb");
    let image = sound.disk.contents(&file).unwrap();
    let page_of = |value: &[u8]| image.windows(value.len()).position(|bytes| bytes == value).unwrap() / 4096 * 4096;
    let [low, high] = [page_of(b"<100><100>"), page_of(b"<500><500>")];
    for (page, at) in [(&image[high..][..4096], low), (&image[low..][..4096], high), (&[0; 4096][..], low)] {
        let machine = sound.after_power_cut(CrashStyle::KeepAll);
        machine.disk.damage(&file, at as u64, page).unwrap();

        let report = salvaged(&machine).unwrap();
        assert!((KEYS - 15..KEYS).contains(&report.keys), "{}", report.keys);
        assert!(report.lost.iter().all(|lost| !lost.what.contains("panicked")), "{report:?}");
    }
}

#[test]
fn without_db_the_log_is_enough_if_it_has_everything() {
    let machine = Machine::new(9);
    let keyspace = Keyspace::open(&dir(), roomy(), machine.environment()).unwrap();
    for n in 0..50 {
        keyspace.put(put(&format!("key {}", n % 7), format!("{n}"))).wait().unwrap();
    }
    let expected = everything(&keyspace);
    machine.disk.freeze();
    drop(keyspace);
    let machine = machine.after_power_cut(CrashStyle::KeepNone);
    machine.disk.zero(dir().join("base.redb"), 0, 1 << 20).unwrap();
    let report = salvaged(&machine).unwrap();
    assert_eq!((report.revision, report.keys, report.frames), (Revision(51), 7, 50));
    assert!(report.lost.iter().any(|lost| lost.table == "base"));
    assert_eq!(everything(&opened(&machine)), expected);
}

#[test]
fn without_db_and_the_beginning_of_the_log_it_says_so_and_makes_nothing() {
    let machine = Machine::new(9);
    let keyspace = Keyspace::open(&dir(), small(), machine.environment()).unwrap();
    for n in 0..400 {
        keyspace.put(put(&format!("key {n}"), vec![b'v'; 500])).wait().unwrap();
    }
    keyspace.close().unwrap();
    drop(keyspace);
    machine.disk.zero(dir().join("base.redb"), 0, 1 << 20).unwrap();
    machine.disk.remove(&dir().join("lock")).unwrap();
    let before = machine.disk.files();
    let error = salvaged(&machine).unwrap_err();
    assert!(error.to_string().contains("does not go back to the beginning: restore a snapshot"), "{error}");
    // Nor is there a lock where there was none.
    assert_eq!(machine.disk.files().into_iter().filter(|file| file.starts_with(dir())).collect::<Vec<_>>(), before);
    assert!(machine.disk.contents(out().join("base.redb")).is_none());
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn whatever_is_damaged_no_wrong_byte_comes_along_and_what_is_missing_is_named() {
        let runs = size(120, 400, 400);
        let originals: Vec<Original> = (0..3).map(Original::new).collect();
        let (mut whole, mut partly, mut refused, mut lost, mut kept, mut to_the_end) = (0, 0, 0, 0, 0, 0);
        for run in 0..runs {
            let mut rng = Prng::new(run);
            let original = &originals[run as usize % originals.len()];
            let machine = original.copy();
            let targets = targets(&machine);
            for _ in 0..=rng.below(4) {
                let (file, sectors) = &targets[rng.below(targets.len() as u64) as usize];
                let at = sectors[rng.below(sectors.len() as u64) as usize];
                match rng.below(4) {
                    0 | 1 => machine.disk.flip_bit(file, (at + rng.below(512)) * 8 + rng.below(8)).unwrap(),
                    2 => machine.disk.zero(file, at, 512 << rng.below(4)).unwrap(),
                    _ => {
                        let other = sectors[rng.below(sectors.len() as u64) as usize] as usize;
                        let (mut image, at) = (machine.disk.contents(file).unwrap(), at as usize);
                        image.resize(image.len().next_multiple_of(512), 0);
                        machine.disk.damage(file, at as u64, &image[other..other + 512]).unwrap();
                        machine.disk.damage(file, other as u64, &image[at..at + 512]).unwrap();
                    }
                }
            }
            match salvaged(&machine) {
                Ok(report) => {
                    lost += report.lost.len();
                    kept += report.keys;
                    to_the_end += u64::from(!report.lost.is_empty() && report.revision == original.revision);
                    *if report.lost.is_empty() { &mut whole } else { &mut partly } += 1;
                    check(original, &machine, &report);
                }
                Err(error) => {
                    assert!(matches!(error, Error::Corrupt { .. } | Error::WalMismatch { .. }), "run {run}: {error}");
                    refused += 1;
                    assert!(machine.disk.contents(out().join("base.redb")).is_none());
                }
            }
        }
        println!(
            "{runs} runs: {whole} whole, {partly} in part, {refused} refused; {lost} losses named, {kept} keys kept"
        );
        println!("the log was applied to its end in {to_the_end} of those in part");
        assert!(whole >= runs / 30 && partly >= runs / 4 && refused <= runs / 4 && kept >= 50 * (whole + partly));
        assert!(to_the_end >= partly / 8);
    }
}
