//! What happens while a frame is on its way to the WAL: renewals and expiries that cross, answers that are lost,
//! flushes that overlap.

use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use super::*;
use crate::engine::lease_clock::KeepAlive;
use crate::tests::gate::within;
use crate::tests::space::full_disk::await_that;
use crate::wal::frame::FrameBuffer;
use crate::wal::{AppendError, MemoryWal, StoredFrame, Trick, Wal};

/// A WAL whose appends can be held up, and are counted.
#[derive(Debug)]
struct SlowWal {
    wal: MemoryWal,
    hold: Arc<Mutex<()>>,
    appends: Arc<AtomicUsize>,
}

impl Wal for SlowWal {
    fn id(&self) -> WalId {
        self.wal.id()
    }
    fn first(&self) -> Position {
        self.wal.first()
    }
    fn digest_near(&self, position: Position) -> Option<(Position, Digest)> {
        self.wal.digest_near(position)
    }
    fn end(&self) -> Position {
        self.wal.end()
    }
    fn append(&mut self, frame: &mut FrameBuffer, digest: Digest) -> Result<Position, AppendError> {
        self.appends.fetch_add(1, Ordering::SeqCst);
        drop(self.hold.lock().unwrap());
        self.wal.append(frame, digest)
    }
    fn read(&mut self, from: Position, max_bytes: usize) -> Result<Vec<StoredFrame>, Error> {
        self.wal.read(from, max_bytes)
    }
    fn trim(&mut self, below: Position) -> Result<bool, Error> {
        self.wal.trim(below)
    }
    fn size_bytes(&self) -> u64 {
        self.wal.size_bytes()
    }
}

struct Slow {
    machine: Machine,
    wal: MemoryWal,
    hold: Arc<Mutex<()>>,
    appends: Arc<AtomicUsize>,
    keyspace: Keyspace,
}

fn slow() -> Slow {
    let (machine, wal) = (Machine::new(1), MemoryWal::new(WalId(7)));
    let (hold, appends) = (Arc::default(), Arc::default());
    let slow = SlowWal { wal: wal.clone(), hold: Arc::clone(&hold), appends: Arc::clone(&appends) };
    let keyspace = open_with_wal(&dir(), small(), machine.environment(), Box::new(slow)).unwrap();
    Slow { machine, wal, hold, appends, keyspace }
}

impl Slow {
    /// Runs `meanwhile` while the append of one put is held up.
    fn during_an_append<T>(&self, first: impl FnOnce(&Keyspace), meanwhile: impl FnOnce(&Keyspace) -> T) -> T {
        let hold = self.hold.lock().unwrap();
        let before = self.appends.load(Ordering::SeqCst);
        first(&self.keyspace);
        while self.appends.load(Ordering::SeqCst) == before {
            std::thread::yield_now();
        }
        let result = meanwhile(&self.keyspace);
        drop(hold);
        result
    }
}

#[test]
fn an_expiry_does_not_reach_a_lease_that_was_granted_again_under_its_id() {
    let slow = slow();
    let id = LeaseId(5);
    slow.keyspace.lease_grant(Some(id), 10).wait().unwrap();
    let first = |keyspace: &Keyspace| drop(keyspace.put(put("a", "1")));
    let (revoked, granted) = slow.during_an_append(first, |keyspace| {
        // Both ride on the next frame, and the expiry of the first lease behind them.
        slow.machine.clock.advance(10_001);
        (keyspace.lease_revoke(id), keyspace.lease_grant(Some(id), 10))
    });
    revoked.wait().unwrap();
    granted.wait().unwrap();
    slow.keyspace.put(put("a", "2")).wait().unwrap();
    assert_eq!(slow.keyspace.leases(), [id]);
    slow.machine.clock.advance(10_001);
    assert_eq!(slow.keyspace.lease_keep_alive(id).wait(), Ok(None));
}

