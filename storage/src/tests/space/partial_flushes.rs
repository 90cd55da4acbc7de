//! A volume that others fill while many changes are in memory takes them in several flushes.

use super::full_disk::{await_no_alarm, await_that, compact_to_the_end, take_all_free_space};
use super::*;
use crate::fs::sim::{CrashStyle, Prng};

const MIB: u64 = 1 << 20;
/// The stored keys take 5 MiB, so a flush may overwrite more than the ballast.
const STORED_KEYS: usize = 2000;

fn options(by_turns: bool) -> Options {
    let tuning = Tuning { by_turns, ..Tuning::STANDARD };
    Options { ballast_bytes: 3 * MIB, segment_bytes: 64 << 10, tuning, ..Options::standard() }
}

fn long_name(number: usize) -> String {
    format!("stored/{number:05}/{}", "x".repeat(1000))
}

fn put_all(keyspace: &Keyspace, puts: impl Iterator<Item = Put>) {
    keyspace.txn(Txn { success: puts.map(Op::Put).collect(), ..Txn::default() }).wait().unwrap();
}

fn with_stored_keys(by_turns: bool) -> (Machine, Keyspace) {
    let machine = Machine::new(1);
    machine.disk.set_capacity(4096 * MIB);
    let keyspace = Keyspace::open(&dir(), options(false), machine.environment()).unwrap();
    put_all(&keyspace, (0..STORED_KEYS).map(|number| put(&long_name(number), "")));
    keyspace.close().unwrap();

    let keyspace = Keyspace::open(&dir(), options(by_turns), machine.environment()).unwrap();
    await_that("the ballast is there", &keyspace, || keyspace.inner.shared.volume.ballast.bytes() == 3 * MIB);
    (machine, keyspace)
}

/// Leaves only the ballast. The simulated disk would allocate a file of that size.
fn others_fill(machine: &Machine) {
    let volume = fs::FileSystem::volume(&machine.disk, &dir()).unwrap();
    machine.disk.set_capacity(volume.total - volume.free);
    take_all_free_space(machine);
}

/// Everything that a flush stores.
fn contents(keyspace: &Keyspace) -> impl PartialEq + std::fmt::Debug + use<> {
    let shared = &keyspace.inner.shared;
    let sources = shared.view().sources;
    let leases: Vec<_> = (1..=4).map(|id| sources.lease_keys(LeaseId(id)).unwrap()).collect();
    let mut ids = keyspace.leases();
    ids.sort_unstable();
    let changes =
        keyspace.server().stored_changes(Revision(3), keyspace.revision(), usize::MAX).unwrap().first().cloned();
    let keys = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().kvs;
    (
        keys,
        changes,
        ids,
        leases,
        sources.marks(None, 1000).unwrap(),
        keyspace.server().access(),
        keyspace.status().alarms,
    )
}

#[test]
fn a_power_cut_after_any_partial_flush_leaves_the_same_state() {
    for seed in seeds(size(1, 10, 100)) {
        let (machine, keyspace) = with_stored_keys(true);
        let mut random = Prng::new(seed);
        for round in 0..200 {
            let lease = LeaseId(1 + random.below(4) as i64);
            let name = long_name(random.below(STORED_KEYS as u64) as usize);
            // A refusal is an outcome like any other.
            match random.below(40) {
                0 => drop(keyspace.lease_revoke(lease).wait()),
                1..=5 => drop(keyspace.lease_grant(Some(lease), 1 << 20).wait()),
                6..=8 => drop(keyspace.delete_range(delete(&name)).wait()),
                9..=24 => drop(keyspace.put(put(&long_name(round % 7), "").with_lease(lease)).wait()),
                25 | 26 => {
                    let alarm = Alarm { member: MemberId(7), kind: AlarmKind::NoSpace };
                    keyspace.server().set_alarm(alarm, true).wait().unwrap();
                    keyspace.server().set_alarm(alarm, false).wait().unwrap();
                }
                _ => put_all(&keyspace, (0..12).map(|step| put(&long_name((round + 163 * step) % STORED_KEYS), "new"))),
            }
            machine.clock.advance(300);
        }
        let expected = contents(&keyspace);
        others_fill(&machine);
        keyspace.hooks().freeze();

        let mut flushes = 0;
        while keyspace.hooks().memtable_awaits_flush() {
            let before = keyspace.inner.shared.view().sources.db.applied().position;
            assert_eq!(keyspace.hooks().give_turn(), Some("flush"));
            assert!(keyspace.inner.shared.view().sources.db.applied().position > before);
            flushes += 1;

            assert!(contents(&keyspace) == expected, "flush {flushes}");
            let after = machine.after_power_cut(CrashStyle::KeepNone);
            after.disk.set_capacity(4096 * MIB);
            let again = Keyspace::open(&dir(), options(true), after.environment()).unwrap();
            assert!(contents(&again) == expected, "a start after flush {flushes}");
        }
        assert!(flushes >= 3, "{flushes} flushes");
        keyspace.verify().unwrap();
    }
}

