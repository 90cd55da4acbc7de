//! One byte of the database file is flipped: a salvage loses what is damaged, and of the WAL what depends on it.

use std::collections::BTreeMap;

use super::salvaging::{everything, out, roomy, salvaged};
use super::*;
use crate::fs::FileSystem;
use crate::fs::sim::{CrashStyle, Prng};
use crate::tests::gate::Gate;

const HIT: &str = "the key that is hit";
const LEASE: LeaseId = LeaseId(7);

/// What the WAL does, once the database file has everything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Then {
    Put,
    PutAndGet,
    Delete,
    DeleteAndPut,
    Another,
    CompareMod,
    CompareExists,
    CompareVersion,
    CompareValue,
    CompareValueOfSome,
    CompareLease,
    KeepValue,
    KeepLease,
    Revoke,
    ReadInTxn,
}

const ALL: [Then; 15] = [
    Then::Put,
    Then::PutAndGet,
    Then::Delete,
    Then::DeleteAndPut,
    Then::Another,
    Then::CompareMod,
    Then::CompareExists,
    Then::CompareVersion,
    Then::CompareValue,
    Then::CompareValueOfSome,
    Then::CompareLease,
    Then::KeepValue,
    Then::KeepLease,
    Then::Revoke,
    Then::ReadInTxn,
];

/// A directory that lost power, and what it answered before.
struct Before {
    machine: Machine,
    hit: KeyValue,
    answered: BTreeMap<Bytes, KeyValue>,
    /// The same before the WAL did anything to the key that is hit.
    in_db: BTreeMap<Bytes, KeyValue>,
    revision: Revision,
    flushed: Revision,
}

fn compare(name: &str, result: CompareResult, target: CompareTarget) -> Compare {
    Compare { range: KeyRange::single(key(name)), result, target }
}

fn txn(compares: Vec<Compare>, success: Vec<Op>) -> Txn {
    Txn { compares, success, failure: vec![Op::Put(put("else", "1"))] }
}

impl Before {
    /// `old`: the key was written before the compacted revision, so that nothing but its row of `index` has its
    /// numbers.
    fn new(bytes: usize, then: Then, old: bool) -> Before {
        let machine = Machine::new(bytes as u64);
        let keyspace = Keyspace::open(&dir(), roomy(), machine.environment()).unwrap();
        let mut rng = Prng::new(bytes as u64);
        let mut random = |len: usize| (0..len).map(|_| 1 + rng.below(255) as u8).collect::<Vec<u8>>();
        keyspace.lease_grant(Some(LEASE), 5000).wait().unwrap();
        for n in 0..60 {
            let (name, value) = (format!("other {:02}", n % 40), random([3, 60, 400, 3000][n % 4]));
            keyspace.put(put(&name, value)).wait().unwrap();
            if n == 20 {
                keyspace.put(put(HIT, "the first")).wait().unwrap();
            }
            if n == 30 {
                let attached = then == Then::Revoke || (then == Then::KeepLease && bytes == 50);
                let lease = if attached { PutLease::Attach(LEASE) } else { PutLease::Detach };
                keyspace.put(Put { lease, ..put(HIT, random(bytes)) }).wait().unwrap();
            }
        }
        if old {
            keyspace.compact(keyspace.revision().0 - 5).wait().unwrap();
            keyspace.maintenance().wait_swept(Revision(keyspace.revision().0 - 5)).unwrap();
        }
        keyspace.flush().unwrap();
        let (flushed, in_db, hit) = (keyspace.revision(), everything(&keyspace), get(&keyspace, HIT).unwrap());
        keyspace.put(put("in the log", "1")).wait().unwrap();
        keyspace.delete_range(delete("other 01")).wait().unwrap();
        let run = |compares, success| drop(keyspace.txn(txn(compares, success)).wait().unwrap());
        let puts = || vec![Op::Put(put(HIT, "new"))];
        match then {
            Then::Put => drop(keyspace.put(put(HIT, "new")).wait().unwrap()),
            Then::PutAndGet => drop(keyspace.put(Put { prev_kv: true, ..put(HIT, "new") }).wait().unwrap()),
            Then::Delete => drop(keyspace.delete_range(delete(HIT)).wait().unwrap()),
            Then::DeleteAndPut => {
                keyspace.delete_range(DeleteRange { prev_kv: true, ..delete(HIT) }).wait().unwrap();
                keyspace.put(put(HIT, "new")).wait().unwrap();
            }
            Then::Another => drop(keyspace.put(put("other 02", "new")).wait().unwrap()),
            Then::CompareMod => {
                run(vec![compare(HIT, CompareResult::Equal, CompareTarget::Mod(hit.mod_revision))], puts());
            }
            Then::CompareExists => {
                run(vec![compare(HIT, CompareResult::Greater, CompareTarget::Create(0))], puts());
            }
            Then::CompareVersion => run(vec![compare(HIT, CompareResult::Equal, CompareTarget::Version(2))], puts()),
            Then::CompareValue => {
                run(vec![compare(HIT, CompareResult::Equal, CompareTarget::Value(hit.value.clone()))], puts());
            }
            // The second condition fails, so the first one does not matter.
            Then::CompareValueOfSome => run(
                vec![
                    compare(HIT, CompareResult::Equal, CompareTarget::Value(hit.value.clone())),
                    compare("other 02", CompareResult::Equal, CompareTarget::Version(9)),
                ],
                puts(),
            ),
            Then::CompareLease => run(vec![compare(HIT, CompareResult::Equal, CompareTarget::Lease(0))], puts()),
            Then::KeepLease => drop(keyspace.put(Put { lease: PutLease::Keep, ..put(HIT, "new") }).wait().unwrap()),
            Then::KeepValue => {
                drop(keyspace.put(Put { value: PutValue::Keep, ..put(HIT, "") }).wait().unwrap());
            }
            Then::Revoke => drop(keyspace.lease_revoke(LEASE).wait().unwrap()),
            Then::ReadInTxn => run(
                vec![],
                vec![
                    Op::Range(RangeRequest { target: SortTarget::Value, ..RangeRequest::new(KeyRange::all()) }),
                    Op::Put(put("other 03", "1")),
                ],
            ),
        }
        keyspace.put(put("other 04", "last")).wait().unwrap();
        let (answered, revision) = (everything(&keyspace), keyspace.revision());
        machine.disk.freeze();
        drop(keyspace);
        let machine = machine.after_power_cut(CrashStyle::KeepNone);
        Before { machine, hit, answered, in_db, revision, flushed }
    }

