//! Transactions that read a prefix.

use std::error::Error as StdError;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use sternpost::fs::SimFs;
use sternpost::fs::sim::{CrashTest, Prng};
use sternpost::{BoxError, Error, ErrorKind, Keyspace, Put, UpdateError};

use crate::{new_keyspace, put};

/// The conflicts of a transaction that reads `limit` keys of `seats/`, while `meddle` runs once before its commit.
fn conflicts(limit: usize, meddle: fn(&Keyspace)) -> u32 {
    let keyspace = new_keyspace();
    put(&keyspace, "seats/b", "");
    put(&keyspace, "seats/d", "");

    let mut meddle = Some(meddle);
    let count = keyspace.transaction(|keys| {
        let count = keys.scan_prefix("seats/").take(limit).count();
        meddle.take().into_iter().for_each(|meddle| meddle(&keyspace));
        Ok(keys.put("count", count.to_string())?)
    });
    count.wait().unwrap().conflicts
}

fn delete(keyspace: &Keyspace, key: &str) {
    keyspace.delete(key).wait().unwrap();
}

#[test]
fn a_key_that_is_created_changed_or_deleted_in_the_prefix_is_a_conflict() {
    assert_eq!(conflicts(9, |keyspace| _ = put(keyspace, "seats/", "")), 1);
    assert_eq!(conflicts(9, |keyspace| _ = put(keyspace, "seats/z", "")), 1);
    assert_eq!(conflicts(9, |keyspace| _ = put(keyspace, "seats/d", "")), 1);
    assert_eq!(conflicts(9, |keyspace| delete(keyspace, "seats/d")), 1);
    assert_eq!(conflicts(9, |keyspace| _ = put(keyspace, "seats0", "")), 0);

    let delete_and_compact = |keyspace: &Keyspace| {
        delete(keyspace, "seats/b");
        keyspace.compact(put(keyspace, "other", "").0).wait().unwrap();
    };
    assert_eq!(conflicts(9, delete_and_compact), 1);
}

#[test]
fn a_scan_that_stops_early_guards_only_the_part_that_it_has_read() {
    assert_eq!(conflicts(1, |keyspace| _ = put(keyspace, "seats/a", "")), 1);
    assert_eq!(conflicts(1, |keyspace| _ = put(keyspace, "seats/b", "")), 1);
    assert_eq!(conflicts(1, |keyspace| delete(keyspace, "seats/b")), 1);
    assert_eq!(conflicts(1, |keyspace| _ = put(keyspace, "seats/c", "")), 0);
    assert_eq!(conflicts(1, |keyspace| delete(keyspace, "seats/d")), 0);
    assert_eq!(conflicts(0, |keyspace| _ = put(keyspace, "seats/a", "")), 0);
}

#[test]
fn a_scan_that_meets_a_compaction_voids_the_attempt_although_the_closure_ignores_the_error() {
    let keyspace = new_keyspace();
    put(&keyspace, "seats/a", "");
    put(&keyspace, "seats/b", "");

    let mut is_first = true;
    let count = keyspace.transaction(|keys| {
        if std::mem::take(&mut is_first) {
            keyspace.compact(put(&keyspace, "other", "").0).wait()?;
        }
        Ok(keys.scan_prefix("seats/").flatten().count())
    });
    let reply = count.wait().unwrap();
    assert_eq!((reply.value, reply.conflicts), (2, 1));
}