#[test]
fn one_frame_with_more_keys_than_free_pages_is_flushed_if_they_share_their_pages() {
    let (machine, keyspace) = with_stored_keys(false);
    let lease = keyspace.lease_grant(None, 10).wait().unwrap().id;
    put_all(&keyspace, (0..2000).map(|number| put(&format!("job/{number:05}"), "").with_lease(lease)));

    others_fill(&machine);
    keyspace.flush().unwrap();
}

#[test]
fn the_ballast_grows_for_one_frame_of_scattered_keys_until_that_is_flushed() {
    let (machine, keyspace) = with_stored_keys(false);
    let ballast = &keyspace.inner.shared.volume.ballast;
    let scattered = || (0..STORED_KEYS).step_by(2).map(|number| put(&long_name(number), "new"));
    put_all(&keyspace, scattered());
    assert!(ballast.bytes() > 3 * MIB);
    keyspace.flush().unwrap();
    await_that("the ballast shrinks", &keyspace, || ballast.bytes() == 3 * MIB);

    put_all(&keyspace, scattered());
    others_fill(&machine);
    keyspace.flush().unwrap();
}

#[test]
fn flushes_beside_a_long_reader_leave_space_for_the_time_after_it() {
    let (machine, keyspace) = with_stored_keys(false);
    let reader = keyspace.inner.shared.view();
    for first in 0..100 {
        put_all(&keyspace, (first..STORED_KEYS).step_by(100).map(|number| put(&long_name(number), "new")));
    }
    others_fill(&machine);
    assert_eq!(keyspace.flush(), Err(Error::NoSpace));

    drop(reader);
    await_that("the rest is flushed", &keyspace, || keyspace.flush().is_ok());
    keyspace.verify().unwrap();
}

#[test]
fn deleting_gets_a_volume_out_that_others_fill_before_a_flush_and_leases_expire_meanwhile() {
    let (machine, keyspace) = with_stored_keys(false);
    let lease = keyspace.lease_grant(None, 10).wait().unwrap().id;
    keyspace.put(put("lock", "").with_lease(lease)).wait().unwrap();
    for first in 0..50 {
        put_all(&keyspace, (first..STORED_KEYS).step_by(100).map(|number| put(&long_name(number), "new")));
    }
    others_fill(&machine);
    await_that("puts are refused", &keyspace, || keyspace.put(put("more", "")).wait() == Err(Error::NoSpace));

    machine.clock.advance(11_000);
    keyspace.hooks().poke();
    await_that("the lease expires", &keyspace, || get(&keyspace, "lock").is_none());
    for batch in 0..STORED_KEYS / 100 {
        let deleted = keyspace.delete_range(DeleteRange::prefix(format!("stored/{batch:03}")).unwrap()).wait();
        assert_eq!(deleted.map(|reply| reply.deleted), Ok(100), "batch {batch}");
        compact_to_the_end(&keyspace);
    }

    await_no_alarm(&keyspace);
    await_that("puts are taken", &keyspace, || keyspace.put(put("more", "")).wait().is_ok());
    keyspace.verify().unwrap();
}

