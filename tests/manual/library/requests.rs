//! `get`, the short constructors and the builder of transactions.

use sternpost::reply::OpReply;
use sternpost::request::{CompareResult, KeyRange};
use sternpost::{Compare, DeleteRange, Error, Keyspace, LeaseId, Put, RangeRequest, Txn, WatchSpec};

use crate::{new_keyspace, put};

fn keys(keyspace: &Keyspace, request: RangeRequest) -> Vec<Vec<u8>> {
    keyspace.range(&request).unwrap().kvs.iter().map(|kv| kv.key.to_vec()).collect()
}

#[test]
fn get_finds_exactly_its_key_now_and_in_the_past() {
    let keyspace = new_keyspace();
    put(&keyspace, "colours", "many");
    assert_eq!(keyspace.get("colour"), Ok(None));
    let red = put(&keyspace, "colour", "red");
    let blue = put(&keyspace, "colour", "blue");
    let found = keyspace.get(String::from("colour").as_str()).unwrap().unwrap();
    assert_eq!((found.value, found.create_revision, found.mod_revision), ("blue".into(), red.0, blue.0));

    assert_eq!(keyspace.delete("colour").wait().unwrap().deleted, 1);
    assert_eq!(keyspace.delete("colour").wait().unwrap().deleted, 0);
    assert_eq!(keyspace.get("colour"), Ok(None));
    assert_eq!(keyspace.get_at("colour", red).unwrap().unwrap().value, "red");
    assert_eq!(keyspace.get_at("colour", 99), Err(Error::Future { asked: 99, current: 5 }));
    keyspace.compact(blue.0).wait().unwrap();
    assert_eq!(keyspace.get_at("colour", red), Err(Error::Compacted { asked: red.0, compacted: blue.0 }));
}

#[test]
fn an_empty_key_or_prefix_is_refused_everywhere() {
    let keyspace = new_keyspace();
    let errors = [
        keyspace.get("").err(),
        keyspace.get_at("", 1).err(),
        keyspace.delete("").wait().err(),
        Put::new("", "value").err(),
        DeleteRange::key("").err(),
        DeleteRange::prefix("").err(),
        RangeRequest::key("").err(),
        RangeRequest::prefix("").err(),
        WatchSpec::key("").err(),
        WatchSpec::prefix("").err(),
        Compare::missing("").err(),
        Compare::value("", "value").err(),
    ];
    assert!(errors.iter().all(|error| *error == Some(Error::KeyNotProvided)), "{errors:?}");
}

#[test]
fn puts_and_deletions_take_leases_and_return_previous_versions() {
    let keyspace = new_keyspace();
    for key in ["a/1", "a/2", "a0"] {
        put(&keyspace, key, "old");
    }
    let lease = keyspace.lease_grant(None, 600).wait().unwrap().id;
    let reply = keyspace.put(Put::new("a/1", "").unwrap().with_lease(lease).with_prev_kv()).wait().unwrap();
    assert_eq!(reply.prev_kv.unwrap().value, "old");

    let reply = keyspace.delete_range(DeleteRange::prefix("a/").unwrap().with_prev_kv()).wait().unwrap();
    assert_eq!(reply.prev_kvs.iter().map(|kv| kv.lease).collect::<Vec<_>>(), [lease.0, 0]);
    assert_eq!(keys(&keyspace, RangeRequest::new(KeyRange::all())), [b"a0"]);
}

#[test]
fn a_read_can_leave_out_values_or_keys() {
    let keyspace = new_keyspace();
    put(&keyspace, "a/1", "value");
    let request = RangeRequest::prefix("a/").unwrap();
    assert_eq!(keyspace.range(&request.clone().keys_only()).unwrap().kvs[0].value, "");
    let counted = keyspace.range(&request.count_only()).unwrap();
    assert_eq!((counted.count, counted.kvs.len()), (1, 0));
}

