//! However a keyspace ends, nobody is left waiting, and what was published stays readable.

use super::*;
use crate::engine::lease_clock::KeepAlive;
use crate::tests::gate::{Gate, Meets, within};
use crate::wal::MemoryWal;

/// Reads come from the disk.
fn uncached() -> Options {
    Options { cache_bytes: 0, ..small() }
}

fn gated(machine: &Machine) -> (Gate, Keyspace) {
    let gate = Gate::default();
    let keyspace = Keyspace::open(&dir(), uncached(), gate.environment(machine)).unwrap();
    (gate, keyspace)
}

/// A keyspace whose thread panicked tells everybody, and can still be read and closed. Returns the value of "a".
fn check_ended(keyspace: &Keyspace) -> Bytes {
    let other = keyspace.clone();
    within("a write", move || assert!(other.put(put("late", "1")).wait().is_err()));
    let other = keyspace.clone();
    // It may have been on the disk already; what counts is that nobody waits.
    within("a flush", move || drop(other.flush()));
    let other = keyspace.clone();
    let error = within("the error", move || Pending::new(async move { Ok(other.failed().await) }).wait().unwrap());
    assert!(error.to_string().contains("panicked"), "{error}");
    let other = keyspace.clone();
    within("a stream", move || {
        let stream = other.server().watch_stream();
        while !stream.recv().unwrap().iter().any(|message| matches!(message, WatchMessage::Ended)) {}
    });
    let value = get(keyspace, "a").unwrap().value;
    let other = keyspace.clone();
    assert_eq!(within("closing", move || other.close()), Err(error));
    value
}

#[test]
fn a_panic_of_the_committer_ends_the_keyspace() {
    let (gate, keyspace) = gated(&Machine::new(1));
    keyspace.put(put("a", "1")).wait().unwrap();
    gate.set("committer", Meets::Panic);
    let puts: Vec<_> = (0..20).map(|n| keyspace.put(put("a", format!("{n}")))).collect();
    within("the replies", move || puts.into_iter().for_each(|put| assert!(put.wait().is_err())));
    assert_eq!(check_ended(&keyspace), "1");
}

#[test]
fn a_panic_of_the_maintenance_thread_ends_the_keyspace() {
    for options in [uncached(), small()] {
        let (machine, gate) = (Machine::new(1), Gate::default());
        let keyspace = Keyspace::open(&dir(), options, gate.environment(&machine)).unwrap();
        keyspace.put(put("a", "1")).wait().unwrap();
        gate.set("maintenance", Meets::Panic);
        let other = keyspace.clone();
        // It may have been on the disk already; what counts is that nobody waits.
        within("a flush", move || drop(other.flush()));
        assert_eq!(check_ended(&keyspace), "1");
    }
}

#[test]
fn a_panic_of_the_hub_ends_the_keyspace() {
    let (gate, keyspace) = gated(&Machine::new(1));
    keyspace.put(put("a", vec![1; 5000])).wait().unwrap();
    keyspace.flush().unwrap();
    let stream = keyspace.server().watch_stream();
    stream.create(WatchSpec { prev_kv: true, ..WatchSpec::new(KeyRange::all()) });
    // It reads what the key was before from the disk.
    gate.set("hub", Meets::Panic);
    // Applied, or refused if the hub was quicker.
    drop(keyspace.put(put("a", "2")).wait());
    let other = keyspace.clone();
    within("a compaction", move || drop(other.compact(other.revision().0).wait()));
    check_ended(&keyspace);
}

#[test]
fn a_flush_on_its_way_stops_neither_writes_nor_the_status() {
    let (gate, keyspace) = gated(&Machine::new(1));
    keyspace.put(put("a", "1")).wait().unwrap();
    gate.hold_at_sync("maintenance");
    let other = keyspace.clone();
    let flush = std::thread::spawn(move || other.flush());
    gate.somebody_waits();
    let other = keyspace.clone();
    within("a write", move || assert!(other.put(put("a", "2")).wait().is_ok()));
    let other = keyspace.clone();
    within("the status", move || assert_eq!(other.status().revision, Revision(3)));
    gate.open();
    flush.join().unwrap().unwrap();
}

