//! A full disk is survived: the commands that free space always find enough, the alarm goes by itself, and what an
//! operator said stays.

use std::path::Path;
use std::time::Instant;

use super::*;
use crate::engine::space::DiskCondition;
use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode};

const MIB: u64 = 1 << 20;
/// A small volume, of which data may take a third.
const VOLUME: u64 = 24 * MIB;

pub(super) fn volume(seed: u64) -> (Machine, Options) {
    let machine = Machine::new(seed);
    machine.disk.set_capacity(VOLUME);
    (machine, Options { quota_bytes: None, ..Options::for_volume(VOLUME) })
}

pub(super) fn open(machine: &Machine, options: &Options) -> Keyspace {
    Keyspace::open(&dir(), options.clone(), machine.environment()).unwrap()
}

/// Somebody else fills the volume. The keyspace allocates its ballast after the start, so this waits for that first.
pub(super) fn fill_the_rest(machine: &Machine, keyspace: &Keyspace) -> u64 {
    await_review(keyspace);
    take_all_free_space(machine)
}

/// Somebody else takes all that is free, also what the keyspace gives back meanwhile.
pub(super) fn take_all_free_space(machine: &Machine) -> u64 {
    let others = machine.disk.open(Path::new("/others"), OpenMode::CreateNew).unwrap();
    let mut taken = 0;
    loop {
        let free = machine.disk.volume(&dir()).unwrap().free / 4096 * 4096;
        if free == 0 {
            return taken;
        }
        // The keyspace may have been faster.
        taken += others.allocate(taken, free).map_or(0, |()| free);
    }
}

/// Waits for what the keyspace does by itself.
pub(crate) fn await_that(what: &str, keyspace: &Keyspace, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < Duration::from_secs(30), "{what}: {:?}", keyspace.status());
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Waits until the keyspace has refilled its ballast and reviewed its alarm, and has applied what it decided.
fn await_review(keyspace: &Keyspace) {
    let shared = &keyspace.inner.shared;
    // A review follows each measurement, so the first review is over when the second measurement is.
    for _ in 0..2 {
        let asked = shared.published().disk.request_measurement();
        shared.wake_maintenance();
        await_that("the volume is measured", keyspace, || shared.published().disk.waits().measurements_done >= asked);
    }

    // Commands are applied in order.
    keyspace.delete_range(delete("no such key")).wait().unwrap();
}

fn alarms(keyspace: &Keyspace) -> Vec<AlarmKind> {
    keyspace.status().alarms.iter().map(|alarm| alarm.kind).collect()
}

pub(crate) fn everything() -> DeleteRange {
    DeleteRange { range: KeyRange::all(), prev_kv: false }
}

/// Puts values of this size until they are refused; answers how many were taken.
pub(crate) fn fill(keyspace: &Keyspace, value_bytes: usize) -> u64 {
    let mut puts = 0;
    loop {
        match keyspace.put(put(&format!("key {puts:08}"), vec![7; value_bytes])).wait() {
            Ok(_) => puts += 1,
            Err(error) => {
                assert_eq!(error, Error::NoSpace);
                return puts;
            }
        }
    }
}

pub(crate) fn compact_to_the_end(keyspace: &Keyspace) {
    keyspace.compact(keyspace.revision().0).wait().unwrap();
}

pub(crate) fn await_no_alarm(keyspace: &Keyspace) {
    await_that("the alarm goes", keyspace, || alarms(keyspace).is_empty());
}

/// Fills, deletes, compacts, again and again. Answers the least that a cycle took.
fn cycles(keyspace: &Keyspace, cycles: usize) -> u64 {
    let mut taken = Vec::new();
    for _ in 0..cycles {
        taken.push(fill(keyspace, 1000));
        await_that("the alarm is raised", keyspace, || alarms(keyspace) == [AlarmKind::NoSpace]);
        keyspace.delete_range(everything()).wait().unwrap();
        compact_to_the_end(keyspace);
        await_no_alarm(keyspace);
    }
    keyspace.verify().unwrap();
    println!("{taken:?} puts");
    taken.into_iter().min().unwrap()
}

#[test]
fn the_same_if_somebody_else_fills_the_rest_of_the_volume() {
    let (machine, options) = volume(2);
    let keyspace = open(&machine, &options);
    assert!(fill_the_rest(&machine, &keyspace) > 4 * MIB);
    assert!(cycles(&keyspace, 8) >= 700);
    // Once that is gone there is more.
    machine.disk.remove(Path::new("/others")).unwrap();
    assert!(cycles(&keyspace, 2) >= 2500);
}

