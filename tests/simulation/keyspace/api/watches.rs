//! A watch as a stream and as an iterator, with timeouts and progress.

use storage::{Error, WatchBatch, WatchSpec};

use super::*;

fn spec() -> WatchSpec {
    WatchSpec::key("a").unwrap()
}

#[test]
fn stream_and_iterator_give_all_batches_and_then_the_error_once() {
    let keyspace = Machine::new().open();
    let watch = || keyspace.watch(spec()).unwrap();
    let mut both: [Box<dyn Iterator<Item = Result<WatchBatch, Error>>>; 2] =
        [Box::new(items(watch())), Box::new(watch().into_iter())];

    std::thread::scope(|scope| {
        scope.spawn(|| (0..100).for_each(|_| _ = put(&keyspace, "a", "")));
        for batches in &mut both {
            assert!(batches.take(100).map(|batch| batch.unwrap().revision.0).eq(2..102));
        }
    });

    keyspace.close().unwrap();
    for batches in both {
        assert_eq!(batches.map(Result::unwrap_err).collect::<Vec<_>>(), [Error::Stopped]);
    }
}

#[test]
fn a_timeout_wakes_its_caller_and_loses_no_event() {
    let keyspace = open_with(never_flushing());
    let mut watch = keyspace.watch(spec()).unwrap();
    assert!(watch.next_batch_timeout(Duration::from_millis(20)).wait().unwrap().is_none());
    assert!(run(watch.next_batch_timeout(Duration::from_millis(20))).unwrap().is_none());

    let mut next = watch.next_batch_timeout(Duration::MAX);
    assert!(poll_once(&mut next).is_pending());
    let revision = put(&keyspace, "a", "");
    assert_eq!(next.wait().unwrap().unwrap().revision, revision);
}

#[test]
fn a_quiet_watch_reports_the_revision_of_the_store_once_per_interval() {
    let machine = Machine::new();
    let keyspace = machine.open();
    let mut watch = keyspace.watch(spec().starting_at(2)).unwrap().with_progress(Duration::from_secs(10));
    let mut report = || {
        machine.pass(&keyspace, 9);
        assert!(poll_once(&mut watch.next_batch()).is_pending());
        machine.pass(&keyspace, 1);
        let batch = watch.next_batch().wait().unwrap();
        assert!(batch.is_progress());
        batch.revision
    };

    assert_eq!(report(), Revision(1));
    let other = put(&keyspace, "other", "");
    eventually(|| report() == other);
}

#[test]
fn progress_never_passes_an_event_of_a_lagging_watch() {
    let keyspace = open_with(Options { watch_queue_bytes: 1, ..never_flushing() });
    let write = || (0..200).for_each(|_| _ = ["other", "a"].map(|key| put(&keyspace, key, [0; 4000])));
    write();

    std::thread::scope(|scope| {
        scope.spawn(write);
        let mut watch = keyspace.watch(spec().starting_at(1)).unwrap().with_progress(Duration::ZERO);
        let mut next_event = 3;
        while next_event <= 801 {
            let batch = watch.next_batch().wait().unwrap();
            if batch.is_progress() {
                assert!((next_event - 2..next_event).contains(&batch.revision.0), "{batch:?} before {next_event}");
                std::thread::yield_now();
            } else {
                assert_eq!(batch.revision.0, next_event);
                next_event += 2;
            }
        }
    });
}

#[test]
fn progress_names_no_revision_of_the_future() {
    let machine = Machine::new();
    let keyspace = machine.open();
    let mut watch = keyspace.watch(spec().starting_at(4)).unwrap().with_progress(Duration::from_secs(10));
    machine.pass(&keyspace, 10);
    assert!(poll_once(&mut watch.next_batch()).is_pending());

    let [_, reached] = ["1", "2"].map(|value| put(&keyspace, "other", value));
    eventually(|| {
        machine.pass(&keyspace, 10);
        poll_once(&mut watch.next_batch()).map_ok(|batch| batch.revision) == Poll::Ready(Ok(reached))
    });
}