#[test]
fn after_gives_exactly_the_later_keys_of_any_range() {
    let stored: [&[u8]; 7] = [b"\0", b"a", b"a\0", b"a\0\0", b"a\xff", b"b", b"\xff\xff"];
    let keyspace = new_keyspace();
    for key in stored {
        put(&keyspace, key, "");
    }
    let singles = stored.map(|key| RangeRequest::key(key).unwrap());
    let prefixes = stored.map(|key| RangeRequest::prefix(key).unwrap());
    for request in singles.into_iter().chain(prefixes).chain([RangeRequest::new(KeyRange::all())]) {
        for last in stored.into_iter().chain([b"".as_slice(), b"ab"]) {
            let later = stored.into_iter().filter(|key| request.range.contains(key) && *key > last);
            let later: Vec<_> = later.collect();
            assert_eq!(keys(&keyspace, request.clone().after(last)), later, "{request:?} after {last:?}");
            let page = keys(&keyspace, request.clone().after(last).with_limit(2));
            assert_eq!(page, later[..later.len().min(2)]);
        }
    }
}

#[test]
fn each_condition_holds_when_its_name_says_so() {
    let keyspace = new_keyspace();
    let lease = keyspace.lease_grant(None, 600).wait().unwrap().id;
    put(&keyspace, "other", "");
    let created = put(&keyspace, "key", "old");
    let changed = keyspace.put(Put::new("key", "new").unwrap().with_lease(lease)).wait().unwrap().revision;
    let less = |condition: Compare| condition.with_result(CompareResult::Less);
    let true_and_false = [
        (Compare::missing("absent"), Compare::missing("key")),
        (Compare::exists("key"), Compare::exists("absent")),
        (Compare::value("key", "new"), Compare::value("key", "old")),
        (Compare::value("other", ""), Compare::value("absent", "")),
        (Compare::mod_revision("key", changed), Compare::mod_revision("key", created)),
        (Compare::create_revision("key", created), Compare::create_revision("key", changed)),
        (Compare::version("key", 2), Compare::version("key", 1)),
        (Compare::lease("key", lease), Compare::lease("key", LeaseId(1))),
        (Compare::version("key", 3).map(less), Compare::version("key", 2).map(less)),
    ];
    let holds = |condition: &Compare| keyspace.txn(Txn::new().when(condition.clone())).wait().unwrap().succeeded;
    for (holding, failing) in true_and_false {
        assert!(holds(holding.as_ref().unwrap()), "{holding:?}");
        assert!(!holds(failing.as_ref().unwrap()), "{failing:?}");
    }
}

#[test]
fn a_transaction_runs_one_branch_in_order_at_one_revision() -> Result<(), Error> {
    let keyspace = new_keyspace();
    put(&keyspace, "from", "coin");
    let transfer = Txn::new()
        .when(Compare::exists("from")?)
        .when(Compare::missing("to")?)
        .then(DeleteRange::key("from")?)
        .then(Txn::new().then(Put::new("to", "coin")?))
        .otherwise(RangeRequest::key("to")?);

    let moved = keyspace.txn(transfer.clone()).wait()?;
    assert!(moved.succeeded && matches!(moved.responses[..], [OpReply::DeleteRange(_), OpReply::Txn(_)]));
    assert_eq!(moved.revision.0, 3);

    let refused = keyspace.txn(transfer).wait()?;
    assert!(!refused.succeeded && matches!(&refused.responses[..], [OpReply::Range(to)] if to.kvs[0].value == "coin"));
    Ok(())
}

/// tokio makes a task yield after 128 uses of its channels, and a blocked task cannot yield.
#[tokio::test]
async fn wait_works_any_number_of_times_within_an_async_task() {
    let keyspace = new_keyspace();
    let mut watch = keyspace.watch(WatchSpec::key("key").unwrap()).unwrap();
    for _ in 0..300 {
        let revision = put(&keyspace, "key", "value");
        assert_eq!(watch.next_batch().wait().unwrap().revision, revision);
    }
}

#[test]
fn a_revision_and_a_plain_number_mix() -> Result<(), Error> {
    let keyspace = crate::new_keyspace();
    crate::put(&keyspace, "a", "1");
    let now = crate::put(&keyspace, "a", "2");
    let kv = keyspace.get("a")?.unwrap();
    assert_eq!((kv.mod_revision == now, kv.create_revision == now), (true, false));
    assert_eq!((now == kv.mod_revision, now == kv.create_revision), (true, false));
    assert!(kv.create_revision < now);
    assert!(now > kv.create_revision);

    keyspace.compact(keyspace.revision()).wait()?;
    assert!(matches!(keyspace.get_at("a", kv.create_revision), Err(Error::Compacted { .. })));
    Ok(())
}
