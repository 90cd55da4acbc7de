//! Transactions as closures. `examples/bank.rs` runs them under power cuts.

use sternpost::{Keyspace, Put, Revision, UpdateError};

use crate::{new_keyspace, put};

/// Copies `source` to `copy`, while `meddle` runs once between the read and the commit.
fn copy_beside(keyspace: &Keyspace, meddle: impl FnOnce() + Send) -> (u32, String) {
    let mut meddle = Some(meddle);
    let copy = keyspace.transaction(|keys| {
        keys.get("first")?;
        meddle.take().into_iter().for_each(|meddle| meddle());
        let value = keys.get("source")?.unwrap_or("missing".into());
        keys.put("copy", &value)?;
        Ok(String::from_utf8(value.into())?)
    });
    let reply = copy.wait().unwrap();
    (reply.conflicts, reply.value)
}

#[test]
fn it_runs_again_if_a_key_that_it_has_read_is_created_changed_deleted_or_compacted() {
    let keyspace = new_keyspace();
    let write = |value| _ = put(&keyspace, "source", value);
    assert_eq!(copy_beside(&keyspace, || write("created")), (1, "created".to_owned()));

    put(&keyspace, "copy", "");
    assert_eq!(copy_beside(&keyspace, || write("changed")), (1, "changed".to_owned()));

    put(&keyspace, "copy", "");
    assert_eq!(copy_beside(&keyspace, || drop(keyspace.delete("source").wait())), (1, "missing".to_owned()));

    put(&keyspace, "copy", "");
    let compact = || drop(keyspace.compact(put(&keyspace, "other", "").0).wait());
    assert_eq!(copy_beside(&keyspace, compact), (1, "missing".to_owned()));

    put(&keyspace, "copy", "");
    assert_eq!(copy_beside(&keyspace, || _ = put(&keyspace, "other", "")), (0, "missing".to_owned()));
}

#[test]
fn an_error_or_a_used_up_bound_writes_nothing() {
    let keyspace = new_keyspace();
    let aborted = keyspace.try_transaction(|keys| keys.put("a", "1").or(Err("store")).and(Err::<(), _>("no")));
    assert_eq!(aborted.wait(), Err(UpdateError::Aborted("no")));
    assert_eq!(keyspace.revision(), Revision(1));

    let mut calls = 0;
    let loser = keyspace.try_transaction(|keys| {
        calls += 1;
        put(&keyspace, "a", "winner");
        keys.put("a", "loser")
    });
    assert_eq!(loser.max_retries(2).wait(), Err(UpdateError::Conflict));
    assert_eq!(calls, 3);
}

#[test]
fn it_reads_its_own_writes_and_keeps_leases() {
    let keyspace = new_keyspace();
    let lease = keyspace.lease_grant(None, 600).wait().unwrap().id;
    for key in ["kept", "anew"] {
        keyspace.put(Put::new(key, "old").unwrap().with_lease(lease)).wait().unwrap();
    }

    let writes = keyspace.transaction(|keys| {
        keys.put("kept", "new")?;
        keys.delete("anew")?;
        assert_eq!((keys.get("kept")?, keys.get("anew")?), (Some("new".into()), None));
        keys.put("anew", "old")?;
        Ok(keys.put_with_lease("leased", "", lease)?)
    });
    let revision = writes.wait().unwrap().revision.0;
    let found = ["kept", "anew", "leased"].map(|key| keyspace.get(key).unwrap().unwrap());
    assert_eq!(found.map(|kv| (kv.mod_revision, kv.lease)), [(revision, lease.0), (revision, 0), (revision, lease.0)]);
}

#[test]
fn no_thread_starves_on_two_hot_keys() {
    let keyspace = new_keyspace();
    let counters = keyspace.objects::<u32>("");
    let count = || {
        let both = keyspace.transaction(|keys| {
            for name in ["a", "b"] {
                let count = counters.get_in(keys, name)?.unwrap_or(0);
                counters.put_in(keys, name, &(count + 1))?;
            }
            Ok(())
        });
        assert!(both.wait().unwrap().conflicts <= 1, "its second attempt has the turn");
    };

    std::thread::scope(|scope| (0..16).for_each(|_| drop(scope.spawn(|| (0..50).for_each(|_| count())))));
    assert_eq!(["a", "b"].map(|name| counters.get(name).unwrap().unwrap().value), [800, 800]);
}
