//! Marks expire as fast as they are made, and a backlog of them is removed without a write.

use super::*;

/// Flushes only when it is told to, and runs one task per turn.
fn open(machine: &Machine) -> Keyspace {
    let tuning = Tuning { sweep_rows: 100_000..=100_000, by_turns: true };
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 100_000, tuning, ..small() };
    Keyspace::open(&dir(), options, machine.environment()).unwrap()
}

fn write_for(machine: &Machine, keyspace: &Keyspace, seconds: u64) {
    for _ in 0..seconds {
        machine.clock.advance(1000);
        keyspace.put(put("a", "")).wait().unwrap();
    }
}

/// Flushes, and then runs all other tasks. Returns their names.
fn settle(keyspace: &Keyspace) -> Vec<&'static str> {
    keyspace.hooks().freeze();
    std::iter::from_fn(|| keyspace.hooks().give_turn()).collect()
}

fn marks_stored(keyspace: &Keyspace) -> u64 {
    keyspace.inner.shared.view().sources.db.marks_stored()
}

#[test]
fn a_flush_removes_as_many_marks_as_it_adds() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    for _ in 0..3 {
        write_for(&machine, &keyspace, 1500);
        keyspace.compact(keyspace.revision().0 - 99).wait().unwrap();
        keyspace.hooks().freeze();
        assert_eq!(keyspace.hooks().give_turn(), Some("flush"));
        assert_eq!(marks_stored(&keyspace), 100);
    }
}

#[test]
fn an_idle_store_removes_a_backlog_of_marks_in_steps_and_keeps_the_dates_of_its_history() {
    for retention in [None, Some(Duration::from_secs(200))] {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        keyspace.keep_history(retention.map(HistoryPolicy::new)).unwrap();
        write_for(&machine, &keyspace, 20_000);
        settle(&keyspace);
        assert_eq!(marks_stored(&keyspace), 20_000);

        keyspace.compact(keyspace.revision().0 - 99).wait().unwrap();
        let steps = settle(&keyspace).into_iter().filter(|task| *task == "marks").count();
        assert_eq!(steps, 2);
        assert_eq!(marks_stored(&keyspace), if retention.is_some() { 202 } else { 100 });

        let restarted = open(&machine.after_power_cut(fs::sim::CrashStyle::Pages));
        restarted.verify().unwrap();
        let view = restarted.history();
        let floor_second = view.oldest_retained().0.cast_unsigned() - 1;
        assert_eq!(view.time_of(view.oldest_retained()), Ok(Some(EPOCH_MS + floor_second * 1000)));
    }
}
