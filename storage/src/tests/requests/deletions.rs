//! Deletions take no more memory than their limit: they are refused, split over frames, or staged.

use super::*;
use crate::fs::sim::{CrashStyle, Fault, FaultKind};
use crate::tests::replication::members::SharedLog;

/// The weight of a tombstone with a key of `fill`, and of one with a lease.
const KEY_BYTES: usize = 288 + 7;
const LEASED_KEY_BYTES: usize = KEY_BYTES + 96 + 7;
/// The keys without a lease that fit. They weigh several times as much as the memtables hold.
const FIT: usize = 1000;
const LIMIT: usize = FIT * KEY_BYTES;

fn open(machine: &Machine) -> Keyspace {
    let builder = Keyspace::builder(dir()).options(small()).environment(machine.environment());
    builder.deletion_bytes(LIMIT).open().unwrap()
}

fn name(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:05}")
}

fn fill(keyspace: &Keyspace, prefix: &str, keys: usize, lease: Option<i64>) {
    if let Some(lease) = lease {
        keyspace.lease_grant(Some(LeaseId(lease)), 10).wait().unwrap();
    }

    let lease = lease.map_or(PutLease::Detach, |lease| PutLease::Attach(LeaseId(lease)));
    for first in (0..keys).step_by(500) {
        let puts =
            (first..keys.min(first + 500)).map(|number| Op::Put(Put { lease, ..put(&name(prefix, number), "") }));
        keyspace.txn(Txn { success: puts.collect(), ..Txn::default() }).wait().unwrap();
    }
}

fn prefix(prefix: &str) -> DeleteRange {
    DeleteRange::prefix(prefix).unwrap()
}

fn between(from: usize, to: usize) -> DeleteRange {
    DeleteRange::new(KeyRange::from_wire(key(&name("a", from)), name("a", to).into()))
}

fn count(keyspace: &Keyspace, prefix: &str) -> usize {
    keyspace.range(&RangeRequest::prefix(prefix).unwrap().count_only()).unwrap().count as usize
}

/// The number of keys that each revision has deleted, until a watch from `from` has seen `keys` deletions.
fn deleted_by_revision(keyspace: &Keyspace, from: Revision, keys: usize) -> Vec<usize> {
    let stream = keyspace.server().watch_stream();
    stream.create(WatchSpec { start: StartAt::Revision(from.0), no_put: true, ..WatchSpec::new(KeyRange::all()) });
    revisions_of(&stream, keys).chunk_by(|a, b| a == b).map(<[Revision]>::len).collect()
}

fn revisions_of(stream: &WatchStream, events: usize) -> Vec<Revision> {
    let mut revisions = Vec::new();
    while revisions.len() < events {
        for message in stream.recv().unwrap() {
            if let WatchMessage::Events { events, .. } = message {
                revisions.extend(events.iter().map(|event| event.change.at.main));
            }
        }
    }
    revisions
}

fn assert_within_limit(keyspace: &Keyspace) {
    let weight = keyspace.inner.shared.view().sources.memtable_weight();
    assert!(weight <= LIMIT + small().memtable_bytes, "{weight} bytes are in memory");
}

#[test]
fn a_deletion_that_does_not_fit_is_refused_before_the_log_with_the_number_that_fits() {
    let keyspace = open(&Machine::new(1));
    fill(&keyspace, "a", FIT + 1, None);
    let position = keyspace.status().applied;

    let refusal = keyspace.delete_range(prefix("a/")).wait().unwrap_err();
    assert_eq!(crate::tests::deletable_keys(&refusal), Some(FIT));
    assert!(refusal.to_string().contains("only 1000 fit"), "{refusal}");
    let with_previous = keyspace.delete_range(between(0, FIT).with_prev_kv()).wait().unwrap_err();
    assert!(crate::tests::deletable_keys(&with_previous).unwrap() < FIT);
    assert_eq!(keyspace.status().applied, position);

    assert_eq!(keyspace.delete_range(between(0, FIT)).wait().unwrap().deleted, FIT as i64);
    assert_eq!(keyspace.delete_range(prefix("a/")).wait().unwrap().deleted, 1);
}

#[test]
fn long_keys_count_with_their_length() {
    let keyspace = open(&Machine::new(1));
    let long = "a".repeat(10_000);
    for number in 0..40 {
        keyspace.put(put(&name(&long, number), "")).wait().unwrap();
    }

    let refusal = keyspace.delete_range(prefix("a")).wait().unwrap_err();
    assert_eq!(crate::tests::deletable_keys(&refusal), Some(LIMIT / (288 + 10_006)));
}

#[test]
fn the_ranges_of_a_transaction_count_together_and_each_key_once() {
    let keyspace = open(&Machine::new(1));
    fill(&keyspace, "a", 2 * FIT, None);
    let txn = |ops: Vec<Op>| Txn { success: ops, ..Txn::default() };
    let delete = |from, to| Op::DeleteRange(between(from, to));

    let nested = txn(vec![delete(0, 600), Op::Txn(txn(vec![delete(1000, 1600)]))]);
    assert_eq!(crate::tests::deletable_keys(&keyspace.txn(nested).wait().unwrap_err()), Some(FIT));
    let extended = txn(vec![delete(500, 1001), delete(0, 600)]);
    assert_eq!(crate::tests::deletable_keys(&keyspace.txn(extended).wait().unwrap_err()), Some(FIT));

    keyspace.txn(txn(vec![delete(300, 1000), delete(0, 900), delete(10, 20)])).wait().unwrap();
    assert_eq!(count(&keyspace, "a/"), FIT);
}

