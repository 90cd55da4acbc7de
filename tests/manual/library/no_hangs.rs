//! Futures that nobody polls, and wakers that drop what they own.

use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use sternpost::fs::SimFs;
use sternpost::{DeleteRange, KeyValue, Keyspace, Options, Put, UpdateError, Watch, WatchSpec};

use crate::{builder_on, new_keyspace, put};

fn within_a_minute(work: impl FnOnce() + Send + 'static) {
    let (done, ended) = mpsc::channel();
    std::thread::spawn(move || {
        work();
        done.send(())
    });
    ended.recv_timeout(Duration::from_secs(60)).expect("it neither hangs nor panics");
}

fn poll_once(future: &mut (impl Future + Unpin)) -> bool {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

fn plus_one(current: Option<&KeyValue>) -> Option<[u8; 1]> {
    Some([current.map_or(0, |kv| kv.value[0]) + 1])
}

#[test]
fn updates_and_transactions_that_nobody_polls_block_no_other() {
    within_a_minute(|| {
        let keyspace = new_keyspace();
        let mut updates: Vec<_> = (0..10).map(|_| keyspace.update("total", plus_one)).collect();
        let mut transaction = Some(keyspace.transaction(|keys| {
            let total = keys.get("total")?.map_or(0, |value| value[0]);
            Ok(keys.put("total", [total + 1])?)
        }));
        updates.retain_mut(|update| !poll_once(update));
        transaction.take_if(poll_once);

        assert_eq!(keyspace.update("total", plus_one).wait().unwrap().conflicts, 0);
        updates.into_iter().for_each(|update| drop(update.wait().unwrap()));
        transaction.into_iter().for_each(|transaction| assert!(transaction.wait().is_ok()));
        assert_eq!(keyspace.get("total").unwrap().unwrap().value[0], 12);
    });
}

#[tokio::test]
async fn updates_of_one_key_commit_in_the_order_in_which_they_came() {
    let keyspace = new_keyspace();
    let append =
        |letter| keyspace.update("text", move |text| Some([text.map_or(&[][..], |kv| &kv.value), &[letter]].concat()));
    let busy = async {
        for _ in 0..3 {
            append(b'a').await.unwrap();
        }
    };

    keyspace.hooks().hold(true);
    let ((), second, third, ()) =
        tokio::join!(biased; busy, append(b'b'), append(b'c'), async { keyspace.hooks().hold(false) });
    assert!(second.is_ok() && third.is_ok());
    assert_eq!(keyspace.get("text").unwrap().unwrap().value, "abcaa");
}

#[test]
fn a_closure_that_updates_its_own_key_gets_a_conflict() {
    within_a_minute(|| {
        let keyspace = new_keyspace();
        let nested = keyspace.update("total", |_| keyspace.update("total", plus_one).wait().ok().map(|_| "outer"));
        assert_eq!(nested.max_retries(2).wait(), Err(UpdateError::Conflict));
    });
}

#[test]
fn reservations_that_nobody_polls_block_no_other() {
    within_a_minute(|| {
        let options = Options { queue_commands: 2, ..Options::for_volume(0) };
        let keyspace = builder_on(&SimFs::new()).options(options).open().unwrap();
        let only_permit = keyspace.reserve().wait().unwrap();
        let mut forgotten = keyspace.reserve();
        assert!(!poll_once(&mut forgotten));

        drop(only_permit);
        keyspace.reserve().wait().unwrap().put(Put::new("a", "").unwrap()).wait().unwrap();
        assert!(forgotten.wait().is_ok());
    });
}

/// An executor after its shutdown: it drops the task that is woken.
struct DropsTask(Mutex<Option<(Watch, mpsc::Sender<()>)>>);

impl Wake for DropsTask {
    fn wake(self: Arc<Self>) {
        if let Some((watch, dropped)) = self.0.lock().unwrap().take() {
            drop(watch);
            dropped.send(()).unwrap();
        }
    }
}

#[test]
fn a_waker_may_drop_its_watch() {
    for closes in [false, true] {
        within_a_minute(move || {
            let keyspace = new_keyspace();
            let mut watch = keyspace.watch(WatchSpec::key("a").unwrap()).unwrap();
            let task = Arc::new(DropsTask(Mutex::default()));
            let waker = Waker::from(Arc::clone(&task));
            assert!(pin!(watch.next_batch()).poll(&mut Context::from_waker(&waker)).is_pending());
            let (dropped, is_dropped) = mpsc::channel();
            *task.0.lock().unwrap() = Some((watch, dropped));

            if !closes {
                put(&keyspace, "a", "1");
                is_dropped.recv().unwrap();
            }
            keyspace.close().unwrap();
            assert!(task.0.lock().unwrap().is_none());
        });
    }
}

#[test]
fn a_watch_in_pieces_never_holds_a_huge_revision() {
    let keyspace = builder_on(&SimFs::new()).options(Options::for_volume(1 << 30)).open().unwrap();
    let names: Vec<String> = (0..100).map(|number| format!("big/{number:03}")).collect();
    let filled = names.iter().map(|name| put(&keyspace, name, &"x".repeat(100_000))).max().unwrap();
    let spec = WatchSpec::prefix("big/").unwrap().starting_at(filled).with_prev_kv();
    let [mut chunks, mut whole] = [(); 2].map(|()| keyspace.watch(spec.clone()).unwrap());
    chunks = chunks.in_pieces();

    let deleted = keyspace.delete_range(DeleteRange::prefix("big/").unwrap()).wait().unwrap().revision;
    let later = put(&keyspace, "big/later", "");
    assert_eq!(chunks.next_batch().wait().unwrap().revision, filled);

    let mut keys = Vec::new();
    while keys.len() < names.len() {
        let batch = chunks.next_batch().wait().unwrap();
        keys.extend(batch.events.iter().map(|event| event.key().clone()));
        assert!(batch.revision == deleted && batch.events.len() <= 6, "{} events", batch.events.len());
        assert_eq!(batch.is_partial, keys.len() < names.len());
    }
    assert_eq!(keys, names);
    assert_eq!(chunks.next_batch().wait().unwrap().revision, later);
    assert_eq!([(); 3].map(|()| whole.next_batch().wait().unwrap().events.len()), [1, 100, 1]);
}

#[test]
fn under_a_fixed_clock_an_update_that_nobody_polls_blocks_no_other() {
    within_a_minute(|| {
        let keyspace = Keyspace::builder("/data").simulated_disk(&SimFs::new()).open().unwrap();
        let mut parked = [keyspace.update("total", plus_one), keyspace.update("total", plus_one)];
        keyspace.hooks().hold(true);
        assert!(!parked.iter_mut().any(poll_once));
        keyspace.hooks().hold(false);

        assert_eq!(keyspace.update("total", plus_one).wait().unwrap().kv.unwrap().value[0], 2);
    });
}

#[test]
fn under_a_fixed_clock_a_put_on_a_full_store_gets_its_compaction() {
    within_a_minute(|| {
        let options = Options { quota_bytes: Some(4 << 20), ..Options::for_volume(0) };
        let builder = Keyspace::builder("/data").simulated_disk(&SimFs::new()).options(options);
        let keyspace = builder.auto_compact(Duration::ZERO).open().unwrap();
        for number in 0..120 {
            keyspace.put(Put::new("a", vec![number; 50_000]).unwrap()).wait().unwrap();
        }
    });
}
