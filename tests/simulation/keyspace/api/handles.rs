//! What a keyspace and its futures do when one of them is dropped or closed.

use std::sync::Mutex;
use std::task::Wake;

use storage::{Error, KeyRange, RangeRequest, Txn, WatchSpec};

use super::*;

#[test]
fn only_a_keyspace_keeps_its_directory_open() {
    let machine = Machine::new();
    let keyspace = machine.builder().auto_compact(Duration::MAX).open().unwrap();
    let lease = keyspace.renewing_lease(60).wait().unwrap();
    let _watch = keyspace.watch(WatchSpec::key("a").unwrap()).unwrap();
    let revision = put(&keyspace, "a", "1");
    let _queued = (keyspace.compact(revision.0), keyspace.lease_grant(None, 60));
    let renewal = keyspace.lease_keep_alive(lease.id());
    let forget = keyspace.forget(KeyRange::all(), revision);
    let update = keyspace.update("a", |_| Some("2"));
    let permit = keyspace.reserve().wait().unwrap();
    let scan = keyspace.scan_prefix("");

    drop(keyspace);
    assert_eq!(machine.open().revision(), revision);

    assert_eq!(renewal.wait(), Err(Error::Stopped));
    assert_eq!(forget.wait(), Err(Error::Stopped));
    assert_eq!(update.wait(), Err(Error::Stopped.into()));
    assert_eq!(permit.put(Put::new("a", "3").unwrap()).wait(), Err(Error::Stopped));
    assert_eq!(scan.collect::<Vec<_>>(), [Err(Error::Stopped)]);
    assert_eq!(lease.lost().wait(), Err(Error::Stopped));
}

#[test]
fn a_closed_keyspace_refuses_reads() {
    let keyspace = Machine::new().open();
    let lease = keyspace.lease_grant(None, 60).wait().unwrap().id;
    put(&keyspace, "a", "1");
    keyspace.close().unwrap();

    let all = RangeRequest::new(KeyRange::all());
    let reads = [
        keyspace.server().barrier().err(),
        keyspace.get("a").err(),
        keyspace.server().list(&all).err(),
        keyspace.server().count_keys().err(),
        keyspace.server().read_txn(&Txn::new().then(all)).err(),
        keyspace.lease_time_to_live(lease, false).err(),
    ];
    assert_eq!(reads, [const { Some(Error::Stopped) }; 6]);
    assert_eq!(keyspace.close(), Ok(()));
}

#[test]
fn a_dropped_compaction_runs_beside_a_watch_and_before_the_close() {
    let keyspace = Machine::new().open();
    let mut watch = keyspace.watch(WatchSpec::prefix("a").unwrap()).unwrap();
    // The hub takes a while for so many events.
    let write = (0..100).fold(Txn::new(), |txn, key| txn.then(Put::new(format!("a{key}"), "").unwrap()));
    let write_and_compact = || {
        let revision = keyspace.txn(write.clone()).wait().unwrap().revision;
        drop(keyspace.compact(revision.0));
        revision
    };

    for _ in 0..30 {
        let revision = write_and_compact();
        eventually(|| keyspace.status().compacted == revision);
        assert_eq!(watch.next_batch().wait().unwrap().revision, revision);
    }

    let revision = write_and_compact();
    keyspace.close().unwrap();
    assert_eq!(keyspace.status().compacted, revision);
}

/// The task of an executor that has shut down: its waker drops it.
struct OrphanedTask {
    keyspace: Mutex<Option<Keyspace>>,
    dropped: std::sync::mpsc::Sender<()>,
}

impl Wake for OrphanedTask {
    fn wake(self: Arc<Self>) {
        drop(self.keyspace.lock().unwrap().take());
        _ = self.dropped.send(());
    }
}

#[test]
fn a_waker_may_drop_the_last_handle() {
    let machine = Machine::new();
    let keyspace = machine.open();
    let mut watch = keyspace.watch(WatchSpec::key("a").unwrap()).unwrap();
    let permit = keyspace.reserve().wait().unwrap();
    let (dropped, has_dropped) = std::sync::mpsc::channel();
    let waker = Waker::from(Arc::new(OrphanedTask { keyspace: Mutex::new(Some(keyspace)), dropped }));
    assert!(Pin::new(&mut watch).poll_next(&mut Context::from_waker(&waker)).is_pending());

    drop(permit.put(Put::new("a", "1").unwrap()));
    has_dropped.recv_timeout(Duration::from_secs(120)).unwrap();
    eventually(|| machine.builder().open().is_ok());
}