#[test]
fn deletions_that_are_queued_together_take_turns_with_flushes() {
    let keyspace = open(&Machine::new(1));
    fill(&keyspace, "a", 4 * FIT, None);

    keyspace.inner.shared.queue.hold(true);
    let deletions = [1, 2, 3, 4].map(|memtable| keyspace.delete_range(between(0, memtable * FIT)));
    let last = keyspace.put(put("a/", "stays"));
    keyspace.inner.shared.queue.hold(false);

    for deletion in deletions {
        assert_eq!(deletion.wait().unwrap().deleted, FIT as i64);
        assert_within_limit(&keyspace);
    }
    last.wait().unwrap();
    assert_eq!(count(&keyspace, "a/"), 1);
}

#[test]
fn leases_that_fit_alone_expire_in_one_revision_each() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    for (lease, prefix) in (1..).zip(["a", "b", "c", "d"]) {
        fill(&keyspace, prefix, 700, Some(lease));
    }
    let from = keyspace.revision().next();

    machine.clock.advance(11_000);
    keyspace.hooks().poke();
    assert_eq!(deleted_by_revision(&keyspace, from, 2800), [700; 4]);
    assert_within_limit(&keyspace);
}

#[test]
fn a_lease_that_does_not_fit_is_not_revoked_but_expires_in_stages() {
    const KEYS: usize = 10_000;
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, "a", KEYS, Some(1));
    fill(&keyspace, "b", KEYS, Some(2));
    keyspace.put(put(&name("a", 5000), "detached")).wait().unwrap();
    let from = keyspace.revision().next();

    let refusal = keyspace.lease_revoke(LeaseId(1)).wait().unwrap_err();
    assert_eq!(crate::tests::deletable_keys(&refusal), Some(LIMIT / LEASED_KEY_BYTES));

    machine.clock.advance(11_000);
    for lease in [1, 2] {
        assert_eq!(keyspace.lease_keep_alive(LeaseId(lease)).wait(), Ok(None));
    }
    assert_eq!((count(&keyspace, "a/"), count(&keyspace, "b/")), (1, 0));
    let stages = deleted_by_revision(&keyspace, from, 2 * KEYS - 1);
    assert!(stages.iter().all(|keys| keys * LEASED_KEY_BYTES <= LIMIT), "{stages:?}");

    let again = open(&machine.after_power_cut(CrashStyle::KeepNone));
    assert_eq!((count(&again, "a/"), count(&again, "b/")), (1, 0));
}

#[test]
fn a_lease_that_has_lost_keys_is_not_renewed_after_a_power_cut() {
    const KEYS: usize = 2500;
    let filled = Machine::new(1);
    let keyspace = open(&filled);
    fill(&keyspace, "a", KEYS, Some(1));
    keyspace.lease_keep_alive(LeaseId(1)).wait().unwrap();
    keyspace.close().unwrap();

    let mut half_expired = 0;
    for nth in [1, 3, 5, 8, 30, 100] {
        let machine = filled.after_power_cut(CrashStyle::KeepAll);
        let keyspace = open(&machine);
        let before = keyspace.revision();
        machine.disk.inject(Fault::new(FaultKind::Freeze, nth));
        machine.clock.advance(11_000);
        drop(keyspace.lease_keep_alive(LeaseId(1)).wait());
        let revisions = keyspace.revision().0 - before.0;
        let is_left = !keyspace.leases().is_empty();
        drop(keyspace);

        let again = open(&machine.after_power_cut(CrashStyle::KeepNone));
        let is_renewed = again.lease_keep_alive(LeaseId(1)).wait().unwrap().is_some();
        assert_eq!(count(&again, "a/"), if is_renewed { KEYS } else { 0 }, "frozen at operation {nth}");
        half_expired += usize::from(revisions > 0 && is_left);
    }
    assert!(half_expired > 0);
}

#[test]
fn a_member_flushes_between_the_deletions_of_another_when_it_follows_and_when_it_replays() {
    let wal = SharedLog::default();
    let start = |id: u64, limit: usize| {
        let mut directory = MemberDirectory::lock(&dir(), small(), &Machine::new(id).environment()).unwrap();
        directory.become_member(1, MemberId(id)).unwrap();
        directory.deletion_bytes(limit).open(Box::new(wal.clone())).unwrap()
    };
    let leader = wal.start_with(&Machine::new(1), 1, Options { memtable_bytes: 64 << 20, ..small() });
    let follower = start(2, LIMIT);
    wal.elect(1);
    fill(&leader, "a", 4 * FIT, None);

    for memtable in 1..=4 {
        leader.delete_range(between(0, memtable * FIT)).wait().unwrap();
    }

    for member in [follower, start(3, LIMIT)] {
        member.server().barrier().unwrap();
        assert_within_limit(&member);
        assert_eq!((member.revision(), count(&member, "a/")), (leader.revision(), 0));
    }
}

#[test]
fn every_watch_gets_its_events_of_a_mass_deletion() {
    const KEYS: usize = 60_000;
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 400_000, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    fill(&keyspace, "a", KEYS, None);
    let last = name("a", KEYS - 1);
    let watch = |range: KeyRange| {
        let stream = keyspace.server().watch_stream();
        stream.create(WatchSpec::new(range));
        stream
    };
    let (all, one) = (watch(KeyRange::all()), watch(KeyRange::single(key(&last))));

    let deleted = keyspace.delete_range(prefix("a/")).wait().unwrap().revision;
    let later = keyspace.put(put(&last, "")).wait().unwrap().revision;

    assert_eq!(revisions_of(&one, 2), [deleted, later]);
    assert_eq!(keyspace.inner.hub.watches().behind, 1, "the hub holds no events of the whole range");
    assert_eq!(revisions_of(&all, KEYS + 1), [vec![deleted; KEYS], vec![later]].concat());
}