    /// A salvage after each offset at which these bytes lie was damaged, by one byte.
    fn hit(&self, needle: &[u8]) -> Option<Salvage> {
        let machine =
            Machine { disk: self.machine.disk.restart(), clock: self.machine.clock.clone(), seed: self.machine.seed };
        let file = dir().join("base.redb");
        let image = machine.disk.contents(&file).unwrap();
        let offsets: Vec<usize> = image
            .windows(needle.len())
            .enumerate()
            .filter(|(_, memtable)| *memtable == needle)
            .map(|(at, _)| at)
            .collect();
        offsets.iter().for_each(|at| machine.disk.flip_bit(&file, *at as u64 * 8).unwrap());
        if offsets.is_empty() { None } else { Some(Salvage::of(machine)) }
    }
}

/// What came of a salvage.
struct Salvage {
    report: SalvageReport,
    answers: BTreeMap<Bytes, KeyValue>,
}

impl Salvage {
    fn of(machine: Machine) -> Salvage {
        let files = |machine: &Machine| {
            let files = machine.disk.files().into_iter().filter(|file| file.starts_with(dir()));
            files.map(|file| (file.clone(), machine.disk.contents(&file).unwrap())).collect::<Vec<_>>()
        };
        let before = files(&machine);
        let report = salvaged(&machine).unwrap();
        assert!(files(&machine) == before, "the source has changed");
        let disk: Arc<dyn FileSystem> = Arc::new(machine.disk.clone());
        assert_eq!(verify(&out(), &disk, 1 << 20).unwrap().damage, []);
        let keyspace = Keyspace::open(&out(), small(), machine.environment()).unwrap();
        keyspace.verify().unwrap();
        let answers = everything(&keyspace);
        assert_eq!(answers.len() as u64, report.keys);
        assert_eq!(keyspace.revision(), report.revision);
        // It goes on, and so does what is left of leases.
        keyspace.lease_grant(Some(LeaseId(99)), 50).wait().unwrap();
        drop(keyspace.lease_revoke(LEASE).wait());
        keyspace.put(Put { lease: PutLease::Attach(LeaseId(99)), ..put(HIT, "again") }).wait().unwrap();
        keyspace.compact(keyspace.revision().0).wait().unwrap();
        keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
        keyspace.flush().unwrap();
        keyspace.verify().unwrap();
        keyspace.close().unwrap();
        Salvage { report, answers }
    }

