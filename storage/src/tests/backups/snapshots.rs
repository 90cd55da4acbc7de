//! Snapshots: what was taken while everything went on comes back as it was, and nothing else passes for one.

use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::*;
use crate::fs::sim::{CrashStyle, Fault, FaultKind, Prng};
use crate::fs::{FileSystem, OpenMode};

const FILE: &str = "/snapshot";

/// A keyspace under random requests.
struct Busy {
    keyspace: Keyspace,
    rng: Prng,
}

impl Busy {
    fn new(seed: u64) -> Busy {
        let keyspace = Machine::new(seed).open().unwrap();
        for id in 1..4 {
            keyspace.lease_grant(Some(LeaseId(id)), 1000 * id).wait().unwrap();
        }
        Busy { keyspace, rng: Prng::new(seed) }
    }

    /// One request, or something that moves data about.
    fn step(&mut self) {
        let (keyspace, rng) = (&self.keyspace, &mut self.rng);
        let name = format!("key {}", rng.below(30));
        match rng.below(40) {
            0 => drop(
                keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key("key 1")), prev_kv: false }).wait(),
            ),
            1..8 => drop(keyspace.delete_range(delete(&name)).wait().unwrap()),
            8 => keyspace.flush().unwrap(),
            9 => drop(keyspace.defragment()),
            10 => drop(keyspace.lease_grant(Some(LeaseId(rng.below(9) as i64 + 1)), 500).wait()),
            11 => drop(keyspace.lease_revoke(LeaseId(rng.below(9) as i64 + 1)).wait()),
            _ => {
                let value = vec![b'v'; [0, 7, 64, 65, 900][rng.below(5) as usize]];
                let lease = LeaseId(rng.below(9) as i64 + 1);
                let lease = if rng.below(4) == 0 { PutLease::Attach(lease) } else { PutLease::Detach };
                drop(keyspace.put(Put { lease, ..put(&name, value) }).wait());
            }
        }
    }

    fn steps(&mut self, count: u64) {
        (0..count).for_each(|_| self.step());
    }

    /// Compacts to somewhere up to `upto`, `most` revisions further at most, and now and then waits until it is done.
    fn compact(&mut self, upto: Revision, most: u64) {
        let compacted = self.keyspace.status().compacted.0.max(1);
        let compactable = (upto.0 - compacted).max(0) as u64;
        let target = compacted + self.rng.below(compactable.min(most) + 1) as i64;
        if self.keyspace.compact(target).wait().is_ok() && self.rng.below(2) == 0 {
            self.keyspace.maintenance().wait_swept(Revision(target)).unwrap();
        }
    }
}

/// All that a reader can learn of a keyspace.
#[derive(Debug, PartialEq)]
struct Picture {
    /// From the compacted revision on.
    states: Vec<(i64, Vec<KeyValue>)>,
    history: Vec<Arc<Change>>,
    leases: Vec<(LeaseId, i64, i64, Vec<Bytes>)>,
}

fn picture(keyspace: &Keyspace) -> Picture {
    let Status { revision, compacted, .. } = keyspace.status();
    let states = (compacted.0.max(1)..=revision.0).map(|at| (at, all_at(keyspace, at).unwrap())).collect();
    let mut ids = keyspace.leases();
    ids.sort_unstable();
    let lease = |id: LeaseId| {
        let LeaseTimeToLive { ttl, granted_ttl, keys, .. } = keyspace.lease_time_to_live(id, true).unwrap().unwrap();
        (id, granted_ttl, ttl, keys)
    };
    Picture { states, history: history(keyspace, compacted.0.max(1) + 1), leases: ids.into_iter().map(lease).collect() }
}

fn all_at(keyspace: &Keyspace, revision: i64) -> Result<Vec<KeyValue>, Error> {
    let at = if revision == 0 { At::Latest } else { At::Revision(revision) };
    keyspace.range(&RangeRequest { at, ..RangeRequest::new(KeyRange::all()) }).map(|reply| reply.kvs)
}

impl Picture {
    /// The same without what lies below the compacted revision.
    fn compacted_at(mut self, compacted: Revision) -> Picture {
        self.states.retain(|(at, _)| *at >= compacted.0);
        self.history.retain(|change| change.at.main > compacted);
        self
    }
}

