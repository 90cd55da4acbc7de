//! A hold keeps every change for a backup, until it moves on or is left alone.

use super::*;

/// Replaces a value, and compacts. The last revision puts a key and deletes it again.
fn replace_and_compact(keyspace: &Keyspace) -> Revision {
    for value in ["1", "2"] {
        keyspace.put(put("a", value)).wait().unwrap();
    }
    let success = vec![Op::Put(put("a", "3")), Op::DeleteRange(DeleteRange { range: KeyRange::all(), prev_kv: false })];
    keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    keyspace.compact(keyspace.revision().0).wait().unwrap();
    keyspace.flush().unwrap();
    keyspace.revision()
}

#[test]
fn held_changes_outlive_a_compaction_until_the_hold_moves_on() {
    let keyspace = Machine::new(1).open().unwrap();
    let mut hold = keyspace.server().hold_changes();
    let last = replace_and_compact(&keyspace);
    assert_eq!(hold.renew(), Ok(true));
    assert_eq!(hold.changes(Revision(2), last, usize::MAX).unwrap().len(), 4);
    hold.advance(last).unwrap();
    keyspace.maintenance().wait_swept(last).unwrap();
    assert_eq!(hold.renew(), Ok(false));
    assert_eq!(hold.changes(Revision(2), last, usize::MAX), Err(Error::Compacted { asked: 2, compacted: last.0 }));
    // The tag of a backup's last revision needs all of its changes.
    assert_eq!(hold.changes(last, last, usize::MAX).unwrap().len(), 2);
}

#[test]
fn a_hold_that_has_ended_gives_no_changes() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    let mut hold = keyspace.server().hold_changes();
    let last = replace_and_compact(&keyspace);
    machine.clock.advance(31_000);
    keyspace.maintenance().wait_swept(last).unwrap();
    assert!(matches!(hold.changes(Revision(2), last, usize::MAX), Err(Error::Compacted { .. })));
    assert!(hold.advance(last).is_err());
}