    /// `numbers`: those of the key that is hit are known.
    fn check(&self, before: &Before, then: Then, numbers: bool) {
        let Salvage { report, answers } = self;
        let hit = Bytes::from_static(HIT.as_bytes());
        // A small value lies in the row that has the lease; `lease_keys` has it too, unless the lease is gone.
        let lease = before.hit.value.len() > 64 || before.hit.lease != 0;
        let replaced = match then {
            Then::DeleteAndPut => true,
            Then::KeepLease => numbers && lease,
            // What conditions came to is in the WAL.
            Then::Put
            | Then::PutAndGet
            | Then::CompareMod
            | Then::CompareExists
            | Then::CompareVersion
            | Then::CompareValue
            | Then::CompareLease => numbers,
            _ => false,
        };
        assert_eq!(report.revision, before.revision);
        assert!(report.lost.iter().all(|lost| lost.table != "log"), "{report:?}");
        let mut expected = before.answered.clone();
        if !replaced {
            expected.remove(&hit);
        }
        assert_eq!(answers, &expected, "{report:?}");
        // What is damaged is named.
        assert_eq!(report.compacted, report.revision, "{report:?}");
        let at = Revision(before.hit.mod_revision);
        let named = |lost: &Lost| lost.keys == Some((hit.clone(), hit.clone())) && (lost.revisions == Some((at, at)));
        assert!(report.lost.iter().any(named), "{report:?}");
    }
}

#[test]
fn without_its_numbers_a_key_stays_away_until_it_is_created_anew() {
    for bytes in [10, 60] {
        for then in ALL {
            let before = Before::new(bytes, then, true);
            let salvage = before.hit(&before.hit.value).unwrap();
            println!("{bytes} bytes, {then:?}: {:?}", salvage.report.lost);
            salvage.check(&before, then, false);
        }
    }
}

#[test]
fn of_the_frame_that_cannot_be_applied_what_comes_before_the_transaction_is() {
    let (gate, machine) = (Gate::default(), Machine::new(5));
    let keyspace = Keyspace::open(&dir(), roomy(), gate.environment(&machine)).unwrap();
    let value = Bytes::from_static(&[b'v'; 700]);
    keyspace.put(put(HIT, value.clone())).wait().unwrap();
    keyspace.flush().unwrap();
    gate.hold_at_sync("committer");
    let first = keyspace.put(put("a", "frame 1"));
    gate.somebody_waits();
    // These have one frame, for they all wait.
    let before = keyspace.put(put("b", "frame 2"));
    // What it looks at was changed before it in the frame, so that its branch is not in the WAL.
    let less = Compare { range: KeyRange::all(), ..compare(HIT, CompareResult::Less, CompareTarget::Value(value)) };
    let undecided = txn(vec![less], Vec::new());
    let (undecided, behind) = (keyspace.txn(undecided), keyspace.put(put("c", "frame 2")));
    gate.open();
    first.wait().unwrap();
    before.wait().unwrap();
    undecided.wait().unwrap();
    behind.wait().unwrap();
    let (answered, revision) = (everything(&keyspace), keyspace.revision());
    machine.disk.freeze();
    drop(keyspace);
    let machine = machine.after_power_cut(CrashStyle::KeepNone);
    let in_db = answered.clone();
    let before =
        Before { hit: answered[HIT.as_bytes()].clone(), machine, answered, in_db, revision, flushed: revision };
    let Salvage { report, answers } = before.hit(&[b'v'; 700]).unwrap();
    assert_eq!((report.revision, report.frames), (Revision(4), 1), "{report:?}");
    assert_eq!(answers.keys().collect::<Vec<_>>(), ["a", "b"]);
    let says =
        |lost: &Lost| lost.what.contains("frames 3 to 3") && lost.revisions == Some((Revision(5), Revision(i64::MAX)));
    assert!(report.lost.iter().any(says), "{report:?}");
}

