//! A disk that hangs is named, writes time out, and the keyspace goes on when the disk returns.

use std::pin::Pin;
use std::task::{Context, Waker};

use super::*;
use crate::tests::gate::{Gate, within};
use crate::tests::space::full_disk::await_that;

fn gated() -> (Machine, Gate, Keyspace) {
    let machine = Machine::new(1);
    let gate = Gate::default();
    let keyspace = Keyspace::open(&dir(), small(), gate.environment(&machine)).unwrap();
    keyspace.put(put("first", "")).wait().unwrap();
    (machine, gate, keyspace)
}

fn pass(machine: &Machine, keyspace: &Keyspace, ms: u64) {
    machine.clock.advance(ms);
    keyspace.inner.shared.check_for_stall();
}

/// Lets the time pass in steps, so that no call of a background thread grows old.
fn pass_on_sound_disk(machine: &Machine, keyspace: &Keyspace, seconds: u64) {
    let is_young = || keyspace.inner.shared.oldest_disk_wait().is_none_or(|wait| wait.age.is_zero());
    for _ in 0..seconds {
        await_that("the earlier calls return", keyspace, is_young);
        pass(machine, keyspace, 1000);
    }
}

fn still_waits<T>(write: &mut Pending<T>) -> bool {
    Pin::new(write).poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

fn times_out<T: Send + 'static>(write: Pending<T>) -> bool {
    within("the write times out", move || write.wait().err()) == Some(Error::OutcomeUnknown)
}

#[test]
fn a_write_that_times_out_behind_a_hung_fsync_never_runs() {
    let (machine, gate, keyspace) = gated();
    gate.hold_at_sync("committer");
    let begun = keyspace.put(put("begun", ""));
    gate.somebody_waits();
    let mut queued = keyspace.put(put("queued", ""));
    drop(keyspace.put(put("not awaited", "")));
    let is_oldest = || keyspace.inner.shared.oldest_disk_wait().is_some_and(|wait| wait.operation == "fsync");
    await_that("the earlier calls return", &keyspace, is_oldest);

    pass(&machine, &keyspace, 4999);
    assert_eq!(keyspace.disk_stall(), None);
    pass(&machine, &keyspace, 1);
    let stall = keyspace.disk_stall().unwrap();
    assert!(stall.operation == "fsync" && stall.path.starts_with(dir()), "{stall}");
    assert!(still_waits(&mut queued));

    pass(&machine, &keyspace, 2000);
    assert!(times_out(begun) && times_out(queued));
    assert!(get(&keyspace, "first").is_some());

    gate.open();
    keyspace.put(put("later", "")).wait().unwrap();
    assert_eq!(keyspace.disk_stall(), None);
    assert_eq!(["begun", "queued", "not awaited"].map(|name| get(&keyspace, name).is_some()), [true, false, true]);
}

#[test]
fn a_hung_fsync_of_the_database_file_is_a_stall_too() {
    let (machine, gate, keyspace) = gated();
    gate.hold_at_sync("maintenance");
    keyspace.hooks().freeze();
    gate.somebody_waits();

    pass(&machine, &keyspace, 5000);
    assert!(keyspace.disk_stall().unwrap().path.ends_with("base.redb"));

    gate.open();
    keyspace.flush().unwrap();
    assert_eq!(keyspace.disk_stall(), None);
}

#[test]
fn on_a_sound_disk_only_the_writes_of_a_server_time_out() {
    let (machine, _, keyspace) = gated();
    keyspace.hooks().hold(true);
    let mut of_library = keyspace.put(put("library", ""));
    pass_on_sound_disk(&machine, &keyspace, 60);
    assert!(still_waits(&mut of_library));

    keyspace.server().time_out_as_server();
    let late = keyspace.put(put("late", ""));
    let mut deletion = keyspace.delete_range(DeleteRange::prefix("f").unwrap());
    let mut left = keyspace.put(put("its client has left", ""));
    assert!(still_waits(&mut left));
    drop(left);
    pass_on_sound_disk(&machine, &keyspace, 7);
    assert!(times_out(late) && still_waits(&mut deletion));

    keyspace.hooks().hold(false);
    assert_eq!(deletion.wait().unwrap().deleted, 1);
    let stored = ["library", "late", "its client has left"].map(|name| get(&keyspace, name).is_some());
    assert_eq!(stored, [true, false, false]);
}

#[test]
fn a_first_renewal_that_times_out_still_saves_its_lease() {
    let (machine, gate, keyspace) = gated();
    let lease = keyspace.lease_grant(None, 5).wait().unwrap().id;
    gate.hold_at_sync("committer");
    drop(keyspace.put(put("hangs", "")));
    gate.somebody_waits();
    let mut renewal = keyspace.lease_keep_alive(lease);
    assert!(still_waits(&mut renewal));

    pass(&machine, &keyspace, 20_000);
    assert!(times_out(renewal));
    gate.open();
    keyspace.put(put("later", "")).wait().unwrap();
    assert_eq!(keyspace.lease_keep_alive(lease).wait(), Ok(Some(5)));
}