#[test]
fn a_slow_sync_shows_as_the_wait_of_its_write_and_as_the_queue_of_the_next() {
    let machine = Machine::new(1);
    let (gate, keyspace) = gated(&machine);
    keyspace.put(put("a", "1")).wait().unwrap();
    assert_eq!(keyspace.maintenance().take_slow_writes(), None);

    gate.hold_at_sync("committer");
    let first = keyspace.put(put("a", "2"));
    gate.somebody_waits();
    machine.clock.advance(50);
    let second = keyspace.put(put("a", "3"));
    machine.clock.advance(150);
    let in_time = keyspace.put(put("a", "4"));
    machine.clock.advance(100);
    gate.open();
    for write in [first, second, in_time] {
        write.wait().unwrap();
    }

    let [wal, queue] = [300, 250].map(Duration::from_millis);
    let expected = crate::SlowWrites { count: 2, total: wal, wal, queue, ..Default::default() };
    assert_eq!(keyspace.maintenance().take_slow_writes(), Some(expected));
    assert_eq!(keyspace.maintenance().take_slow_writes(), None);
}

#[test]
fn a_wait_for_a_flush_is_counted_while_it_lasts() {
    let machine = Machine::new(1);
    let (gate, keyspace) = gated(&machine);
    keyspace.put(put("a", "1")).wait().unwrap();
    keyspace.flush().unwrap();
    assert_eq!((keyspace.maintenance().flush_waits(), keyspace.maintenance().flush_wait_time()), (0, Duration::ZERO));

    gate.hold_at_sync("maintenance");
    let other = keyspace.clone();
    let writer = std::thread::spawn(move || {
        while other.maintenance().flush_waits() == 0 {
            other.put(put("a", vec![7; 4000])).wait().unwrap();
        }
    });
    let other = keyspace.clone();
    within("a counted wait", move || {
        while other.maintenance().flush_wait_time().is_zero() {
            machine.clock.advance(other.maintenance().flush_waits());
            other.hooks().poke();
            // The clock must stay behind the real one, or the put times out.
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    assert_eq!(keyspace.maintenance().flush_waits(), 1);

    gate.open();
    writer.join().unwrap();
}

#[test]
fn a_log_that_fails_leaves_readable_what_lies_on_the_disk_alone() {
    let (machine, wal) = (Machine::new(1), MemoryWal::new(WalId(7)));
    let open = || open_with_wal(&dir(), uncached(), machine.environment(), Box::new(wal.clone())).unwrap();
    let keyspace = open();
    for n in 0..300 {
        keyspace.put(put(&format!("key {n}"), vec![n as u8; 500])).wait().unwrap();
    }
    keyspace.close().unwrap();
    let keyspace = open();
    wal.fail();
    assert_eq!(keyspace.put(put("a", "1")).wait(), Err(Error::OutcomeUnknown));
    let other = keyspace.clone();
    drop(within("the end", move || Pending::new(async move { Ok(other.failed().await) }).wait()));
    for n in 0..300 {
        assert_eq!(get(&keyspace, &format!("key {n}")).unwrap().value, vec![n as u8; 500]);
    }
}

#[test]
fn a_keep_alive_that_waits_for_an_expiry_is_answered_at_the_end() {
    let keyspace = Machine::new(1).open().unwrap();
    keyspace.lease_grant(Some(LeaseId(5)), 10).wait().unwrap();
    // The committer sleeps: it does not know yet that the clock has moved.
    let lease_clock = &keyspace.inner.shared.lease_clock;
    let KeepAlive::Expiring(outcome) = lease_clock.keep_alive(LeaseId(5), Duration::from_secs(11)) else {
        panic!("the lease has run out")
    };
    keyspace.close().unwrap();
    within("the outcome", move || assert!(outcome.blocking_recv().is_err()));
    let other = keyspace.clone();
    assert_eq!(within("later", move || other.lease_keep_alive(LeaseId(5)).wait()), Err(Error::Stopped));
}

#[test]
fn nothing_follows_the_end_of_a_stream_and_nobody_waits_for_it() {
    let keyspace = Machine::new(1).open().unwrap();
    for n in 0..10 {
        keyspace.put(put("a", format!("{n}"))).wait().unwrap();
    }
    let stream = keyspace.server().watch_stream();
    stream.create(WatchSpec { progress_notify: true, ..WatchSpec::new(KeyRange::all()) });
    stream.create(WatchSpec { start: StartAt::Revision(2), ..WatchSpec::new(KeyRange::all()) });
    stream.create(WatchSpec { start: StartAt::Revision(i64::MAX), ..WatchSpec::new(KeyRange::all()) });
    keyspace.close().unwrap();
    stream.create(WatchSpec { start: StartAt::Revision(3), ..WatchSpec::new(KeyRange::all()) });
    stream.request_progress();
    stream.tick();
    stream.cancel(WatchId(0));
    stream.catch_up().unwrap();
    let rest = within("the end", move || {
        let messages = stream.recv().unwrap();
        assert!(matches!(messages.last(), Some(WatchMessage::Ended)), "{messages:?}");
        (stream.is_behind(), stream.recv().err())
    });
    assert_eq!(rest, (false, Some(Error::Stopped)));
}

#[test]
fn a_full_disk_does_not_stop_a_start() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    let mut written = 30;
    for n in 0..written {
        keyspace.put(put(&format!("key {n}"), vec![7; 200])).wait().unwrap();
    }
    machine.disk.set_capacity(0);
    while keyspace.put(put(&format!("key {written}"), vec![7; 200])).wait().is_ok() {
        written += 1;
    }
    drop(keyspace);
    let next = machine.after_power_cut(fs::sim::CrashStyle::KeepNone);
    next.disk.set_capacity(0);
    let keyspace = next.open().unwrap();
    assert_eq!(keyspace.revision(), Revision(written + 1));
    assert!(get(&keyspace, "key 0").is_some());
    next.disk.set_capacity(u64::MAX);
    while keyspace.flush().is_err() {
        std::thread::yield_now();
    }
}

#[test]
fn a_start_knows_what_thousands_of_keys_were() {
    const KEYS: i64 = 5000;
    let machine = Machine::new(1);
    let open = |machine: &Machine| Keyspace::open(&dir(), Options::standard(), machine.environment()).unwrap();
    let keyspace = open(&machine);
    let put_all = || {
        let puts: Vec<_> = (0..KEYS).map(|n| keyspace.put(put(&format!("key {n}"), "value"))).collect();
        puts.into_iter().for_each(|put| drop(put.wait().unwrap()));
    };
    put_all();
    keyspace.flush().unwrap();
    put_all();
    drop(keyspace);
    let keyspace = open(&machine.after_power_cut(fs::sim::CrashStyle::KeepNone));
    assert!(keyspace.status().opened.frames_replayed > 0);
    for (n, kv) in (0..KEYS).map(|n| (n, get(&keyspace, &format!("key {n}")).unwrap())) {
        assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (n + 2, n + 2 + KEYS, 2), "key {n}");
    }
}

#[test]
fn a_long_log_is_replayed_in_steps_whatever_goes_to_db_on_the_way() {
    const KEYS: i64 = 3000;
    let machine = Machine::new(1);
    // Values that make several steps of 4 MiB.
    let keyspace = Keyspace::open(&dir(), Options::standard(), machine.environment()).unwrap();
    let put_all = |round: i64| {
        let value = |n: i64| format!("{round} {n} {}", "v".repeat(1000));
        let puts: Vec<_> = (0..KEYS).map(|n| keyspace.put(put(&format!("key {n}"), value(n)))).collect();
        puts.into_iter().for_each(|put| drop(put.wait().unwrap()));
    };
    put_all(0);
    keyspace.flush().unwrap();
    (1..5).for_each(put_all);
    drop(keyspace);
    // In memory as a whole, and in parts of which the first ones are flushed before the last ones are replayed.
    for memtable_bytes in [64 << 20, 4 << 20] {
        let machine = machine.after_power_cut(fs::sim::CrashStyle::KeepNone);
        let options = Options { memtable_bytes, ..Options::standard() };
        let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
        assert!(keyspace.status().opened.frames_replayed > 3);
        assert_eq!(keyspace.revision(), Revision(1 + 5 * KEYS));
        for (n, kv) in (0..KEYS).map(|n| (n, get(&keyspace, &format!("key {n}")).unwrap())) {
            assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (n + 2, n + 2 + 4 * KEYS, 5), "key {n}");
            assert!(kv.value.starts_with(format!("4 {n} v").as_bytes()));
        }
        keyspace.flush().unwrap();
        keyspace.verify().unwrap();
    }
}
