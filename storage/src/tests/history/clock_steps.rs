//! The wall clock jumps: leases keep their time, and a time gives the right revision or none.

use super::*;
use crate::fs::sim::CrashStyle;

pub(super) const MINUTE: u64 = 60_000;
pub(super) const HOUR: i64 = 3_600_000;
pub(super) const YEAR: i64 = 365 * 24 * HOUR;

/// Writes once in ten minutes, and flushes at random. Returns each revision with a true time at which it was current.
pub(super) fn write(machine: &Machine, keyspace: &Keyspace, rng: &mut kit::Rng, count: usize) -> Vec<(u64, Revision)> {
    let one = |_| {
        let revision = keyspace.put(put("a", "")).wait().unwrap().revision;
        if rng.chance(20) {
            keyspace.flush().unwrap();
        }
        machine.clock.advance(10 * MINUTE);
        (EPOCH_MS + machine.clock.now_ms.load(Ordering::SeqCst) - MINUTE, revision)
    };
    (0..count).map(one).collect()
}

#[test]
fn no_step_changes_the_time_that_a_lease_has_after_a_restart() {
    for step_ms in [500, 8 * HOUR, YEAR, -8 * HOUR, -YEAR] {
        let mut machine = Machine::new(1);
        let mut keyspace = machine.open().unwrap();
        let lease = keyspace.lease_grant(None, 1000).wait().unwrap().id;

        for (step_ms, left) in [(step_ms, 980), (-step_ms, 960), (0, 940)] {
            for (passed_ms, step_ms) in [(0, 0), (10_000, step_ms), (10_000, 0)] {
                machine.clock.advance(passed_ms);
                machine.clock.step(step_ms);
                keyspace.put(put("a", "")).wait().unwrap();
            }

            machine = machine.after_power_cut(CrashStyle::Pages);
            keyspace = machine.open().unwrap();
            assert_eq!(keyspace.lease_time_to_live(lease, false).unwrap().unwrap().ttl, left, "{step_ms}");
        }
    }
}

#[test]
fn after_a_correction_a_time_gives_the_right_revision_or_those_around_it() {
    let cases = [(8 * HOUR, 1), (HOUR, 15), (YEAR, 3), (-8 * HOUR, 3), (-YEAR, 1)];
    for (seed, (step_ms, wrong_writes)) in seeds(size(10, 100, 1000)).zip(cases.into_iter().cycle()) {
        let rng = &mut kit::Rng::new(seed);
        let machine = Machine::new(seed);
        let keyspace = machine.open().unwrap();
        let before = write(&machine, &keyspace, rng, 4);
        machine.clock.step(step_ms);
        let wrong = write(&machine, &keyspace, rng, wrong_writes);
        machine.clock.step(-step_ms);
        assert_eq!(keyspace.history().revision_at(wrong[0].0), Ok(None), "before the next write");

        let after = write(&machine, &keyspace, rng, 3);
        let undated = keyspace.server().take_clock_correction().unwrap().undated;
        let first = if step_ms > 0 { wrong[0].1 } else { before[0].1 };
        assert_eq!(undated, first..=wrong.last().unwrap().1);

        let restarted = machine.after_power_cut(CrashStyle::Pages).open().unwrap();
        restarted.flush().unwrap();
        restarted.verify().unwrap();
        for view in [keyspace.history(), restarted.history()] {
            for &(time_ms, revision) in before.iter().chain(&wrong).chain(&after) {
                let around = Some(Revision(first.0 - 1)..=*undated.end()).filter(|around| around.contains(&revision));
                assert_eq!(view.revision_at(time_ms).unwrap(), around.is_none().then_some(revision));
                assert_eq!(view.undated_at(time_ms).unwrap(), around);

                let written_ms = (!undated.contains(&revision)).then_some(time_ms - 9 * MINUTE);
                assert_eq!(view.time_of(revision).unwrap(), written_ms);
            }
        }
    }
}

#[test]
fn the_time_of_a_revision_does_not_depend_on_the_questions_before() {
    let rng = &mut kit::Rng::new(kit::seed());
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    for step_ms in [0, 8 * HOUR, -8 * HOUR, 0] {
        machine.clock.step(step_ms);
        for _ in 0..3 {
            // These share their mark with the next write.
            keyspace.put(put("a", "")).wait().unwrap();
            keyspace.put(put("b", "")).wait().unwrap();
            write(&machine, &keyspace, rng, 1);
        }
    }

    let revisions = (1..=keyspace.revision().0).map(Revision);
    let times: Vec<_> = revisions.map(|revision| (revision, keyspace.history().time_of(revision).unwrap())).collect();
    assert!(times.iter().skip(2).any(|(_, time_ms)| time_ms.is_none()), "some are undated");
    for (earlier, _) in &times {
        for (revision, time_ms) in &times {
            let view = keyspace.history();
            view.time_of(*earlier).unwrap();
            assert_eq!(view.time_of(*revision).unwrap(), *time_ms, "{revision} after {earlier}");
        }
    }
}

#[test]
fn a_clock_that_boots_in_the_past_twice_and_returns_in_two_jumps_makes_nothing_old() {
    let rng = &mut kit::Rng::new(kit::seed());
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    for step_ms in [0, -50 * YEAR, -HOUR, 49 * YEAR, YEAR + HOUR] {
        machine.clock.step(step_ms);
        write(&machine, &keyspace, rng, 2);
    }
    assert_eq!(keyspace.history().revision_at(EPOCH_MS - 24 * 60 * MINUTE), Ok(None));
}

#[test]
fn idle_hours_after_a_correction_are_no_jump() {
    let rng = &mut kit::Rng::new(kit::seed());
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    machine.clock.step(8 * HOUR);
    write(&machine, &keyspace, rng, 1);
    machine.clock.step(-8 * HOUR);
    let (time_ms, revision) = write(&machine, &keyspace, rng, 1)[0];

    for _ in 0..20 {
        machine.clock.advance(30 * MINUTE);
        keyspace.maintenance().look_after_files();
        keyspace.inner.shared.queue.wait_until_idle();
    }
    assert_eq!(keyspace.history().revision_at(time_ms), Ok(Some(revision)));
}

#[test]
fn kept_history_expires_a_retention_after_the_correction_and_not_before() {
    for step_ms in [YEAR, -YEAR] {
        let rng = &mut kit::Rng::new(kit::seed());
        let machine = Machine::new(1);
        let keyspace = machine.open().unwrap();
        keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
        write(&machine, &keyspace, rng, 1);
        machine.clock.step(step_ms);
        let wrong = write(&machine, &keyspace, rng, 2);
        machine.clock.step(-step_ms);

        let oldest_retained_after_compaction = || {
            keyspace.put(put("a", "")).wait().unwrap();
            keyspace.maintenance().wait_swept(keyspace.compact(keyspace.revision().0).wait().unwrap()).unwrap();
            keyspace.hooks().rest();
            keyspace.history().oldest_retained()
        };
        assert!(oldest_retained_after_compaction() < wrong[0].1);
        machine.clock.advance(70 * MINUTE);
        assert!(oldest_retained_after_compaction() > wrong[1].1);
    }
}
