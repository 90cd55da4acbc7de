//! Leases that renew themselves.

use storage::LeaseId;

use super::*;

#[test]
fn a_lease_lives_as_long_as_its_handle() {
    let machine = Machine::new();
    let keyspace = machine.open();
    let lease = keyspace.renewing_lease(30).wait().unwrap();
    keyspace.put(Put::new("a", "").unwrap().with_lease(lease.id())).wait().unwrap();
    let mut lost = lease.lost();

    for _ in 0..10 {
        machine.pass(&keyspace, 10);
        eventually(|| keyspace.lease_time_to_live(lease.id(), false).unwrap().unwrap().ttl == 30);
    }
    assert!(poll_once(&mut lost).is_pending());

    drop(lease);
    assert_eq!(lost.wait(), Ok(()));
    assert!(keyspace.get("a").unwrap().is_some());
    machine.pass(&keyspace, 31);
    eventually(|| keyspace.get("a").unwrap().is_none());
}

#[test]
fn the_holder_learns_that_its_lease_was_revoked_or_has_expired() {
    let machine = Machine::new();
    let keyspace = machine.open();
    let [revoked, paused] = [(); 2].map(|()| run(keyspace.renewing_lease(30)).unwrap());
    eventually(|| keyspace.server().meters().leases_renewed.get() == 2);

    keyspace.lease_revoke(revoked.id()).wait().unwrap();
    machine.pass(&keyspace, 10);
    assert_eq!(run(revoked.lost()), Ok(()));
    assert_eq!(keyspace.leases(), [paused.id()]);

    machine.pass(&keyspace, 60);
    assert_eq!(paused.lost().wait(), Ok(()));
    assert_eq!(keyspace.leases(), []);
}

#[test]
fn the_lease_of_a_key_without_one_can_be_passed_on() {
    let keyspace = Machine::new().open();
    put(&keyspace, "a", "1");
    let none = LeaseId(keyspace.get("a").unwrap().unwrap().lease);

    keyspace.put(Put::new("a", "2").unwrap().with_lease(none)).wait().unwrap();
    assert_eq!(keyspace.get("a").unwrap().unwrap().value, "2");
}
