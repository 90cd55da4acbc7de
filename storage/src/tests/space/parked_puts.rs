//! A put that waits for kept history to be dropped blocks only the commands that concern its keys or its lease.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use super::full_disk::*;
use super::*;
use crate::engine::space::Admission;
use crate::tests::gate::within;

const QUOTA: u64 = 4 << 20;
const LARGE: usize = 1_500_000;

/// A store that lacks the space for a large put until its kept history goes. Nothing goes before `run_maintenance`.
fn full_of_history(machine: &Machine, options: Options) -> Keyspace {
    let tuning = Tuning { by_turns: true, ..Tuning::STANDARD };
    let options = Options { quota_bytes: Some(QUOTA), memtable_bytes: 32 << 20, tuning, ..options };
    let keyspace = open(machine, &options);
    let policy = HistoryPolicy { bytes_max: Some(u64::MAX), ..HistoryPolicy::new(Duration::from_secs(3600)) };
    keyspace.keep_history(Some(policy)).unwrap();
    run_maintenance(&keyspace);
    keyspace.put(put("other", "")).wait().unwrap();
    for _ in 0..28 {
        keyspace.put(put("busy", vec![7; 100_000])).wait().unwrap();
    }
    compact_to_the_end(&keyspace);
    keyspace.hooks().freeze();
    run_maintenance(&keyspace);
    assert_eq!(keyspace.history().oldest_retained(), Revision(1));
    keyspace
}

fn run_maintenance(keyspace: &Keyspace) {
    keyspace.hooks().rest();
    while keyspace.hooks().give_turn().is_some() {}
}

fn large(name: &str) -> Put {
    put(name, vec![1; LARGE])
}

fn outcome<T: Send + 'static>(pending: Pending<T>) -> Result<T, Error> {
    within("the command is answered", || pending.wait())
}

fn waits<T>(keyspace: &Keyspace, pending: &mut Pending<T>) -> bool {
    keyspace.hooks().rest();
    matches!(Pin::new(pending).poll(&mut Context::from_waker(Waker::noop())), Poll::Pending)
}

#[test]
fn other_writes_and_expiries_pass_a_parked_put() {
    let machine = Machine::new(1);
    let keyspace = full_of_history(&machine, small());
    let short = keyspace.lease_grant(None, 2).wait().unwrap().id;
    let long = keyspace.lease_grant(None, 100).wait().unwrap().id;
    let mut parked = keyspace.put(large("large"));
    assert_eq!(outcome(keyspace.delete_range(delete("other"))).unwrap().deleted, 1);
    outcome(keyspace.put(Put { lease: PutLease::Attach(short), ..put("leased", "") })).unwrap();
    outcome(keyspace.lease_revoke(long)).unwrap();
    outcome(keyspace.compact(keyspace.revision().0)).unwrap();
    machine.clock.advance(3000);
    keyspace.hooks().poke();
    await_that("the lease expires", &keyspace, || get(&keyspace, "leased").is_none());
    assert!(waits(&keyspace, &mut parked));
    run_maintenance(&keyspace);
    assert_eq!(outcome(parked).unwrap().revision, keyspace.revision());
    assert_eq!(keyspace.status().alarms, []);
}

#[test]
fn commands_on_the_key_of_a_parked_put_keep_their_order() {
    let keyspace = full_of_history(&Machine::new(2), small());
    let exists = Compare {
        range: KeyRange::single(key("a/1")),
        result: CompareResult::Equal,
        target: CompareTarget::Version(1),
    };
    let parked = keyspace.put(large("a/1"));
    let txn = keyspace.txn(Txn { compares: vec![exists], success: vec![Op::Put(put("b", "1"))], failure: Vec::new() });
    // This put concerns only the transaction.
    let mut overwrite = keyspace.put(put("b", "2"));
    let deletion = keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key("a/")), prev_kv: false });
    outcome(keyspace.put(put("c", ""))).unwrap();
    assert!(waits(&keyspace, &mut overwrite));
    run_maintenance(&keyspace);
    outcome(parked).unwrap();
    assert!(outcome(txn).unwrap().succeeded);
    outcome(overwrite).unwrap();
    assert_eq!(outcome(deletion).unwrap().deleted, 1);
    assert_eq!(get(&keyspace, "a/1"), None);
    assert_eq!(get(&keyspace, "b").unwrap().value, "2");
}

