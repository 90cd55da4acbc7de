//! Only the quota stops all members. A member whose own volume is short refuses its own clients' puts.

use super::members::SharedLog;
use super::*;
use crate::tests::space::full_disk::{await_no_alarm, await_that, compact_to_the_end, everything, fill};

const MIB: u64 = 1 << 20;
const SMALL_VOLUME: u64 = 32 * MIB;
const LARGE_VOLUME: u64 = 1024 * MIB;
const VALUE_BYTES: usize = 100_000;

fn three_on(volumes: [u64; 3], quota_bytes: Option<u64>) -> [Keyspace; 3] {
    let wal = SharedLog::default();
    let options = Options { quota_bytes, ..Options::for_volume(SMALL_VOLUME) };
    let members = [1, 2, 3].map(|id| {
        let machine = Machine::new(100 * id);
        machine.disk.set_capacity(volumes[id as usize - 1]);
        wal.start_with(&machine, id, options.clone())
    });
    wal.elect(1);
    members
}

/// Puts at one member, in step with another one, until the other's volume is short.
fn fill_until_short(writer: &Keyspace, short: &Keyspace) {
    for number in 0..SMALL_VOLUME / 3 / VALUE_BYTES as u64 {
        writer.put(put(&format!("by another {number}"), vec![7; VALUE_BYTES])).wait().unwrap();
        short.server().barrier().unwrap();
    }
    await_that("the volume is short", short, || short.maintenance().is_volume_short());
}

fn await_space(member: &Keyspace) {
    member.server().barrier().unwrap();
    await_that("the volume has room", member, || !member.maintenance().is_volume_short());
}

#[test]
fn a_short_volume_stops_only_the_clients_of_its_member() {
    let [sound, short, _] = &three_on([LARGE_VOLUME, SMALL_VOLUME, LARGE_VOLUME], None);
    assert!(!short.maintenance().is_volume_short());
    fill_until_short(sound, short);
    assert_eq!(short.put(put("a", "")).wait(), Err(Error::NoSpace));
    // An alarm would be logged before this deletion.
    short.delete_range(delete("none")).wait().unwrap();
    sound.put(put("a", "")).wait().unwrap();
    assert_eq!(sound.status().alarms, []);
    assert!(!sound.maintenance().is_volume_short());
    sound.delete_range(everything()).wait().unwrap();
    compact_to_the_end(sound);
    await_space(short);
    short.put(put("a", "")).wait().unwrap();
}

#[test]
fn equal_volumes_end_in_refused_puts_and_recover_by_deletion() {
    let members = three_on([SMALL_VOLUME; 3], None);
    for _ in 0..2 {
        let mut taken = 0;
        for member in &members {
            member.server().barrier().unwrap();
            taken += fill(member, VALUE_BYTES);
        }
        assert!((40..130).contains(&taken), "{taken} puts");
        members[1].delete_range(everything()).wait().unwrap();
        compact_to_the_end(&members[1]);
        for member in &members {
            await_space(member);
            assert_eq!(member.status().alarms, []);
            member.defragment().wait().unwrap();
            await_space(member);
        }
    }
}

#[test]
fn the_quota_stops_all_members() {
    let [first, second, _] = &three_on([LARGE_VOLUME; 3], Some(4 * MIB));
    fill(first, VALUE_BYTES);
    await_that("the alarm is raised", second, || !second.status().alarms.is_empty());
    assert_eq!(second.put(put("a", "")).wait(), Err(Error::NoSpace));
    assert!(!first.maintenance().is_volume_short());
    second.delete_range(everything()).wait().unwrap();
    compact_to_the_end(second);
    await_no_alarm(first);
    first.put(put("a", "")).wait().unwrap();
}