#[test]
fn a_scan_shows_the_writes_of_its_transaction() {
    let keyspace = new_keyspace();
    let mut model = std::collections::BTreeMap::new();
    let mut random = Prng::new(1);

    for _ in 0..30 {
        let work = keyspace.transaction(|keys| {
            for _ in 0..6 {
                let key = format!("{}/{}", random.next_u64() % 3, random.next_u64() % 12);
                let value = (random.next_u64() % 3).to_string();
                if value == "0" {
                    keys.delete(&key)?;
                    model.remove(&key);
                } else {
                    keys.put(&key, &value)?;
                    model.insert(key, value);
                }
            }

            for prefix in ["", "1/", "1/1"] {
                let found = keys.scan_prefix(prefix).map(|kv| kv.map(|kv| (kv.key, kv.value)));
                let wanted = model.clone().into_iter().filter(|(key, _)| key.starts_with(prefix));
                let wanted: Vec<_> = wanted.map(|(key, value)| (key.into(), value.into())).collect();
                assert_eq!(found.collect::<Result<Vec<_>, _>>()?, wanted);
            }
            Ok(())
        });
        assert_eq!(work.wait().unwrap().conflicts, 0);
    }
}

#[test]
fn more_keys_than_a_write_can_compare_are_readable_and_refuse_a_write() {
    let keyspace = new_keyspace();
    for number in 0..5 {
        put(&keyspace, format!("long/{number}{}", "x".repeat(1 << 20)), "");
    }
    assert_eq!(keyspace.transaction(|keys| Ok(keys.scan_prefix("long/").count())).wait().unwrap().value, 5);

    let write = keyspace.try_transaction(|keys| {
        let count = keys.scan_prefix("long/").count();
        keys.put("count", count.to_string())
    });
    assert!(matches!(write.wait(), Err(UpdateError::Store(error)) if error.kind() == ErrorKind::RequestTooLarge));
    assert_eq!(keyspace.get("count").unwrap(), None);
}

#[test]
fn the_closure_sees_revisions_and_leases() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let numbers = keyspace.objects::<u32>("n/");
    let lease = keyspace.lease_grant(None, 600).wait()?.id;
    let stored = numbers.create("a/1", &1).wait()?;
    keyspace.put(Put::new("n/b/1", "no number")?).wait()?;

    let work = keyspace.transaction(|keys| {
        assert_eq!(numbers.object_in(keys, "a/1")?.as_ref(), Some(&stored));
        numbers.put_with_lease_in(keys, "a/2", &2, lease)?;
        assert_eq!(numbers.list_in(keys).map(|item| item.is_ok()).collect::<Vec<_>>(), [true, true, false]);

        let listed = numbers.prefixed("a/").list_in(keys).collect::<Result<Vec<_>, _>>()?;
        Ok(listed.iter().map(|object| (object.mod_revision, object.lease())).collect::<Vec<_>>())
    });
    assert_eq!(work.wait()?.value, [(stored.mod_revision, None), (0, Some(lease))]);

    keyspace.lease_revoke(lease).wait()?;
    assert_eq!(numbers.get("a/2")?, None);
    let late = keyspace.try_transaction(|keys| numbers.put_with_lease_in(keys, "a/2", &2, lease));
    assert_eq!(late.wait(), Err(UpdateError::Store(Error::LeaseNotFound(lease))));
    Ok(())
}

/// Books a seat if fewer than `seats_max` are taken.
fn book(keyspace: &Keyspace, guest: u64, seats_max: usize) -> bool {
    book_beside(keyspace, guest, seats_max, || ())
}

/// `meddle` runs once between the count and the commit.
fn book_beside(keyspace: &Keyspace, guest: u64, seats_max: usize, meddle: impl FnOnce() + Send) -> bool {
    let mut meddle = Some(meddle);
    let seats = keyspace.objects::<u64>("seats/");
    let booking = keyspace.transaction(|keys| {
        let is_free = seats.list_in(keys).count() < seats_max;
        meddle.take().into_iter().for_each(|meddle| meddle());
        if is_free {
            seats.put_in(keys, &guest.to_string(), &guest)?;
        }
        Ok(is_free)
    });
    booking.wait().unwrap().value
}

#[test]
fn more_bookings_at_once_than_retries_all_end() {
    let keyspace = &new_keyspace();
    let booked = std::thread::scope(|scope| {
        let guests: Vec<_> = (0..128).map(|guest| scope.spawn(move || book(keyspace, guest, 120))).collect();
        guests.into_iter().map(|guest| usize::from(guest.join().unwrap())).sum::<usize>()
    });
    assert_eq!((booked, keyspace.scan_prefix("seats/").count()), (120, 120));
}