#[test]
fn a_start_on_a_full_volume_goes_on_where_the_last_process_ended() {
    let (mut machine, options) = volume(3);
    for round in 0..4 {
        let keyspace = open(&machine, &options);
        if round == 0 {
            fill(&keyspace, 1000);
            fill_the_rest(&machine, &keyspace);
        }
        keyspace.delete_range(everything()).wait().unwrap();
        compact_to_the_end(&keyspace);
        await_no_alarm(&keyspace);
        assert!(fill(&keyspace, 1000) >= 1000, "round {round}");
        await_that("the alarm is raised", &keyspace, || !alarms(&keyspace).is_empty());
        drop(keyspace);
        machine = machine.after_power_cut(CrashStyle::KeepAll);
        machine.disk.set_capacity(VOLUME);
        assert_eq!(alarms(&open(&machine, &options)), [AlarmKind::NoSpace], "round {round}");
    }
}

#[test]
fn leases_that_come_and_go_never_fill_the_volume() {
    let (machine, options) = volume(6);
    let keyspace = open(&machine, &options);
    fill_the_rest(&machine, &keyspace);
    for n in 0..20_000 {
        let lease = keyspace.lease_grant(None, 30).wait().unwrap_or_else(|error| panic!("grant {n}: {error}")).id;
        let attached = Put { lease: PutLease::Attach(lease), ..put(&format!("holder {n}"), vec![1; 200]) };
        keyspace.put(attached).wait().unwrap_or_else(|error| panic!("put {n}: {error}"));
        if n % 2 == 0 {
            keyspace.lease_revoke(lease).wait().unwrap();
        }
        machine.clock.advance(100);
        if n % 1000 == 999 {
            compact_to_the_end(&keyspace);
            // As above.
            keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
        }
    }
    assert_eq!(alarms(&keyspace), []);
    machine.clock.advance(31_000);
    keyspace.hooks().poke();
    await_that("all leases run out", &keyspace, || keyspace.leases().is_empty());
}

#[test]
fn above_the_quota_puts_are_refused_until_a_useful_amount_fits() {
    let (machine, options) = (Machine::new(7), Options { quota_bytes: Some(8 * MIB), ..Options::for_volume(1 << 40) });
    let keyspace = open(&machine, &Options { ballast_bytes: 0, ..options });
    let puts = fill(&keyspace, 1000);
    assert!((7000..7500).contains(&puts), "{puts} puts of 1,000 bytes");
    await_that("the alarm is raised", &keyspace, || alarms(&keyspace) == [AlarmKind::NoSpace]);
    assert_eq!(keyspace.lease_grant(None, 10).wait(), Err(Error::NoSpace));
    let txn = Txn { success: vec![Op::Put(put("x", "y"))], ..Txn::default() };
    assert_eq!(keyspace.txn(txn).wait(), Err(Error::NoSpace));
    let used = keyspace.status().used_bytes;
    assert!((7 * MIB..9 * MIB).contains(&used), "{used} bytes in use");
    // A few keys are not enough: the alarm would be back at once.
    for n in 0..50 {
        keyspace.delete_range(delete(&format!("key {n:08}"))).wait().unwrap();
    }
    compact_to_the_end(&keyspace);
    keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
    keyspace.flush().unwrap();
    await_review(&keyspace);
    assert_eq!(alarms(&keyspace), [AlarmKind::NoSpace]);
    for n in 50..1500 {
        keyspace.delete_range(delete(&format!("key {n:08}"))).wait().unwrap();
    }
    compact_to_the_end(&keyspace);
    await_no_alarm(&keyspace);
    assert!(keyspace.status().used_bytes < used - MIB / 2);
    // As much as was said to be useful fits: a sixteenth of the quota.
    for n in 0..250 {
        keyspace.put(put(&format!("new {n}"), vec![1; 1000])).wait().unwrap();
    }
}

#[test]
fn one_command_that_is_too_large_for_what_is_left_is_refused_alone() {
    let machine = Machine::new(8);
    let options = Options { quota_bytes: Some(8 * MIB), ballast_bytes: 0, ..Options::for_volume(1 << 40) };
    let keyspace = open(&machine, &options);
    for n in 0..5 {
        keyspace.put(put(&format!("large {n}"), vec![1; 1_000_000])).wait().unwrap();
    }
    assert_eq!(keyspace.put(put("larger", vec![1; 3_500_000])).wait(), Err(Error::NoSpace));
    keyspace.put(put("small", "1")).wait().unwrap();
    assert_eq!(alarms(&keyspace), []);
}

