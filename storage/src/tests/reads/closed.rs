//! Reads of history and of stored versions, after the keyspace is closed.

use std::ops::Bound::Unbounded;

use super::*;
use crate::model::permit::ToTheEnd;

const READS: usize = 16;

/// The error of each read.
fn errors(keyspace: &Keyspace, view: &HistoryView, version: &PastVersion) -> [Option<Error>; READS] {
    let all = KeyRange::all();
    let at = version.place();
    let window = (Unbounded, Unbounded);
    [
        keyspace.replica().caught_up().wait().err(),
        keyspace.server().key_sizes(&all).err(),
        keyspace.revision_at(EPOCH_MS).err(),
        keyspace.server().stored_changes(Revision::FIRST, at.main, usize::MAX).err(),
        keyspace.server().hashed_records(at.main, Revision(-1), None, &crate::ToTheEnd, &mut |_| ()).err(),
        view.changes_in_order(window, false, 10, &mut |_, _| {}).err(),
        view.check(at.main).err(),
        view.fetch(version).err(),
        view.get(b"a", at).err(),
        view.key_at(at).err(),
        view.last_replaced(&all, &ToTheEnd).err(),
        view.places(&all, &|_| true, window, false, 10, &ToTheEnd).err(),
        view.revision_at(EPOCH_MS).err(),
        view.scan(&all, at.main, 10).err(),
        view.time_of(at.main).err(),
        view.time_since(at.main).err(),
    ]
}

#[test]
fn a_closed_keyspace_refuses_them_through_old_and_new_views() {
    let keyspace = Machine::new(1).open().unwrap();
    keyspace.put(put("a", "1")).wait().unwrap();
    let view = keyspace.history();
    let version = view.get(b"a", RevisionPair::MAX).unwrap().unwrap();
    assert_eq!(errors(&keyspace, &view, &version), [const { None }; READS]);

    keyspace.close().unwrap();

    for view in [view, keyspace.history()] {
        assert_eq!(errors(&keyspace, &view, &version), [const { Some(Error::Stopped) }; READS]);
    }
}

#[test]
fn neither_a_view_nor_a_barrier_keeps_the_keyspace_open() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    let view = keyspace.history();
    let barrier = keyspace.replica().caught_up();

    drop(keyspace);
    machine.open().unwrap();

    assert_eq!(view.get(b"a", RevisionPair::MAX).err(), Some(Error::Stopped));
    assert_eq!(barrier.wait(), Err(Error::Stopped));
}