#[test]
fn a_parked_deletion_leaves_a_parked_put_its_history_to_drop() {
    let keyspace = full_of_history(&Machine::new(8), small());
    outcome(keyspace.delete_range(delete("other"))).unwrap();
    keyspace.hooks().freeze();
    run_maintenance(&keyspace);

    let parked = keyspace.put(large("a/1"));
    let mut deletion = keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key("a/")), prev_kv: false });
    assert!(waits(&keyspace, &mut deletion));

    // This stands for a volume with less free space than the stored deletions take, but enough for a commit.
    let shared = &keyspace.inner.shared;
    let understate_free_space = || shared.published().disk.record_free_at_most(0);
    understate_free_space();
    assert_ne!(shared.published().admit_deletion(), Admission::Fits);
    while keyspace.hooks().give_turn().is_some() {
        // Each turn ends with a measurement.
        understate_free_space();
    }

    outcome(parked).unwrap();
    assert_eq!(outcome(deletion).unwrap().deleted, 1);
}

#[test]
fn a_revocation_follows_a_parked_put_that_joins_or_leaves_its_lease() {
    for joins in [true, false] {
        let keyspace = full_of_history(&Machine::new(3), small());
        let id = keyspace.lease_grant(None, 100).wait().unwrap().id;
        let lease = |attached| if attached { PutLease::Attach(id) } else { PutLease::Detach };
        // One frame takes all three commands from the queue.
        keyspace.hooks().hold(true);
        let first = keyspace.put(Put { lease: lease(!joins), ..put("a", "") });
        let parked = keyspace.put(Put { lease: lease(joins), ..large("a") });
        let mut revocation = keyspace.lease_revoke(id);
        keyspace.hooks().hold(false);
        outcome(first).unwrap();
        assert!(waits(&keyspace, &mut revocation));
        run_maintenance(&keyspace);
        outcome(parked).unwrap();
        outcome(revocation).unwrap();
        assert_eq!(get(&keyspace, "a").map(|kv| kv.version), (!joins).then_some(2));
    }
}

#[test]
fn small_puts_cannot_take_the_space_of_a_parked_put_for_ever() {
    let machine = Machine::new(4);
    let keyspace = full_of_history(&machine, small());
    let parked = keyspace.put(large("large"));
    outcome(keyspace.put(put("early", ""))).unwrap();
    machine.clock.advance(60_000);
    let late = keyspace.put(put("late", ""));
    outcome(keyspace.delete_range(delete("other"))).unwrap();
    run_maintenance(&keyspace);
    assert!(outcome(parked).unwrap().revision < outcome(late).unwrap().revision);
}

#[test]
fn no_more_commands_are_parked_than_the_queue_holds() {
    let keyspace = full_of_history(&Machine::new(5), Options { queue_commands: 3, ..small() });
    let mut parked = Vec::new();
    for put in [large("a"), put("a", "1"), put("a", "2")] {
        parked.push(keyspace.put(put));
        keyspace.hooks().rest();
    }
    assert_eq!(outcome(keyspace.put(put("a", "3"))), Err(Error::TooManyRequests { queued: 3 }));
    outcome(keyspace.delete_range(delete("other"))).unwrap();
    run_maintenance(&keyspace);
    parked.into_iter().for_each(|put| drop(outcome(put).unwrap()));
    assert_eq!(get(&keyspace, "a").unwrap().value, "2");
}

#[test]
fn a_put_that_does_not_fit_without_history_is_refused_and_frees_those_behind_it() {
    let keyspace = full_of_history(&Machine::new(6), small());
    let mut parked = keyspace.put(put("other", vec![1; QUOTA as usize - 200_000]));
    let deletion = keyspace.delete_range(delete("other"));
    assert!(waits(&keyspace, &mut parked));
    run_maintenance(&keyspace);
    assert_eq!(outcome(parked), Err(Error::NoSpace));
    assert_eq!(outcome(deletion).unwrap().deleted, 1);
}

#[test]
fn an_end_answers_all_parked_commands() {
    for is_orderly in [true, false] {
        let machine = Machine::new(7);
        let keyspace = full_of_history(&machine, small());
        let parked = keyspace.put(large("other"));
        let mut deletion = keyspace.delete_range(delete("other"));
        assert!(waits(&keyspace, &mut deletion));
        if is_orderly {
            let closing = keyspace.clone();
            let closed = std::thread::spawn(move || closing.close());
            assert_eq!(outcome(parked), Err(Error::NoSpace));
            assert_eq!(outcome(deletion).unwrap().deleted, 1);
            while !closed.is_finished() {
                keyspace.hooks().give_turn();
            }
            assert_eq!(closed.join().unwrap(), Err(Error::NoSpace));
        } else {
            drop(keyspace);
            assert_eq!(outcome(parked), Err(Error::Stopped));
            assert_eq!(outcome(deletion), Err(Error::Stopped));
        }
        assert_eq!(get(&machine.open().unwrap(), "other").is_none(), is_orderly);
    }
}