#[test]
fn an_alarm_that_an_operator_raised_stays_and_one_who_clears_it_clears_both() {
    let (machine, options) = volume(9);
    let keyspace = open(&machine, &options);
    let alarm = Alarm { member: keyspace.status().member, kind: AlarmKind::NoSpace };
    let puts = fill(&keyspace, 20_000);
    assert!((330..400).contains(&puts), "{puts} puts of 20,000 bytes");
    await_that("the alarm is raised", &keyspace, || !alarms(&keyspace).is_empty());
    keyspace.server().set_alarm(alarm, true).wait().unwrap();
    keyspace.delete_range(everything()).wait().unwrap();
    compact_to_the_end(&keyspace);
    let shared = &keyspace.inner.shared;
    await_that("the store's own goes", &keyspace, || !shared.published().disk.has(DiskCondition::Alarm));
    assert_eq!(keyspace.status().alarms, [alarm]);
    assert_eq!(keyspace.put(put("a", "1")).wait(), Err(Error::NoSpace));
    keyspace.flush().unwrap();
    drop(keyspace);
    let keyspace = open(&machine.after_power_cut(CrashStyle::KeepNone), &options);
    assert_eq!(keyspace.status().alarms, [alarm]);
    assert_eq!(keyspace.server().set_alarm(alarm, false).wait().map(|(_, was_raised)| was_raised), Ok(true));
    keyspace.put(put("a", "1")).wait().unwrap();
    // And where the store raised it as well, an operator's word is enough for both.
    fill(&keyspace, 20_000);
    await_that("the alarm is raised", &keyspace, || !alarms(&keyspace).is_empty());
    keyspace.server().set_alarm(alarm, true).wait().unwrap();
    assert_eq!(keyspace.server().set_alarm(alarm, false).wait().map(|(_, was_raised)| was_raised), Ok(true));
    assert_eq!(alarms(&keyspace), []);
}

#[test]
fn a_sticky_alarm_is_raised_but_only_an_operator_clears_it() {
    let (machine, options) = volume(10);
    let options = Options { sticky_no_space: true, ..options };
    let keyspace = open(&machine, &options);
    fill(&keyspace, 20_000);
    await_that("the alarm is raised", &keyspace, || !alarms(&keyspace).is_empty());
    keyspace.delete_range(everything()).wait().unwrap();
    compact_to_the_end(&keyspace);
    keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
    keyspace.flush().unwrap();
    await_review(&keyspace);
    let alarm = Alarm { member: keyspace.status().member, kind: AlarmKind::NoSpace };
    assert_eq!(keyspace.status().alarms, [alarm]);
    keyspace.server().set_alarm(alarm, false).wait().unwrap();
    keyspace.put(put("a", "1")).wait().unwrap();
}

