//! Updates of one key.

use storage::{Error, KeyValue, UpdateError};

use super::*;

fn add_one(current: Option<&KeyValue>) -> Option<String> {
    let count: u32 = current.map_or(0, |kv| str::from_utf8(&kv.value).unwrap().parse().unwrap());
    Some((count + 1).to_string())
}

#[test]
fn threads_and_tasks_lose_no_increment_and_need_no_retry() {
    let keyspace = Machine::new().open();
    let update = || keyspace.update("count", add_one).max_retries(0);

    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| (0..100).for_each(|_| drop(update().wait().unwrap())));
        }
        run(async {
            for task in (0..200).map(|_| tokio::spawn(update())).collect::<Vec<_>>() {
                task.await.unwrap().unwrap();
            }
        });
    });
    assert_eq!(keyspace.get("count").unwrap().unwrap().value, "500");
}

#[test]
fn an_update_creates_keeps_the_lease_and_deletes() {
    let keyspace = Machine::new().open();
    let check = |value: Option<&'static str>| {
        let before = keyspace.get("a").unwrap();
        let reply = keyspace.update("a", |_| value).wait().unwrap();
        assert!(reply.changed());
        assert_eq!((&reply.prev_kv, &reply.kv), (&before, &keyspace.get("a").unwrap()));

        // The same value again does not reach the log.
        let logged = keyspace.status().applied;
        let again = keyspace.update("a", |_| value).wait().unwrap();
        assert_eq!((again.changed(), again.revision, keyspace.status().applied), (false, reply.revision, logged));
        reply.kv
    };

    assert_eq!(check(Some("")).unwrap().value, "");
    let lease = keyspace.lease_grant(None, 60).wait().unwrap().id;
    keyspace.put(Put::new("a", "1").unwrap().with_lease(lease)).wait().unwrap();
    assert_eq!(check(Some("2")).unwrap().lease, lease.0);
    assert_eq!(check(None), None);
}

#[test]
fn a_write_in_between_costs_one_retry_up_to_the_bound() {
    let keyspace = Machine::new().open();
    let disturbed = |mut values: std::ops::Range<u32>| {
        let update = keyspace.update("count", |current| {
            if let Some(value) = values.next() {
                put(&keyspace, "count", value.to_string());
            }
            add_one(current)
        });
        update.max_retries(2).wait()
    };

    let reply = disturbed(10..12).unwrap();
    assert_eq!((reply.conflicts, reply.kv.unwrap().value), (2, "12".into()));
    assert_eq!(disturbed(20..30), Err(UpdateError::Conflict));
    assert_eq!(keyspace.get("count").unwrap().unwrap().value, "22");
}

#[test]
fn a_failed_or_dropped_update_lets_the_next_one_run() {
    let keyspace = Machine::new().open();
    assert_eq!(keyspace.update("", add_one).wait(), Err(UpdateError::Store(Error::KeyNotProvided)));
    assert_eq!(keyspace.try_update("a", |_| Err::<Option<&str>, _>(7)).wait(), Err(UpdateError::Aborted(7)));

    keyspace.hooks().hold(true);
    assert!(poll_once(&mut keyspace.update("a", add_one)).is_pending());
    keyspace.hooks().hold(false);
    assert_eq!(keyspace.update("a", add_one).wait().unwrap().kv.unwrap().value, "2");
}
