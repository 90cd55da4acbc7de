//! Commands above the size of an ordinary frame.

use super::*;
use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode};
use crate::tests::gate::Gate;

const LARGE: usize = 5 << 20;

/// Nothing is flushed, so the WAL alone has both keys.
fn with_a_large_value() -> Machine {
    let machine = Machine::new(1);
    let options = Options { segment_bytes: 8 << 20, memtable_bytes: 64 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    keyspace.put(put("small", "one")).wait().unwrap();
    let refused = keyspace.put(put("large", vec![7; LARGE])).wait();
    assert!(matches!(refused, Err(Error::RequestTooLarge { limit: COMMAND_BYTES_MAX, .. })));
    keyspace.server().allow_commands_up_to(2 * LARGE);
    keyspace.put(put("large", vec![7; LARGE])).wait().unwrap();
    machine.after_power_cut(CrashStyle::KeepNone)
}

#[test]
fn a_large_command_is_replayed_and_flushed_without_being_allowed_again() {
    let keyspace = with_a_large_value().open().unwrap();
    keyspace.flush().unwrap();
    keyspace.verify().unwrap();
    assert!(get(&keyspace, "large").unwrap().value == vec![7; LARGE]);
}

#[test]
fn a_large_frame_without_its_first_sector_is_a_torn_tail() {
    let machine = with_a_large_value();
    let segment = machine.disk.open(&dir().join("segments/0000000000000002.seg"), OpenMode::ReadWrite).unwrap();
    segment.write_at(4096, &[0; 512]).unwrap();
    let keyspace = machine.open().unwrap();
    assert!(get(&keyspace, "small").is_some() && get(&keyspace, "large").is_none());
    assert_eq!(keyspace.put(put("next", "")).wait().unwrap().revision, Revision(3));
}

#[test]
fn a_lease_expires_while_large_commands_queue() {
    let machine = Machine::new(1);
    let gate = Gate::default();
    let options = Options { segment_bytes: 8 << 20, memtable_bytes: 64 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, gate.environment(&machine)).unwrap();
    let lease = keyspace.lease_grant(None, 3).wait().unwrap().id;
    keyspace.put(Put { lease: PutLease::Attach(lease), ..put("lock", "held") }).wait().unwrap();

    // The time runs out during the first put, when the others are queued already.
    keyspace.inner.shared.queue.hold(true);
    let puts: Vec<_> = (0..4).map(|_| keyspace.put(put("large", vec![7; 1_100_000]))).collect();
    gate.hold_at_sync("committer");
    keyspace.inner.shared.queue.hold(false);
    gate.somebody_waits();
    machine.clock.advance(4000);
    gate.open();
    puts.into_iter().for_each(|put| drop(put.wait().unwrap()));

    let keys: Vec<_> = history(&keyspace, 3).iter().map(|change| change.key.clone()).collect();
    assert_eq!(keys, ["large", "lock", "large", "large", "large"]);
}

#[test]
fn with_checkpoints_a_renewal_passes_the_large_commands_that_queue() {
    for has_checkpoints in [false, true] {
        let options = Options { segment_bytes: 8 << 20, memtable_bytes: 64 << 20, ..small() };
        let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
        if has_checkpoints {
            keyspace.server().enable_lease_checkpoints();
        }
        let lease = keyspace.lease_grant(None, 3).wait().unwrap().id;

        // The renewal finds the lease only if it passes the revocation.
        let queue = &keyspace.inner.shared.queue;
        queue.hold(true);
        let puts = [(); 2].map(|()| keyspace.put(put("large", vec![7; 1_100_000])));
        let revocation = keyspace.lease_revoke(lease);
        let renewal = keyspace.lease_keep_alive(lease);
        let renewal = std::thread::spawn(move || renewal.wait());
        while queue.waiting().0 < 4 {
            assert!(!renewal.is_finished(), "the renewal is not logged");
            std::thread::yield_now();
        }
        queue.hold(false);

        assert_eq!(renewal.join().unwrap(), Ok(has_checkpoints.then_some(3)));
        assert_eq!(puts.map(|put| put.wait().unwrap().revision), [Revision(2), Revision(3)]);
        revocation.wait().unwrap();
    }
}

#[test]
fn kept_values_count_against_the_frame_and_the_transaction() {
    let options = Options { segment_bytes: 8 << 20, memtable_bytes: 64 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    keyspace.put(put("a", vec![7; 1 << 20])).wait().unwrap();
    let keep = || Put { value: PutValue::Keep, ..put("a", "") };

    let before = keyspace.inner.shared.published().position;
    keyspace.inner.shared.queue.hold(true);
    let puts = [keyspace.put(keep()), keyspace.put(keep())];
    keyspace.inner.shared.queue.hold(false);
    assert_eq!(puts.map(|put| put.wait().unwrap().revision), [Revision(3), Revision(4)]);
    assert_eq!(keyspace.inner.shared.published().position, before.next().next(), "a frame for each");

    // Only different branches may put the same key.
    let branch = |rest| Txn { success: vec![Op::Put(keep())], failure: vec![Op::Txn(rest)], ..Txn::default() };
    let txn = |puts: usize| (0..puts).fold(Txn::default(), |rest, _| branch(rest));
    assert!(keyspace.txn(txn(64)).wait().unwrap().succeeded);
    assert!(matches!(keyspace.txn(txn(65)).wait(), Err(Error::RequestTooLarge { .. })));
}