#[test]
fn the_same_log_gives_the_same_alarms_whenever_parts_are_flushed() {
    let mut seen = Vec::new();
    for flushes in [false, true] {
        let (machine, options) = volume(11);
        let keyspace = open(&machine, &options);
        let mut states = Vec::new();
        let mut machine = machine;
        let mut keyspace = keyspace;
        for round in 0..3 {
            fill(&keyspace, 20_000);
            await_that("the alarm is raised", &keyspace, || !alarms(&keyspace).is_empty());
            if flushes {
                keyspace.flush().unwrap();
            }
            drop(keyspace);
            machine = machine.after_power_cut(CrashStyle::KeepNone);
            keyspace = open(&machine, &options);
            states.push((round, alarms(&keyspace)));
            keyspace.delete_range(everything()).wait().unwrap();
            compact_to_the_end(&keyspace);
            await_no_alarm(&keyspace);
            if flushes {
                keyspace.flush().unwrap();
            }
            drop(keyspace);
            machine = machine.after_power_cut(CrashStyle::KeepNone);
            keyspace = open(&machine, &options);
            states.push((round, alarms(&keyspace)));
        }
        seen.push(states);
    }
    assert_eq!(seen[0], seen[1]);
    assert_eq!(seen[0][..2], [(0, vec![AlarmKind::NoSpace]), (0, vec![])]);
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn deletions_one_by_one_expiries_and_compaction_find_space_while_nothing_may_be_put() {
        for value_bytes in [1, 100, 3000, 20_000] {
            let (machine, options) = volume(4);
            let keyspace = open(&machine, &options);
            let lease = keyspace.lease_grant(None, 10).wait().unwrap().id;
            let other = keyspace.lease_grant(None, 1000).wait().unwrap().id;
            for n in 0..50 {
                let lease = PutLease::Attach(if n % 2 == 0 { lease } else { other });
                keyspace.put(Put { lease, ..put(&format!("leased {n}"), "value") }).wait().unwrap();
            }
            let puts = fill(&keyspace, value_bytes);
            await_that("the alarm is raised", &keyspace, || !alarms(&keyspace).is_empty());
            assert_eq!(keyspace.lease_grant(None, 10).wait(), Err(Error::NoSpace));
            fill_the_rest(&machine, &keyspace);
            machine.clock.advance(11_000);
            keyspace.hooks().poke();
            keyspace.lease_revoke(other).wait().unwrap();
            await_that("the lease runs out", &keyspace, || keyspace.leases().is_empty());
            for n in 0..puts {
                let deleted = keyspace.delete_range(delete(&format!("key {n:08}"))).wait();
                assert_eq!(deleted.map(|reply| reply.deleted), Ok(1), "{value_bytes} bytes, key {n} of {puts}");
            }
            compact_to_the_end(&keyspace);
            await_no_alarm(&keyspace);
            assert_eq!(keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().count, 0);
            assert!(fill(&keyspace, value_bytes) >= puts / 3, "{value_bytes} bytes: {puts} puts before");
        }
    }

    #[test]
    fn a_volume_that_fills_up_takes_as_much_again_once_that_is_deleted_and_compacted() {
        let (machine, options) = volume(1);
        let keyspace = open(&machine, &options);
        assert!(cycles(&keyspace, 8) >= 2500);
    }

    #[test]
    fn what_is_overwritten_and_compacted_never_fills_the_volume() {
        let (machine, options) = volume(5);
        let keyspace = open(&machine, &options);
        let mut random = fs::sim::Prng::new(5);
        // Ten times what the volume takes.
        for n in 0..60_000 {
            let name = format!("key {:04}", random.below(400));
            keyspace.put(put(&name, vec![1; 1000])).wait().unwrap_or_else(|error| panic!("put {n}: {error}"));
            if n % 200 == 0 {
                compact_to_the_end(&keyspace);
            }
            if n % 2000 == 0 {
                // A machine with much to do may leave the other thread without a turn for as long as it takes to fill the volume.
                keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
            }
            if n == 20_000 {
                fill_the_rest(&machine, &keyspace);
            }
        }
        assert_eq!(alarms(&keyspace), []);
        keyspace.verify().unwrap();
    }
}

#[test]
fn the_limit_that_holds_is_named() {
    let (machine, options) = volume(7);
    let keyspace = open(&machine, &options);
    let of_volume = keyspace.maintenance().data_limit();
    assert!(of_volume.by_volume && (VOLUME / 5..VOLUME / 2).contains(&of_volume.bytes), "{of_volume:?}");
    let written = fill(&keyspace, 1000);
    assert!(written > 0);
    let status = keyspace.status();
    assert!(
        status.used_bytes <= keyspace.maintenance().data_limit().bytes + MIB,
        "{status:?}, {:?}",
        keyspace.maintenance().data_limit()
    );
    let quota = Options { quota_bytes: Some(MIB), ..options };
    let limit = open(&Machine::new(8), &quota).maintenance().data_limit();
    assert_eq!(limit, DataLimit { bytes: MIB, by_volume: false });
}

#[test]
fn a_put_waits_for_offered_space_and_is_refused_only_after_the_withdrawal() {
    for frees_space in [true, false] {
        let (machine, options) = volume(40);
        let old_files = Path::new("/old");
        machine.disk.open(old_files, OpenMode::CreateNew).unwrap().allocate(0, VOLUME / 2).unwrap();
        let keyspace = open(&machine, &options);
        assert!(!keyspace.server().offer_space(true), "nothing needs the space yet");

        let write = |number: u32| keyspace.put(put(&number.to_string(), vec![1; 100_000])).wait().map(drop);
        let outcome = std::thread::scope(|scope| {
            let writer = scope.spawn(|| (0..50).try_for_each(write));
            await_that("a put needs the space", &keyspace, || keyspace.server().offer_space(true));
            if frees_space {
                machine.disk.remove(old_files).unwrap();
            }
            keyspace.server().offer_space(false);
            writer.join().unwrap()
        });
        assert_eq!(outcome, if frees_space { Ok(()) } else { Err(Error::NoSpace) });
    }
}