#[test]
fn a_byte_in_each_table_costs_both_keys_and_the_log_is_applied() {
    let before = Before::new(10, Then::Another, false);
    let other = before.answered[b"other 07".as_slice()].clone();
    assert!(other.value.len() == 3000 && other.mod_revision <= before.flushed.0);
    let machine = Machine { disk: before.machine.disk.restart(), ..before.machine.clone() };
    let file = dir().join("base.redb");
    let image = machine.disk.contents(&file).unwrap();
    for needle in [&before.hit.value[..], &other.value[..10]] {
        let offsets = (0..image.len() - 10).filter(|at| image[*at..].starts_with(needle));
        offsets.for_each(|at| machine.disk.flip_bit(&file, at as u64 * 8).unwrap());
    }
    let Salvage { report, answers } = Salvage::of(machine);
    let mut expected = before.answered.clone();
    expected.remove(HIT.as_bytes());
    expected.remove(&other.key);
    assert_eq!((answers, report.revision), (expected, before.revision), "{:?}", report.lost);
}

#[test]
fn a_key_without_its_row_and_a_chunk_of_its_value_is_not_put_together() {
    // Its lease is known, and so are its numbers: all but the value.
    let before = Before::new(5000, Then::Revoke, false);
    let file = dir().join("base.redb");
    let image = before.machine.disk.contents(&file).unwrap();
    let offsets =
        |needle: &[u8]| (0..image.len() - 20).filter(|at| image[*at..].starts_with(needle)).collect::<Vec<_>>();
    let (names, chunks) = (offsets(HIT.as_bytes()), offsets(&before.hit.value[4900..4910]));
    assert!(names.len() >= 2 && !chunks.is_empty());
    let mut without_wal = 0;
    for name in names {
        let machine = Machine { disk: before.machine.disk.restart(), ..before.machine.clone() };
        for at in chunks.iter().copied().chain([name]) {
            machine.disk.flip_bit(&file, at as u64 * 8).unwrap();
        }
        let Salvage { report, answers } = Salvage::of(machine);
        assert!(!answers.contains_key(HIT.as_bytes()), "{report:?}");
        assert!(
            answers
                .iter()
                .all(|(key, kv)| [&before.in_db, &before.answered].iter().any(|all| all.get(key) == Some(kv)))
        );
        without_wal += u64::from(report.revision < before.revision);
    }
    assert!(without_wal > 0);
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn whichever_byte_is_hit_nothing_is_wrong_and_one_key_is_lost_at_most() {
        for bytes in [10, 400, 5000] {
            for then in [Then::Put, Then::Another, Then::Revoke] {
                let before = Before::new(bytes, then, bytes == 400);
                let file = dir().join("base.redb");
                let image = before.machine.disk.contents(&file).unwrap();
                let offsets: Vec<usize> =
                    (0..image.len() - HIT.len()).filter(|at| image[*at..].starts_with(HIT.as_bytes())).collect();
                assert!(offsets.len() >= 2, "in index and in history");
                for at in offsets {
                    for byte in (at - 40..at + HIT.len() + 40).step_by(size(9, 3, 3)) {
                        let machine = Machine { disk: before.machine.disk.restart(), ..before.machine.clone() };
                        machine.disk.flip_bit(&file, byte as u64 * 8 + 3).unwrap();
                        let Ok(Salvage { report, answers }) = std::panic::catch_unwind(|| Salvage::of(machine)) else {
                            panic!("{bytes} bytes, {then:?}, byte {byte}, {} from the key", byte as i64 - at as i64);
                        };
                        assert_eq!(report.revision, before.revision, "{report:?}");
                        for (key, kv) in &answers {
                            assert_eq!(before.answered.get(key), Some(kv), "{report:?}");
                        }
                        let lost: Vec<_> = before.answered.keys().filter(|key| !answers.contains_key(*key)).collect();
                        println!("{bytes} bytes, {then:?}, byte {byte} ({}): {lost:?}", byte as i64 - at as i64);
                        assert!(lost.len() <= 1, "{lost:?}, {report:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_byte_of_a_value_costs_its_version_and_what_depends_on_it() {
        let mut cases = 0;
        for bytes in [10, 50, 65, 400, 5000, 20_000] {
            for then in ALL {
                let before = Before::new(bytes, then, false);
                let value = &before.hit.value;
                for at in (0..value.len()).step_by(1500).chain([value.len() - 10]) {
                    let salvage = before.hit(&value[at..at + 10]).unwrap();
                    println!("{bytes} bytes, at {at}, {then:?}: {}", salvage.report.lost.len());
                    salvage.check(&before, then, true);
                    cases += 1;
                }
            }
        }
        assert_eq!(cases, ALL.len() * (2 + 2 + 2 + 2 + 5 + 15));
    }
}