#[test]
fn a_keep_alive_that_finds_a_lease_run_out_while_its_renewal_is_logged_is_answered_by_the_renewal() {
    let slow = slow();
    let id = LeaseId(5);
    slow.keyspace.lease_grant(Some(id), 10).wait().unwrap();
    slow.machine.clock.advance(9_999);
    // This frame logs the time. Otherwise the append that is held could be one that does only that.
    slow.keyspace.put(put("a", "1")).wait().unwrap();
    let (sender, first_reply) = std::sync::mpsc::channel();
    let first = |keyspace: &Keyspace| {
        let keyspace = keyspace.clone();
        std::thread::spawn(move || sender.send(keyspace.lease_keep_alive(id).wait()));
    };
    let outcome = slow.during_an_append(first, |keyspace| {
        slow.machine.clock.advance(2);
        match keyspace.inner.shared.lease_clock.keep_alive(id, keyspace.inner.shared.clock.monotonic()) {
            KeepAlive::Expiring(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(first_reply.recv().unwrap(), Ok(Some(10)));
    assert!(within("the outcome", move || outcome.blocking_recv().unwrap().unwrap()));
    let keyspace = slow.keyspace.clone();
    assert_eq!(within("another renewal", move || keyspace.lease_keep_alive(id).wait()), Ok(Some(10)));
}

#[test]
fn expiries_that_a_full_log_refuses_are_neither_forgotten_nor_tried_without_a_pause() {
    let slow = slow();
    for id in 1..=20 {
        slow.keyspace.lease_grant(Some(LeaseId(id)), 10).wait().unwrap();
    }
    slow.wal.set_full(true);
    slow.machine.clock.advance(10_001);
    let keyspace = slow.keyspace.clone();
    let refused = within("a keep-alive", move || keyspace.lease_keep_alive(LeaseId(1)).wait());
    assert_eq!(refused, Err(Error::NoSpace));
    let (begun, before) = (Instant::now(), slow.appends.load(Ordering::SeqCst));
    await_that("it tries ten more times", &slow.keyspace, || slow.appends.load(Ordering::SeqCst) >= before + 10);
    assert!(begun.elapsed() > Duration::from_millis(250), "ten attempts in {:?}", begun.elapsed());
    slow.wal.set_full(false);
    let keyspace = slow.keyspace.clone();
    assert_eq!(within("a keep-alive", move || keyspace.lease_keep_alive(LeaseId(1)).wait()), Ok(None));
    let keyspace = slow.keyspace.clone();
    within("the others", move || while !keyspace.leases().is_empty() {});
}

#[test]
fn a_write_whose_fate_was_unknown_is_not_taken_for_the_next_one() {
    for calls in 0..8 {
        let slow = slow();
        slow.wal.play(Trick::Delay { calls });
        slow.wal.play(Trick::Full);
        let first = slow.keyspace.put(put("a", "first")).wait();
        let mut second = slow.keyspace.delete_range(delete("a")).wait();
        assert!(first.is_ok(), "{calls} calls: {first:?}");
        if second == Err(Error::NoSpace) {
            // The first frame arrived so early that the WAL was full only now.
            second = slow.keyspace.delete_range(delete("a")).wait();
        }
        assert_eq!(second.map(|reply| reply.deleted), Ok(1), "{calls} calls");
        let revisions: Vec<_> = history(&slow.keyspace, 2).iter().map(|change| change.is_tombstone()).collect();
        assert_eq!(revisions, [false, true], "{calls} calls");
    }
}

#[test]
fn a_log_that_stays_full_after_it_lost_an_answer_ends_the_keyspace() {
    let slow = slow();
    slow.wal.play(Trick::Delay { calls: 1_000_000 });
    (0..50).for_each(|_| slow.wal.play(Trick::Full));
    let keyspace = slow.keyspace.clone();
    assert_eq!(within("the reply", move || keyspace.put(put("a", "1")).wait()), Err(Error::OutcomeUnknown));
    assert_eq!(slow.keyspace.put(put("a", "2")).wait(), Err(Error::Stopped));
}

#[test]
fn a_process_that_was_replaced_notices_and_ends() {
    let slow = slow();
    slow.keyspace.put(put("a", "1")).wait().unwrap();
    let heir = slow.machine.after_power_cut(fs::sim::CrashStyle::KeepAll);
    let environment = heir.environment();
    let second = open_with_wal(&dir(), small(), environment, Box::new(slow.wal.clone())).unwrap();
    second.put(put("a", "2")).wait().unwrap();
    assert_eq!(slow.keyspace.put(put("a", "3")).wait(), Err(Error::OutcomeUnknown));
    let keyspace = slow.keyspace.clone();
    let error = within("the end", move || Pending::new(async move { Ok(keyspace.failed().await) }).wait().unwrap());
    assert!(matches!(error, Error::WalMismatch { .. }), "{error}");
    assert_eq!(get(&second, "a").unwrap().value, "2");
}

#[test]
fn a_request_that_an_earlier_flush_fulfils_leaves_later_writes_in_memory() {
    let options = Options { tuning: Tuning { by_turns: true, ..Tuning::STANDARD }, ..small() };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    let shared = &keyspace.inner.shared;
    keyspace.put(put("earlier", "1")).wait().unwrap();
    keyspace.hooks().freeze();
    let asked = shared.request_flush();
    keyspace.put(put("later", "2")).wait().unwrap();
    assert_eq!(keyspace.hooks().give_turn(), Some("flush"));
    assert_eq!(shared.published().sources.db.applied().position, asked);
    assert!(!keyspace.hooks().memtable_awaits_flush());
    keyspace.hooks().freeze();
    assert!(keyspace.hooks().memtable_awaits_flush());
}
