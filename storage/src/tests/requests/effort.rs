//! What the conditions of a transaction cost, which decides how many transactions share a frame.

use super::*;
use crate::db::Db;
use crate::model::permit::ToTheEnd;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::txn::{Effort, choose};
use crate::mvcc::apply::{Effects, State};
use crate::mvcc::read::Sources;
use crate::mvcc::read::range::RangeReader;

#[test]
fn a_condition_costs_each_key_up_to_the_first_that_fails_and_the_size_of_compared_values() {
    let db = Db::create(&Machine::new(1).environment().fs, std::path::Path::new("/base.redb"), 1 << 20).unwrap();
    let sources = Sources::of_db(db.reader().unwrap());
    let mut state = State::new(db.small_tables().unwrap());
    for name in ["a", "b", "c"] {
        let command = Command::Put(put(name, vec![1; 4096]));
        state.apply_command(&sources, &command, true, &mut Effects::default()).unwrap();
    }
    let current = state.applied.revision;
    let reader =
        RangeReader { sources: &sources, at: RevisionPair::MAX, current, counts: None, known: None, permit: &ToTheEnd };

    let cost = |result, target| {
        let txn = Txn { compares: vec![Compare { range: KeyRange::all(), result, target }], ..Txn::default() };
        let mut effort = Effort::default();
        choose(&reader, &txn, &mut effort).unwrap();
        effort.spent
    };
    assert_eq!(cost(CompareResult::Equal, CompareTarget::Version(1)), 3);
    assert_eq!(cost(CompareResult::Equal, CompareTarget::Version(0)), 1);
    assert_eq!(cost(CompareResult::NotEqual, CompareTarget::Value(Bytes::new())), 6);
}
