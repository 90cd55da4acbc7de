//! The wall clock jumps ahead: no young revision is compacted, and no young history is deleted.

use super::clock_steps::{HOUR, MINUTE};
use super::*;
use crate::fs::sim::CrashStyle;

const RETENTION: Duration = Duration::from_secs(3600);

fn open(machine: &Machine) -> Keyspace {
    let keyspace = machine.open().unwrap();
    keyspace.keep_history(Some(HistoryPolicy::new(RETENTION))).unwrap();
    keyspace
}

/// Writes, and compacts there. Returns the oldest retained revision once it has followed the clock.
fn oldest_retained_after_compaction(keyspace: &Keyspace) -> i64 {
    let revision = keyspace.put(put("a", "")).wait().unwrap().revision;
    keyspace.maintenance().wait_swept(keyspace.compact(revision.0).wait().unwrap()).unwrap();
    let shared = &keyspace.inner.shared;
    shared.wait_for_db(|head| (!head.retention_is_due(shared.clock.monotonic())).then_some(()));
    keyspace.history().oldest_retained().0
}

/// Writes the revisions 2, 3 and 4, which are then 70, 40 and 10 minutes old.
fn write_three(machine: &Machine, keyspace: &Keyspace) {
    for minutes in [30, 30, 10] {
        keyspace.put(put("a", "")).wait().unwrap();
        machine.clock.advance(minutes * MINUTE);
    }
}

#[test]
fn kept_history_expires_on_time_across_a_jump_ahead() {
    for back_ms in [0, 48 * HOUR] {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        write_three(&machine, &keyspace);
        machine.clock.step(48 * HOUR);
        assert_eq!(oldest_retained_after_compaction(&keyspace), 2);

        machine.clock.advance(10_000);
        machine.clock.step(-back_ms);
        assert_eq!(oldest_retained_after_compaction(&keyspace), 2);
        machine.clock.advance(25 * MINUTE);
        assert_eq!(oldest_retained_after_compaction(&keyspace), 3);
        machine.clock.advance(40 * MINUTE);
        assert_eq!(oldest_retained_after_compaction(&keyspace), 6);
    }
}

#[test]
fn downtime_expires_kept_history_only_after_the_clock_has_had_time_to_be_corrected() {
    for (back_ms, floor) in [(0, 4), (48 * HOUR, 2)] {
        let machine = Machine::new(1);
        let first = open(&machine);
        write_three(&machine, &first);
        let machine = machine.after_power_cut(CrashStyle::Pages);
        drop(first);
        machine.clock.step(48 * HOUR);

        let keyspace = open(&machine);
        machine.clock.advance(4 * MINUTE);
        assert!(oldest_retained_after_compaction(&keyspace) <= 2);
        assert!(keyspace.server().time_ago_ms(RETENTION) < EPOCH_MS + 60 * MINUTE, "young backups would be pruned");
        machine.clock.step(-back_ms);
        machine.clock.advance(MINUTE);
        assert_eq!(oldest_retained_after_compaction(&keyspace), floor);
    }
}

#[test]
fn a_restart_just_after_a_jump_ahead_expires_no_young_history() {
    let machine = Machine::new(1);
    let first = open(&machine);
    write_three(&machine, &first);
    machine.clock.step(48 * HOUR);
    assert_eq!(oldest_retained_after_compaction(&first), 2);
    let machine = machine.after_power_cut(CrashStyle::Pages);
    drop(first);

    let keyspace = open(&machine);
    machine.clock.advance(4 * MINUTE);
    assert_eq!(oldest_retained_after_compaction(&keyspace), 2);
    machine.clock.step(-48 * HOUR);
    machine.clock.advance(2 * MINUTE);
    assert_eq!(oldest_retained_after_compaction(&keyspace), 2);
}

#[test]
fn a_wall_clock_that_only_runs_fast_expires_kept_history() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    for _ in 0..1000 {
        keyspace.put(put("a", "")).wait().unwrap();
        machine.clock.step(4000);
    }
    assert_eq!(oldest_retained_after_compaction(&keyspace), 102);
}

#[test]
fn a_jump_ahead_compacts_no_young_revision() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    write_three(&machine, &keyspace);
    machine.clock.step(48 * HOUR);

    // The first round runs before this returns.
    keyspace.start_auto_compaction(RETENTION, small().segment_bytes).unwrap();
    assert_eq!(keyspace.status().compacted, Revision(2));
}

#[test]
fn any_number_of_jumps_makes_nothing_old() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    for _ in 0..200 {
        machine.clock.step(HOUR);
        assert_eq!(keyspace.server().time_ago_ms(RETENTION), EPOCH_MS - 60 * MINUTE);
    }
    machine.clock.advance(60 * MINUTE);
    assert_eq!(keyspace.server().time_ago_ms(RETENTION), machine.clock.wall_ms() - 60 * MINUTE);
}