/// The chunks of a snapshot, `meanwhile` being called between them.
pub(super) fn chunks(mut stream: SnapshotStream, mut meanwhile: impl FnMut()) -> Result<Vec<Bytes>, Error> {
    let mut chunks = Vec::new();
    let mut remaining = stream.remaining_bytes();
    while let Some(chunk) = stream.next_piece()? {
        assert_eq!(stream.remaining_bytes(), remaining.saturating_sub(chunk.len() as u64));
        chunks.push(chunk);
        remaining = stream.remaining_bytes();
        meanwhile();
    }
    assert_eq!(remaining, 0);
    Ok(chunks)
}

fn whole(keyspace: &Keyspace) -> Vec<u8> {
    chunks(keyspace.snapshot().in_steps_of(4000), || ()).unwrap().concat()
}

/// The file, alone on a machine.
pub(super) fn machine_with(bytes: &[u8], seed: u64) -> Machine {
    let machine = Machine::new(seed);
    let file = machine.disk.open(Path::new(FILE), OpenMode::CreateNew).unwrap();
    file.write_at(0, bytes).unwrap();
    file.sync().unwrap();
    machine.disk.sync_dir(Path::new("/")).unwrap();
    machine
}

fn opened(machine: &Machine) -> Result<SnapshotFile, Error> {
    SnapshotFile::open(&machine.disk, Path::new(FILE), false)
}

fn restored(machine: &Machine, bump: i64) -> Result<Keyspace, Error> {
    opened(machine)?.restore(&dir(), bump, &small(), &machine.environment())?;
    machine.open()
}

#[test]
fn a_bump_hides_every_revision_from_before_and_keeps_what_keys_say() {
    let bump = 1_000_000_000;
    let mut busy = Busy::new(7);
    busy.steps(200);
    let revision = busy.keyspace.revision();
    let now = all_at(&busy.keyspace, 0).unwrap();
    let machine = machine_with(&whole(&busy.keyspace), 8);
    let keyspace = restored(&machine, bump).unwrap();
    let raised = Revision(revision.0 + bump);
    let status = keyspace.status();
    assert_eq!((status.revision, status.compacted), (raised, raised));
    assert_eq!(all_at(&keyspace, 0).unwrap(), now);
    assert_eq!(all_at(&keyspace, raised.0).unwrap(), now);
    for asked in [1, revision.0, revision.0 + 1, raised.0 - 1] {
        assert_eq!(all_at(&keyspace, asked), Err(Error::Compacted { asked, compacted: raised.0 }));
        let stream = keyspace.server().watch_stream();
        stream.create(WatchSpec { start: StartAt::Revision(asked), ..WatchSpec::new(KeyRange::all()) });
        let mut refused = false;
        while !refused {
            for message in stream.recv().unwrap() {
                assert!(!matches!(message, WatchMessage::Events { .. }));
                refused |= matches!(message, WatchMessage::Compacted { compacted: lowest, .. } if lowest == raised);
            }
        }
    }
    // Who read a key before the loss may still compare with what he read.
    let last = now.last().unwrap();
    let name = String::from_utf8(last.key.to_vec()).unwrap();
    let compare = Compare {
        range: KeyRange::single(key(&name)),
        target: CompareTarget::Mod(last.mod_revision),
        result: CompareResult::Equal,
    };
    let txn = Txn { compares: vec![compare], success: vec![Op::Put(put(&name, "swapped"))], failure: vec![] };
    let reply = keyspace.txn(txn).wait().unwrap();
    assert!(reply.succeeded);
    assert_eq!(reply.revision, raised.next());
    let swapped = get(&keyspace, &name).unwrap();
    assert_eq!((swapped.create_revision, swapped.version), (last.create_revision, last.version + 1));
    keyspace.maintenance().wait_swept(raised).unwrap();
    keyspace.verify().unwrap();
    for wrong in [-1, i64::MAX] {
        let refused = opened(&machine).unwrap().restore(Path::new("/other"), wrong, &small(), &machine.environment());
        assert!(matches!(refused, Err(Error::Corrupt { .. })), "{refused:?}");
    }
}

