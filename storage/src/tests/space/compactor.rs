//! A full store takes the put that a Kubernetes apiserver makes before it compacts, and no other.

use super::full_disk::*;
use super::*;
use crate::fs::sim::CrashStyle;

const KEY: &str = "compact_rev_key";

fn full(machine: &Machine) -> (Keyspace, Options) {
    let options = Options { quota_bytes: Some(1 << 20), ..small() };
    let keyspace = open(machine, &options);
    while keyspace.put(put("hot", vec![7; 1000])).wait().is_ok() {}
    await_that("the alarm is raised", &keyspace, || !keyspace.status().alarms.is_empty());
    (keyspace, options)
}

fn turn_of_compactor(version: i64, success: Vec<Op>) -> Txn {
    let range = KeyRange::single(key(KEY));
    let target = CompareTarget::Version(version);
    let compares = vec![Compare { range: range.clone(), result: CompareResult::Equal, target }];
    Txn { compares, success, failure: vec![Op::Range(RangeRequest::new(range))] }
}

#[test]
fn the_compactor_writes_under_the_alarm_which_stays_until_it_has_compacted() {
    let machine = Machine::new(1);
    let (keyspace, options) = full(&machine);
    let own_put = || Op::Put(put(KEY, "7"));

    assert!(keyspace.txn(turn_of_compactor(0, vec![own_put()])).wait().unwrap().succeeded);
    assert!(!keyspace.txn(turn_of_compactor(0, vec![own_put()])).wait().unwrap().succeeded);
    assert!(keyspace.maintenance().has_apiserver_compactor().unwrap());
    let with_more = turn_of_compactor(1, vec![own_put(), Op::Put(put("other", ""))]);
    assert_eq!(keyspace.txn(with_more).wait(), Err(Error::NoSpace));
    assert_eq!(keyspace.put(put(KEY, vec![1; 1000])).wait(), Err(Error::NoSpace));
    assert_eq!(keyspace.put(put("other", "")).wait(), Err(Error::NoSpace));

    let revision = keyspace.revision();
    let keyspace = open(&machine.after_power_cut(CrashStyle::Sectors), &options);
    assert_eq!((keyspace.revision(), keyspace.status().alarms.len()), (revision, 1));
    compact_to_the_end(&keyspace);
    await_no_alarm(&keyspace);
}

#[test]
fn a_client_that_never_compacts_cannot_grow_the_store_by_that_key() {
    let (keyspace, _) = full(&Machine::new(2));
    let taken = (0..5000).take_while(|_| keyspace.put(put(KEY, "7")).wait().is_ok()).count();
    assert!((1000..2000).contains(&taken), "{taken}");
}

#[test]
fn an_alarm_of_an_operator_holds_for_the_compactor_too() {
    let keyspace = Machine::new(3).open().unwrap();
    let alarm = Alarm { member: keyspace.status().member, kind: AlarmKind::NoSpace };
    keyspace.server().set_alarm(alarm, true).wait().unwrap();
    assert_eq!(keyspace.put(put(KEY, "7")).wait(), Err(Error::NoSpace));
}

#[test]
fn only_a_watch_on_that_very_key_shows_an_apiserver() {
    let keyspace = Machine::new(4).open().unwrap();
    let stream = keyspace.server().watch_stream();
    stream.create(WatchSpec::new(KeyRange::all()));
    assert!(!keyspace.maintenance().has_apiserver_compactor().unwrap());
    stream.create(WatchSpec::new(KeyRange::single(key(KEY))));
    assert!(keyspace.maintenance().has_apiserver_compactor().unwrap());
}