/// Without the ballast there is no space for a flush or a new segment of the WAL. etcd, which has none, stops there.
#[test]
fn a_filled_volume_without_its_ballast_refuses_deletions_until_it_has_space_and_loses_nothing() {
    let (machine, keyspace) = with_stored_keys(false);
    let lease = keyspace.lease_grant(None, 10).wait().unwrap().id;
    keyspace.put(put("lock", "").with_lease(lease)).wait().unwrap();
    keyspace.close().unwrap();
    drop(keyspace);

    fs::FileSystem::remove(&machine.disk, &dir().join("ballast")).unwrap();
    others_fill(&machine);
    let keyspace = Keyspace::open(&dir(), options(false), machine.environment()).unwrap();

    // One frame per key is more than the WAL's segments hold.
    let delete = |number: usize| {
        let range = DeleteRange::prefix(format!("stored/{number:05}")).unwrap();
        keyspace.delete_range(range).wait().map(|reply| reply.deleted)
    };
    let (deleted, refusal) = (0..STORED_KEYS).find_map(|number| Some((number, delete(number).err()?))).unwrap();
    assert_eq!(refusal, Error::NoSpace);
    assert!(get(&keyspace, &long_name(deleted)).is_some());

    machine.clock.advance(11_000);
    machine.disk.set_capacity(4096 * MIB);
    keyspace.hooks().poke();
    await_that("the lease expires", &keyspace, || get(&keyspace, "lock").is_none());
    await_that("deletions are taken", &keyspace, || delete(deleted) == Ok(1));
    let left = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().count;
    assert_eq!(left, (STORED_KEYS - deleted - 1) as i64);

    await_that("puts are taken", &keyspace, || keyspace.put(put("more", "")).wait().is_ok());
    keyspace.verify().unwrap();
}

const KEYS: usize = 8000;

/// A store whose deletions take 8 MiB, with a ballast of 6 MiB and no free pages.
fn with_many_keys() -> (Machine, Keyspace) {
    let machine = Machine::new(1);
    machine.disk.set_capacity(4096 * MIB);
    let options = Options { ballast_bytes: 6 * MIB, ..options(false) };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
    for first in (0..KEYS).step_by(2000) {
        put_all(&keyspace, (first..first + 2000).map(|number| put(&long_name(number), "")));
    }
    keyspace.defragment().wait().unwrap();
    keyspace.flush().unwrap();
    await_that("the ballast is there", &keyspace, || keyspace.inner.shared.volume.ballast.bytes() == 6 * MIB);
    await_that("the old file is gone", &keyspace, || keyspace.inner.shared.published().disk.sizes().beside_bytes == 0);
    (machine, keyspace)
}

#[test]
fn the_ballast_grows_for_many_small_deletions_in_memory() {
    let (machine, keyspace) = with_many_keys();
    for batch in 0..KEYS / 100 {
        keyspace.delete_range(DeleteRange::prefix(format!("stored/{batch:03}")).unwrap()).wait().unwrap();
    }

    others_fill(&machine);
    keyspace.flush().unwrap();
}

#[test]
fn deletions_that_outgrow_the_ballast_go_on_after_a_compaction() {
    let (machine, keyspace) = with_many_keys();
    others_fill(&machine);

    let mut refusals = 0;
    for batch in 0..KEYS / 100 {
        let delete = || keyspace.delete_range(DeleteRange::prefix(format!("stored/{batch:03}")).unwrap()).wait();
        let mut deleted = delete();
        if deleted == Err(Error::NoSpace) {
            refusals += 1;
            compact_to_the_end(&keyspace);
            deleted = delete();
        }
        assert_eq!(deleted.map(|reply| reply.deleted), Ok(100), "batch {batch}");
    }

    assert!(refusals > 0);
    compact_to_the_end(&keyspace);
    await_that("puts are taken", &keyspace, || keyspace.put(put("more", "")).wait().is_ok());
    keyspace.verify().unwrap();
}