#[test]
fn no_shorter_file_and_no_altered_byte_passes_for_a_snapshot() {
    let mut busy = Busy::new(3);
    busy.steps(200);
    let bytes = whole(&busy.keyspace);
    assert_eq!(bytes.len() % 512, 32);
    let mut rng = Prng::new(4);
    let small_ones = [0, 1, 11, 12, 27, 28, bytes.len() - 1, bytes.len() - 31, bytes.len() - 32, bytes.len() - 33];
    let cuts: Vec<usize> = (0..150).map(|_| rng.below(bytes.len() as u64) as usize).chain(small_ones).collect();
    for cut in cuts {
        let machine = machine_with(&bytes[..cut], 1);
        assert!(matches!(opened(&machine), Err(Error::Corrupt { .. })), "{cut} of {} bytes", bytes.len());
        assert!(machine.disk.metadata(&dir()).unwrap().is_none());
    }
    for _ in 0..300 {
        let (at, flip) = (rng.below(bytes.len() as u64) as usize, 1 << rng.below(8));
        let mut altered = bytes.clone();
        altered[at] ^= flip;
        let machine = machine_with(&altered, 1);
        assert!(matches!(opened(&machine), Err(Error::Corrupt { .. })), "byte {at}");
        // Without the hash, damage may pass, but causes no panic.
        drop(SnapshotFile::open(&machine.disk, Path::new(FILE), true));
    }
    let longer = [bytes.clone(), vec![0]].concat();
    assert!(matches!(opened(&machine_with(&longer, 1)), Err(Error::Corrupt { .. })));
    // A file that changes after it was checked.
    let machine = machine_with(&bytes, 1);
    let file = opened(&machine).unwrap();
    let in_a_value = bytes.windows(7).position(|window| window == b"vvvvvvv").unwrap() + 3;
    machine.disk.damage(FILE, in_a_value as u64, b"w").unwrap();
    let refused = file.restore(&dir(), 0, &small(), &machine.environment());
    assert!(matches!(refused, Err(Error::Corrupt { .. })), "{refused:?}");
    assert!(machine.open().unwrap_err().to_string().contains("did not end"));
}

#[test]
fn the_bytes_of_an_empty_snapshot_are_fixed() {
    let bytes = whole(&Machine::new(1).open().unwrap());
    let again = whole(&Machine::new(1).open().unwrap());
    assert_eq!(bytes, again);
    // Two meta pages, eleven buckets, the root.
    assert_eq!((bytes.len(), crc32fast::hash(&bytes)), (14 * 4096 + 32, 2_426_003_593));
    assert_eq!(restored(&machine_with(&bytes, 2), 0).unwrap().revision(), Revision::FIRST);
}

#[test]
fn a_snapshot_without_its_hash_lacks_nothing_else() {
    let mut busy = Busy::new(4);
    busy.steps(200);
    let (hashed, bare) = (busy.keyspace.snapshot(), busy.keyspace.snapshot().without_hash());
    let [hashed, bare] = [hashed, bare].map(|stream| chunks(stream, || ()).unwrap().concat());
    assert_eq!(hashed, [&bare[..], &Sha256::digest(&bare)].concat());
}

#[test]
fn a_revision_with_more_versions_than_a_pass_can_keep_comes_back() {
    let keyspace = Machine::new(1).open().unwrap();
    (0..300).for_each(|n| drop(keyspace.put(put(&format!("key {n}"), n.to_string())).wait().unwrap()));
    keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key("key")), prev_kv: false }).wait().unwrap();
    keyspace.put(put("key 7", "again")).wait().unwrap();
    keyspace.flush().unwrap();
    assert_eq!(picture(&restored(&machine_with(&whole(&keyspace), 2), 0).unwrap()), picture(&keyspace));
}

#[test]
fn compaction_ends_a_stalled_snapshot_and_waits_for_one_that_moves() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    let overwrite = || (0..20).for_each(|n| drop(keyspace.put(put(&n.to_string(), vec![1; 3000])).wait().unwrap()));
    overwrite();
    let stalled = keyspace.snapshot();
    overwrite();
    let (mut moving, expected) = (keyspace.snapshot().in_steps_of(1), all_at(&keyspace, 0).unwrap());
    overwrite();
    // The clock stands still from the compaction on: the sweep rests as long as its step seemed to take.
    machine.clock.advance(31_000);
    let mut taken: Vec<Bytes> = (0..3).map(|_| moving.next_piece().unwrap().unwrap()).collect();
    keyspace.compact(61).wait().unwrap();
    keyspace.maintenance().wait_swept(Revision(41)).unwrap();
    taken.extend(chunks(moving, || ()).unwrap());
    let copy = restored(&machine_with(&taken.concat(), 2), 0).unwrap();
    assert_eq!(all_at(&copy, 41).unwrap(), expected);
    keyspace.maintenance().wait_swept(Revision(61)).unwrap();
    assert_eq!(chunks(stalled, || ()), Err(Error::Compacted { asked: 21, compacted: 61 }));
}