#[test]
fn concurrent_bookings_never_overbook_through_power_cuts() {
    let open = |disk: &SimFs| Keyspace::builder("/data").simulated_disk(disk).open();
    let start = SimFs::new();
    open(&start).unwrap().close().unwrap();

    let rush = |keyspace: &Keyspace, guests: std::ops::Range<u64>, disk: &SimFs| {
        std::thread::scope(|scope| {
            for guest in guests {
                scope.spawn(move || {
                    if book(keyspace, guest, 3) {
                        disk.mark(guest);
                    }
                });
            }
        });
    };
    let workload = |disk: &SimFs| -> Result<(), Box<dyn StdError>> {
        // One guest has seen free seats, and commits after all others.
        let keyspace = open(disk)?;
        assert!(!book_beside(&keyspace, 99, 3, || rush(&keyspace, 0..32, disk)));
        Ok(())
    };
    let check = |disk: &SimFs, confirmed: &[u64]| -> Result<(), Box<dyn StdError>> {
        let keyspace = open(disk)?;
        rush(&keyspace, 32..36, disk);

        let seats = keyspace.objects::<u64>("seats/");
        assert_eq!(seats.count()?, 3);
        for guest in confirmed {
            assert!(seats.get(&guest.to_string())?.is_some(), "guest {guest} has lost the seat");
        }
        Ok(())
    };
    let report = CrashTest::new().starting_from(&start).samples(1).run(workload, check).unwrap();
    assert!(report.cuts > 9, "{report:?}");
}

#[test]
fn updates_of_a_listed_key_wait_for_the_retry() {
    let keyspace = &new_keyspace();
    put(keyspace, "seats/a", "");

    // Updates the key, unless it has to wait for its turn.
    let meddle = || {
        let has_turn = AtomicBool::new(false);
        let mut update = keyspace.update("seats/a", |seat| {
            has_turn.store(true, Ordering::Relaxed);
            seat.map(|seat| seat.version.to_string())
        });
        let is_pending = Pin::new(&mut update).poll(&mut Context::from_waker(Waker::noop())).is_pending();
        if is_pending && has_turn.load(Ordering::Relaxed) {
            update.wait().unwrap();
        }
    };
    let count = keyspace.transaction(|keys| {
        let count = keys.scan_prefix("seats/").count();
        std::thread::scope(|scope| _ = scope.spawn(meddle));
        Ok(keys.put("count", count.to_string())?)
    });
    assert_eq!(count.wait().unwrap().conflicts, 1);
}

#[test]
fn a_scan_shows_later_writes_to_the_keys_that_it_has_not_reached() {
    let keyspace = new_keyspace();
    for key in ["n/b", "n/d", "n/f"] {
        put(&keyspace, key, "old");
    }

    let work = keyspace.transaction(|keys| {
        let mut scan = keys.scan_prefix("n/");
        assert_eq!(scan.next().unwrap()?.key, "n/b");
        keys.delete("n/d")?;
        for key in ["n/a", "n/b", "n/c", "n/f", "o"] {
            keys.put(key, "new")?;
        }
        Ok(scan.map(|kv| kv.map(|kv| [kv.key, kv.value])).collect::<Result<Vec<_>, _>>()?)
    });
    assert_eq!(work.wait().unwrap().value, [["n/c", "new"], ["n/f", "new"]]);
}

#[test]
fn a_compaction_during_each_attempt_is_named_as_the_cause() {
    let keyspace = new_keyspace();
    let read = keyspace.transaction(|keys| {
        keyspace.compact(put(&keyspace, "other", "").0).wait()?;
        Ok(keys.get("a")?)
    });
    assert_eq!(read.max_retries(2).wait().unwrap_err().kind(), Some(ErrorKind::Compacted));
}
