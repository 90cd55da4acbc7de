//! The large values of transactions stay in the WAL too, each under the key that it was put for.

use super::*;
use crate::fs::sim::CrashStyle;

const VALUE_BYTES: usize = 6000;

fn large(name: &str, byte: u8) -> Op {
    Op::Put(put(name, vec![byte; VALUE_BYTES]))
}

fn branching(succeeds: bool, success: Vec<Op>, failure: Vec<Op>) -> Txn {
    let result = if succeeds { CompareResult::Equal } else { CompareResult::NotEqual };
    let compare = Compare { range: KeyRange::single(key("absent")), result, target: CompareTarget::Version(0) };
    Txn { compares: vec![compare], success, failure }
}

#[test]
fn only_the_values_of_the_branches_taken_stay_in_the_log() {
    let machine = Machine::new(1);
    let options = Options { memtable_bytes: 4 << 20, batch_bytes: 1 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    let nested = branching(false, vec![large("b", 1)], vec![Op::Put(put("small", "")), large("b", 2)]);
    let outer = branching(true, vec![large("a", 3), Op::Txn(nested), large("c", 4)], vec![large("a", 5)]);
    let unknown_lease = Put { lease: PutLease::Attach(LeaseId(9)), ..put("a", vec![6; VALUE_BYTES]) };
    keyspace.hooks().hold(true);
    let refused = keyspace.put(unknown_lease);
    let first = keyspace.txn(outer);
    let second = keyspace.txn(branching(false, vec![large("c", 7)], vec![large("c", 8)]));
    keyspace.hooks().hold(false);
    assert_eq!(refused.wait(), Err(Error::LeaseNotFound(LeaseId(9))));
    let first = first.wait().unwrap().revision;
    second.wait().unwrap();
    keyspace.flush().unwrap();
    assert_eq!(keyspace.inner.shared.db().used_files().value_bytes(), 4 * VALUE_BYTES as u64);
    drop(keyspace);

    let keyspace = machine.after_power_cut(CrashStyle::KeepNone).open().unwrap();
    for (name, byte) in [("a", 3), ("b", 2), ("c", 8)] {
        assert!(get(&keyspace, name).unwrap().value == vec![byte; VALUE_BYTES], "{name}");
    }
    let earlier = RangeRequest { at: At::Revision(first.0), ..RangeRequest::new(KeyRange::single(key("c"))) };
    assert!(keyspace.range(&earlier).unwrap().kvs[0].value == vec![4; VALUE_BYTES]);
    keyspace.verify().unwrap();
}