#[test]
fn a_raised_revision_survives_the_next_snapshot() {
    let mut busy = Busy::new(2);
    busy.steps(100);
    let raised = restored(&machine_with(&whole(&busy.keyspace), 3), 1000).unwrap();
    assert_eq!(picture(&restored(&machine_with(&whole(&raised), 4), 0).unwrap()), picture(&raised));
}

#[test]
fn a_closed_directory_gives_the_snapshot_of_its_last_moment() {
    for seed in 0..10 {
        let machine = Machine::new(seed);
        let mut busy = Busy { keyspace: machine.open().unwrap(), rng: Prng::new(seed) };
        busy.keyspace.lease_grant(Some(LeaseId(-5)), 70).wait().unwrap();
        busy.steps(150);
        busy.compact(busy.keyspace.revision(), 100);
        busy.steps(20);
        assert!(SnapshotStream::of_directory(&dir(), &machine.environment()).is_err(), "it is open");
        let after = machine.after_power_cut(CrashStyle::KeepNone);
        let stream = SnapshotStream::of_directory(&dir(), &after.environment()).unwrap();
        let copy = machine_with(&chunks(stream, || ()).unwrap().concat(), 99);
        assert_eq!(picture(&restored(&copy, 0).unwrap()), picture(&busy.keyspace));
        // The file has no version that the sweep would drop.
        busy.keyspace.maintenance().wait_swept(busy.keyspace.revision()).unwrap();
        let stored = busy.keyspace.server().stored_changes(Revision(0), busy.keyspace.revision(), usize::MAX).unwrap();
        assert_eq!(opened(&copy).unwrap().info().versions, stored.len() as u64);
    }
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn the_largest_value_comes_back() {
        let largest = LARGE_COMMAND_BYTES_MAX - 100;
        let value = Bytes::from(vec![7; size(17 << 20, largest, largest)]);
        let keyspace = Machine::new(1).open().unwrap();
        keyspace.server().allow_commands_up_to(LARGE_COMMAND_BYTES_MAX);
        keyspace.put(put("large", value.clone())).wait().unwrap();
        let copy = restored(&machine_with(&whole(&keyspace), 2), 0).unwrap();
        assert!(get(&copy, "large").unwrap().value == value);
    }

    #[test]
    fn a_crash_at_any_operation_of_a_restore_leaves_nothing_or_a_directory_that_is_refused_until_it_is_done() {
        let mut busy = Busy::new(5);
        busy.steps(150);
        let (bytes, revision) = (whole(&busy.keyspace), busy.keyspace.revision());
        let expected = picture(&busy.keyspace);
        let (mut refused, mut absent, mut complete) = (0, 0, 0);
        for nth in 1.. {
            let machine = machine_with(&bytes, nth);
            let file = opened(&machine).unwrap();
            machine.disk.inject(Fault::new(FaultKind::Freeze, nth));
            let done = file.restore(&dir(), 0, &small(), &machine.environment()).is_ok();
            for style in [CrashStyle::KeepNone, CrashStyle::Sectors, CrashStyle::KeepAll] {
                let after = machine.after_power_cut(style);
                let context = format!("operation {nth}, {style:?}");
                match after.open() {
                    Ok(keyspace) if keyspace.revision() == revision => {
                        assert_eq!(picture(&keyspace), expected, "{context}");
                        complete += 1;
                    }
                    Ok(keyspace) => {
                        assert!(keyspace.status().opened.created && !done, "{context}: neither restored nor new");
                        absent += 1;
                    }
                    Err(error) => {
                        assert!(error.to_string().contains("did not end") && !done, "{context}: {error}");
                        refused += 1;
                        assert_eq!(picture(&restored(&after, 0).unwrap()), expected, "{context}, again");
                    }
                }
            }
            if done {
                break;
            }
        }
        println!("{refused} images refused, {absent} without anything, {complete} complete");
        assert!(refused >= 60 && absent >= 3 && complete >= 3);
    }

    #[test]
    fn what_is_taken_while_everything_goes_on_comes_back_as_it_was() {
        let (mut blocks, mut moved, mut passed, mut revisions) = (0, 0, 0, 0);
        for seed in 0..60 {
            let mut busy = Busy::new(seed);
            let steps = 50 + busy.rng.below(300);
            busy.steps(steps);
            let upto = busy.keyspace.revision();
            if seed % 3 != 0 {
                busy.compact(upto, 100);
            }
            let before = busy.keyspace.status();
            let expected = picture(&busy.keyspace);
            let stream = busy.keyspace.snapshot().in_steps_of(3000);
            assert_eq!(stream.revision(), before.revision);
            let taken = chunks(stream, || {
                busy.steps(10);
                if seed % 10 == 9 {
                    drop(busy.keyspace.compact(busy.keyspace.revision().0).wait());
                    busy.keyspace.maintenance().wait_swept(before.revision).unwrap();
                } else {
                    busy.compact(before.revision, 6);
                }
            });
            let compacted = busy.keyspace.status().compacted;
            let taken = taken.unwrap();
            passed += usize::from(compacted > before.revision);
            blocks += taken.len();
            let machine = machine_with(&taken.concat(), seed + 1000);
            let info = *opened(&machine).unwrap().info();
            assert_eq!((info.cluster, info.revision), (before.cluster, before.revision));
            assert!(info.compacted >= before.compacted && info.compacted <= compacted);
            moved += usize::from(info.compacted > before.compacted);
            let keyspace = restored(&machine, 0).unwrap();
            keyspace.verify().unwrap();
            let status = keyspace.status();
            assert_eq!((status.revision, status.compacted), (before.revision, info.compacted));
            assert!(status.cluster != before.cluster && status.member != before.member);
            let expected = expected.compacted_at(info.compacted);
            assert_eq!(info.keys as usize, expected.states.last().unwrap().1.len());
            assert_eq!(picture(&keyspace), expected, "seed {seed}");
            revisions += expected.states.len();
            // It goes on as the original would have.
            assert_eq!(keyspace.put(put("new", "x")).wait().unwrap().revision, before.revision.next());
        }
        println!(
            "{blocks} blocks, {moved} of 60 compacted meanwhile, {passed} beyond their revision, {revisions} revisions compared"
        );
        assert!(blocks >= 500 && moved >= 25 && passed >= 3 && revisions >= 2000);
    }
}

