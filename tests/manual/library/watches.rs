//! One watch, read with `.await` and with `wait`.

use std::pin::pin;
use std::task::{Context, Waker};

use sternpost::fs::SimFs;
use sternpost::fs::sim::{Fault, FaultKind, Op};
use sternpost::request::{Key, KeyRange, RangeEnd};
use sternpost::{DeleteRange, Error, Options, Put, Txn, WatchSpec};

use crate::{builder_on, new_keyspace, put};

#[test]
fn a_batch_is_one_whole_revision_whether_it_is_live_or_stored() -> Result<(), Error> {
    let keyspace = new_keyspace();
    let spec = WatchSpec::prefix("a/")?.with_prev_kv();
    let live = keyspace.watch(spec.clone())?;
    let first = put(&keyspace, "a/1", "one");
    put(&keyspace, "b", "not watched");
    let both = Txn::new().then(Put::new("a/2", "two")?).then(DeleteRange::key("a/1")?);
    let second = keyspace.txn(both).wait()?.revision;

    for mut watch in [live, keyspace.watch(spec.starting_at(first))?] {
        let batch = watch.next_batch().wait()?;
        assert_eq!((batch.revision, batch.events.len()), (first, 1));
        assert_eq!(batch.events[0].kv(), keyspace.get_at("a/1", first)?);
        assert_eq!(batch.events[0].prev_kv(), None);

        let batch = watch.next_batch().wait()?;
        let [created, deleted] = &batch.events[..] else { panic!("{batch:?}") };
        assert_eq!((created.key(), created.value()), (&"a/2".into(), Some(&"two".into())));
        assert_eq!((deleted.key(), deleted.value(), deleted.revision()), (&"a/1".into(), None, second));
        assert_eq!(deleted.prev_kv(), keyspace.get_at("a/1", first)?);
    }
    Ok(())
}

#[tokio::test]
async fn a_slow_reader_in_another_task_gets_every_event_once() -> Result<(), Error> {
    let options = Options { watch_queue_bytes: 1000, ..Options::for_volume(0) };
    let keyspace = builder_on(&SimFs::new()).options(options).open()?;
    let mut watch = keyspace.watch(WatchSpec::key("key")?)?;
    let mut written: Vec<_> = (0..100).map(|_| put(&keyspace, "key", "before")).collect();
    keyspace.flush()?;
    let reader = tokio::spawn(async move {
        let mut seen = Vec::new();
        while seen.len() < 200 {
            seen.push(watch.next_batch().await.unwrap().revision);
        }
        seen
    });
    for _ in 0..100 {
        written.push(keyspace.put(Put::new("key", "meanwhile")?).await?.revision);
    }
    assert_eq!(reader.await.unwrap(), written);
    Ok(())
}

#[test]
fn a_wait_that_is_given_up_loses_no_event() -> Result<(), Error> {
    let keyspace = new_keyspace();
    let mut watch = keyspace.watch(WatchSpec::key("key")?)?;
    let revision = {
        let mut given_up = pin!(watch.next_batch());
        assert!(given_up.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        put(&keyspace, "key", "value")
    };
    assert_eq!(watch.next_batch().wait()?.revision, revision);
    Ok(())
}

#[test]
fn a_watch_that_cannot_work_is_refused_at_once() -> Result<(), Error> {
    let keyspace = new_keyspace();
    let nothing = KeyRange { start: Key::new("b")?, end: RangeEnd::Before("a".into()) };
    assert_eq!(keyspace.watch(WatchSpec::new(nothing)).err(), Some(Error::WatchRangeEmpty));
    assert_eq!(keyspace.watch(WatchSpec::key("a")?.starting_at(-1)).err(), Some(Error::WatchStartNegative(-1)));
    Ok(())
}

#[test]
fn a_compacted_start_is_the_error_of_every_batch() -> Result<(), Error> {
    let keyspace = new_keyspace();
    let old = put(&keyspace, "key", "old");
    let new = put(&keyspace, "key", "new");
    keyspace.compact(new.0).wait()?;
    let mut watch = keyspace.watch(WatchSpec::key("key")?.starting_at(old))?;
    for _ in 0..2 {
        assert_eq!(watch.next_batch().wait().err(), Some(Error::Compacted { asked: old.0, compacted: new.0 }));
    }
    Ok(())
}

#[tokio::test]
async fn a_waiting_watch_ends_with_its_keyspace() -> Result<(), Error> {
    let keyspace = new_keyspace();
    let mut watch = keyspace.watch(WatchSpec::key("key")?)?;
    let (waited, closed) = tokio::join!(biased; watch.next_batch(), async { keyspace.close() });
    assert_eq!((waited.err(), closed), (Some(Error::Stopped), Ok(())));
    assert_eq!(watch.next_batch().await.err(), Some(Error::Stopped));
    assert_eq!(keyspace.watch(WatchSpec::key("key")?)?.next_batch().await.err(), Some(Error::Stopped));
    Ok(())
}

#[tokio::test]
async fn a_watch_reports_the_failure_of_the_disk() -> Result<(), Error> {
    let disk = SimFs::new();
    let keyspace = builder_on(&disk).open()?;
    let mut watch = keyspace.watch(WatchSpec::key("key")?)?;
    disk.inject(Fault::new(FaultKind::Io, 1).on(Op::Sync).lasting());
    assert!(keyspace.put(Put::new("key", "value")?).await.is_err());
    assert_eq!(watch.next_batch().await.err(), Some(keyspace.failed().await));
    Ok(())
}
