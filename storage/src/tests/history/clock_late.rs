//! The wall clock is behind the store's time at a start: the earlier revisions keep their times.

use super::clock_steps::{HOUR, MINUTE, YEAR, write};
use super::*;
use crate::fs::sim::CrashStyle;

/// Cuts the power, and starts again after the clock has moved by `step_ms`.
fn boot(machine: &mut Machine, step_ms: i64) -> Keyspace {
    *machine = machine.after_power_cut(CrashStyle::Pages);
    // The store that lost its power keeps the old clock.
    let now_ms = AtomicU64::new(machine.clock.now_ms.load(Ordering::SeqCst));
    let ahead_ms = AtomicI64::new(machine.clock.ahead_ms.load(Ordering::SeqCst) + step_ms);
    machine.clock = Arc::new(TestClock { now_ms, ahead_ms });
    machine.open().unwrap()
}

/// Lets time pass without a write.
fn idle(machine: &Machine, keyspace: &Keyspace, ms: u64) {
    machine.clock.advance(ms);
    keyspace.maintenance().look_after_files();
    keyspace.hooks().rest();
}

fn put_one(keyspace: &Keyspace) -> Revision {
    keyspace.put(put("a", "")).wait().unwrap().revision
}

fn check_dated(keyspace: &Keyspace, writes: &[(u64, Revision)]) {
    for &(time_ms, revision) in writes {
        let written_ms = time_ms - 9 * MINUTE;
        assert_eq!(keyspace.history().time_of(revision), Ok(Some(written_ms)));
        assert_eq!(keyspace.history().revision_at(written_ms), Ok(Some(revision)));
    }
}

#[test]
fn a_clock_that_is_late_for_a_moment_undates_only_the_writes_of_that_moment() {
    let rng = &mut kit::Rng::new(kit::seed());
    for late_ms in [630_000, HOUR / 3, 3 * HOUR, 50 * YEAR] {
        for (idle_ms, boots) in [(0, 1), (600 * MINUTE, 1), (0, 2)] {
            let mut machine = Machine::new(1);
            let first = machine.open().unwrap();
            let mut sound = write(&machine, &first, rng, 3);
            machine.clock.advance(idle_ms);
            sound.extend(write(&machine, &first, rng, 24));

            let mut keyspace = boot(&mut machine, -late_ms);
            let first_late = put_one(&keyspace);
            if boots == 2 {
                keyspace.flush().unwrap();
                keyspace = boot(&mut machine, -60_000);
            }
            idle(&machine, &keyspace, 3000);
            let last_late = put_one(&keyspace);
            machine.clock.step(-machine.clock.ahead_ms.load(Ordering::SeqCst));
            let late_time_ms = machine.clock.wall_ms() - 1000;
            idle(&machine, &keyspace, 500);

            assert_eq!(keyspace.server().take_clock_correction().unwrap().undated, first_late..=last_late);
            machine.clock.advance(1000);
            sound.extend(write(&machine, &keyspace, rng, 2));
            let restarted = boot(&mut machine, 0);
            restarted.flush().unwrap();
            restarted.verify().unwrap();
            for keyspace in [keyspace, restarted] {
                check_dated(&keyspace, &sound);
                assert_eq!(keyspace.history().time_of(first_late), Ok(None));
                assert_eq!(keyspace.history().revision_at(late_time_ms), Ok(None));
            }
        }
    }
}

#[test]
fn a_late_clock_that_returns_in_two_jumps_without_a_write_undates_nothing() {
    let mut machine = Machine::new(1);
    let first = machine.open().unwrap();
    let sound = write(&machine, &first, &mut kit::Rng::new(kit::seed()), 5);

    let keyspace = boot(&mut machine, -50 * YEAR);
    for step_ms in [0, 49 * YEAR, YEAR] {
        machine.clock.step(step_ms);
        idle(&machine, &keyspace, MINUTE);
    }
    assert!(keyspace.server().take_clock_correction().unwrap().undated.is_empty());
    check_dated(&keyspace, &sound);
}

#[test]
fn a_sound_clock_is_not_doubted_after_a_run_with_a_late_one() {
    let mut machine = Machine::new(1);
    let first = machine.open().unwrap();
    write(&machine, &first, &mut kit::Rng::new(kit::seed()), 3);

    let late = boot(&mut machine, -HOUR);
    put_one(&late);
    assert!(late.server().doubts_clock());

    assert!(!boot(&mut machine, HOUR).server().doubts_clock());
}

#[test]
fn a_clock_that_stays_behind_is_believed_and_undates_only_the_future() {
    for restarts in [false, true] {
        let mut machine = Machine::new(1);
        let first = machine.open().unwrap();
        let writes = write(&machine, &first, &mut kit::Rng::new(kit::seed()), 12);

        let mut keyspace = boot(&mut machine, -HOUR);
        let late = put_one(&keyspace);
        for _ in 0..5 {
            assert_eq!(keyspace.server().take_clock_correction(), None);
            assert!(keyspace.server().doubts_clock());
            if restarts {
                keyspace = boot(&mut machine, 0);
            }
            idle(&machine, &keyspace, MINUTE);
        }

        assert_eq!(keyspace.server().take_clock_correction().unwrap().undated, writes[7].1..=late);
        check_dated(&keyspace, &writes[..7]);
    }
}