#[test]
fn a_restore_beside_the_hash_gives_the_same_data_or_leaves_nothing() {
    let original = Machine::new(1).open().unwrap();
    for nth in 0..40 {
        original.put(put(&format!("key {nth}"), format!("value {nth};").repeat(200))).wait().unwrap();
    }
    let mut bytes = whole(&original);
    let restore = |machine: &Machine| {
        let file = SnapshotFile::open_for_restore(&machine.disk, Path::new(FILE), false).unwrap();
        file.restore(&dir(), 0, &small(), &machine.environment())
    };
    let machine = machine_with(&bytes, 2);
    restore(&machine).unwrap();
    assert_eq!(picture(&machine.open().unwrap()), picture(&original));

    // Only the hash covers the bytes of a value.
    let within_value = bytes.windows(9).position(|bytes| bytes == b"value 17;").unwrap();
    bytes[within_value] ^= 1;
    for exists in [false, true] {
        let machine = machine_with(&bytes, 3);
        if exists {
            machine.disk.create_dir(&dir()).unwrap();
        }
        machine.disk.record();
        let refused = restore(&machine).unwrap_err().to_string();
        assert!(refused.contains(FILE) && refused.contains("does not match the SHA-256"), "{refused}");
        assert_eq!(machine.disk.files(), [PathBuf::from(FILE)]);
        assert_eq!(machine.disk.metadata(&dir()).unwrap().is_some(), exists);

        let tape = machine.disk.take_tape().unwrap();
        let mut player = tape.play();
        for step in 1..=tape.steps().len() {
            player.advance_to(step);
            let cut = Machine { disk: player.crash(CrashStyle::Sectors, step as u64), ..machine.clone() };
            assert!(cut.open().ok().is_none_or(|keyspace| keyspace.revision() == Revision::FIRST), "step {step}");
        }
    }
}
