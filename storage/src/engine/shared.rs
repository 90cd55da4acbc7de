//! The state that a keyspace's threads share, above all the published revision and the data to read it from.
//!
//! A write becomes visible when the committer *publishes* its revision here. A reader takes a `View`: the revision,
//! both memtables and a reader of the database file. One lock covers all of them, so a view is always consistent. The
//! reader then works without that lock. By MVCC it ignores the versions above its revision, which writers go on adding.
//!
//! A flush publishes the new reader of the database file and removes the frozen memtable under the same lock. So no
//! view lacks a change.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::db::{Db, DbReader, Features};
use crate::engine::lease_clock::LeaseClock;
use crate::engine::maintain::requests::MaintenanceRequests;
use crate::engine::maintain::test_turns::TestTurns;
use crate::engine::pauses::Pauses;
use crate::engine::pins::RevisionPin;
use crate::engine::queue::{Queue, QueueEnd};
use crate::engine::reports::PendingReports;
use crate::engine::retention::Retention;
use crate::engine::running_lists::RunningLists;
use crate::engine::sequencer::Sequencer;
use crate::engine::space::{DataVolume, DiskUse};
use crate::engine::wall_clock::WallClock;
use crate::engine::watchdog::WriteTimeouts;
use crate::locks::{CountedCondvar, lock};
use crate::memtable::Memtable;
use crate::model::access::Access;
use crate::model::env::Clock;
use crate::model::error::Error;
use crate::model::meters::Meters;
use crate::model::options::Options;
use crate::model::reply::Alarm;
use crate::model::request::{At, RangeRequest};
use crate::model::types::{Digest, MemberId, Position, Revision, RevisionPair};
use crate::mvcc::apply::State;
use crate::mvcc::apply::recovery::RecoveredState;
use crate::mvcc::apply::time::StoreTime;
use crate::mvcc::apply::txn::{check_at, resolve_at};
use crate::mvcc::read::range::bounds;
use crate::mvcc::read::range_count::{Answer, Question, RangeCountCache, RangeCounts};
use crate::mvcc::read::{Sources, ValueCache};

/// The published state: all data that a view needs, updated atomically under one lock.
#[derive(Debug)]
pub(crate) struct Published {
    /// The current revision.
    pub(crate) revision: Revision,
    /// The compacted revision.
    pub(crate) compacted: Revision,
    /// The WAL position of the last applied frame.
    pub(crate) position: Position,
    /// The chained digest of all frames up to `position`.
    pub(crate) digest: Digest,
    /// The last Raft term that began; 0 on a single node.
    pub(crate) term: u64,
    pub(crate) time: StoreTime,
    /// What the store was recovered from, while its revision is yet to be raised.
    pub(crate) pending_raise: Option<RecoveredState>,
    /// The memtables, and the reader of the database file.
    pub(crate) sources: Sources,
    /// Cached key counts of ranges at the current revision.
    pub(crate) range_counts: RangeCountCache,
    /// The alarms raised.
    pub(crate) alarms: Vec<Alarm>,
    /// The alarms that an operator raised.
    pub(crate) alarms_asked_for: Vec<Alarm>,
    /// The limits and the use of the disk.
    pub(crate) disk: DiskUse,
    /// Decides which old versions may be deleted.
    pub(crate) retention: Retention,
    /// The past revisions that clients read.
    pub(crate) lists: RunningLists,
    /// A setting for compression that is not in the database file yet.
    pub(crate) compression_asked: Option<bool>,
    /// The features for which a command waits.
    pub(crate) features_asked: Features,
    /// The earlier readers of the database file, which views may still be using.
    earlier_readers: Vec<Weak<DbReader>>,
}

/// One consistent picture of the keyspace at a revision.
#[derive(Debug)]
pub(crate) struct View {
    /// The store's revision when the view was taken.
    pub(crate) current: Revision,
    /// The compacted revision then.
    pub(crate) compacted: Revision,
    /// The memtables, and the reader of the database file.
    pub(crate) sources: Sources,
}

/// Shared by the callers and the threads of one keyspace.
#[derive(Debug)]
pub(crate) struct Shared {
    head: Mutex<Published>,
    /// The hub's thread waits here. It is signalled after each frame that leaves it events to deliver.
    published: CountedCondvar,
    /// Signalled when the maintenance thread has work, when the database file has changed, and when the keyspace ends.
    db_changed: CountedCondvar,
    /// The users and roles. They change under the lock of `head`. So a caller that takes a view and then reads them
    /// gets permissions that are at least as new as the view.
    pub(crate) access: watch::Sender<Arc<Access>>,
    pub(crate) sequencer: Sequencer,
    /// Wakes reads that wait for a position.
    applied: Notify,
    pub(crate) queue: Queue,
    /// True if the memtables' limit follows the size of the data. `Options::memtable_bytes` is then only its upper
    /// bound.
    pub(crate) memtable_follows_data: AtomicBool,
    pub(crate) lease_clock: LeaseClock,
    pub(crate) pauses: Arc<Pauses>,
    pub(crate) write_timeouts: Arc<WriteTimeouts>,
    pub(crate) counts: RangeCounts,
    pub(crate) values: ValueCache,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) wall_clock: WallClock,
    pub(crate) meters: Meters,
    pub(crate) requests: MaintenanceRequests,
    pub(crate) reports: PendingReports,
    /// The number of commands that were refused for lack of space.
    pub(crate) refusals: AtomicUsize,
    pub(crate) volume: DataVolume,
    /// Lets a test decide when the maintenance thread runs its next task.
    pub(crate) test_turns: TestTurns,
    db: Mutex<Arc<Db>>,
    failure: OnceLock<Error>,
    /// The corruption that has ended the writes, while reads go on.
    read_only: OnceLock<Error>,
    failed: Notify,
    stopped: AtomicBool,
}

impl Shared {
    pub(crate) fn new(
        head: Published,
        options: &Options,
        sequencer: Sequencer,
        clock: Arc<dyn Clock>,
        meters: Meters,
        volume: DataVolume,
        db: Db,
    ) -> Shared {
        let pauses = Arc::new(Pauses::default());
        volume.ballast.io.time_by({
            let pauses = Arc::clone(&pauses);
            let clock = Arc::clone(&clock);
            move || pauses.running(clock.monotonic())
        });

        Shared {
            values: ValueCache::new(options, volume.member.0, head.revision),
            head: Mutex::new(head),
            published: CountedCondvar::default(),
            db_changed: CountedCondvar::default(),
            access: watch::Sender::default(),
            sequencer,
            applied: Notify::new(),
            queue: Queue::new(options.queue_commands, options.queue_bytes),
            memtable_follows_data: AtomicBool::new(false),
            lease_clock: LeaseClock::new(Arc::clone(&pauses)),
            pauses,
            write_timeouts: Arc::new(WriteTimeouts::new(Arc::clone(&clock))),
            counts: RangeCounts::default(),
            wall_clock: WallClock::new(Arc::clone(&clock)),
            clock,
            meters,
            requests: MaintenanceRequests::default(),
            reports: PendingReports::default(),
            refusals: AtomicUsize::new(0),
            volume,
            test_turns: TestTurns::new(options.tuning.by_turns),
            db: Mutex::new(Arc::new(db)),
            failure: OnceLock::new(),
            read_only: OnceLock::new(),
            failed: Notify::new(),
            stopped: AtomicBool::new(false),
        }
    }

    /// Locks the published state. Hold the guard only briefly.
    pub(crate) fn published(&self) -> MutexGuard<'_, Published> {
        lock(&self.head)
    }

    /// Publishes the effects of a frame: runs `change` under the lock, and wakes the reads that wait for its position.
    /// After a compaction it also wakes the maintenance thread, which sweeps.
    pub(crate) fn publish_frame(&self, change: impl FnOnce(&mut Published)) {
        let mut head = self.published();
        let compacted = head.compacted;
        change(&mut head);
        let compacts = head.compacted > compacted;
        drop(head);

        self.applied.notify_waiters();
        if compacts {
            self.db_changed.notify_all();
        }
    }

    /// The newest view. Published data stays readable after the keyspace has failed.
    pub(crate) fn view(&self) -> View {
        self.published().view()
    }

    /// A view for reading at a revision. Errors: `Compacted`, `Future`.
    pub(crate) fn view_at(&self, at: At) -> Result<View, Error> {
        self.published_for(at).map(|head| head.view())
    }

    /// Locks the published state for a read, and checks the read's revision. An explicit revision is recorded in
    /// `lists`, because a paginated list may ask for it again. Errors: `Compacted`, `Future`.
    fn published_for(&self, at: At) -> Result<MutexGuard<'_, Published>, Error> {
        let mut head = self.published();
        check_at(at, head.compacted, head.revision)?;
        if let At::Revision(revision @ 1..) = at {
            head.lists.record(Revision(revision), self.clock.monotonic());
        }
        Ok(head)
    }

    /// A view for a range request. If the request needs a key count at the current revision, also returns the lookup in
    /// the cache of counts, which the caller must pass to `settle`. Errors: `Compacted`, `Future`.
    pub(crate) fn view_for(&self, request: &RangeRequest) -> Result<(View, Option<Question>), Error> {
        let mut head = self.published_for(request.at)?;
        Ok((head.view(), head.ask_count(request)))
    }

    /// Caches the key count that a reader found, if the cache had asked this reader to count.
    pub(crate) fn settle(&self, question: &Question, counted: Option<i64>) {
        if let Answer::Count(ticket) = question.answer {
            self.published().range_counts.settle(&question.start, question.end.as_ref(), ticket, counted);
        }
    }

    /// The current database file. A defragmentation replaces it.
    pub(crate) fn db(&self) -> Arc<Db> {
        lock(&self.db).clone()
    }

    /// Replaces the database file with a copy at the same position. New views read the copy; existing views keep the
    /// old database file.
    pub(crate) fn replace_db(&self, copy: Db, reader: Arc<DbReader>) {
        let copy = Arc::new(copy);
        let old = {
            let mut head = self.published();
            head.set_db_reader(reader, &copy);
            std::mem::replace(&mut *lock(&self.db), copy)
        };
        old.refuse_changes();
        if self.failure().is_some() {
            self.db().refuse_changes();
        }
        self.db_changed.notify_all();
    }

    /// Lets the hub deliver the published changes.
    pub(crate) fn wake_hub(&self) {
        self.published.notify_all();
    }

    /// Wakes the maintenance thread, which checks for work and measures the free space.
    pub(crate) fn wake_maintenance(&self) {
        self.db_changed.notify_all();
    }

    /// Publishes users and roles if they changed.
    pub(crate) fn publish_access(&self, state: &State) {
        if !Arc::ptr_eq(&self.access.borrow(), &state.access) {
            self.access.send_replace(Arc::clone(&state.access));
        }
    }

    /// Publishes a change to the memtables or to the database file.
    pub(crate) fn publish_db(&self, change: impl FnOnce(&mut Published)) {
        change(&mut self.published());
        self.db_changed.notify_all();
    }

    /// Waits until `done` returns `Some`, checking after every `wake_hub`.
    pub(crate) fn wait_for_frame<T>(&self, done: impl FnMut(&Published) -> Option<T>) -> T {
        self.wait(&self.published, done)
    }

    /// Waits until `done` returns `Some`, checking after every change to the memtables or to the database file.
    pub(crate) fn wait_for_db<T>(&self, done: impl FnMut(&Published) -> Option<T>) -> T {
        self.wait(&self.db_changed, done)
    }

    /// Like `wait_for_db`, but waits for one change only, and at most for `timeout`.
    pub(crate) fn wait_for_db_at_most<T>(
        &self,
        timeout: Duration,
        mut done: impl FnMut(&Published) -> Option<T>,
    ) -> Option<T> {
        let head = self.published();
        if let Some(result) = done(&head) {
            return Some(result);
        }
        let head = self.db_changed.wait(head, Some(timeout));
        done(&head)
    }

    fn wait<T>(&self, signal: &CountedCondvar, mut done: impl FnMut(&Published) -> Option<T>) -> T {
        let mut head = self.published();
        loop {
            if let Some(result) = done(&head) {
                return result;
            }
            head = signal.wait(head, None);
        }
    }

    /// Sleeps for `timeout`. Wakes early if a memtable must be flushed, or if the keyspace ends.
    pub(crate) fn rest(&self, timeout: Duration) {
        let head = self.published();
        let busy = |head: &mut Published| head.sources.frozen.is_none() && self.over().is_none();
        drop(self.db_changed.wait_while(head, Some(timeout), busy));
    }

    /// Asks for a flush of everything that is published. Returns the position that the database file will reach.
    pub(crate) fn request_flush(&self) -> Position {
        let upto = self.published().position;
        self.queue.request_flush(upto);
        upto
    }

    /// Wakes all waiting threads to recheck their conditions.
    pub(crate) fn nudge(&self) {
        // A waiter checks its condition under this lock. So it either sees the new state, or is asleep in time for the
        // signal.
        drop(self.published());
        self.published.notify_all();
        self.applied.notify_waiters();
        self.db_changed.notify_all();
    }

    /// Ends the keyspace and keeps the first error. Further writes are refused; published data stays readable.
    pub(crate) fn fail(&self, error: Error) {
        // If the data directory is gone, report that cause instead of the operation that happened to fail first.
        let error = self.db().value_files().open_files().check_directory().err().unwrap_or(error);
        if self.failure.set(error).is_ok() {
            self.db().refuse_changes();
        }
        self.queue.end(QueueEnd::Abrupt);
        self.lease_clock.end();
        self.nudge();
        self.failed.notify_waiters();
    }

    /// Refuses all further writes with `CorruptAlarm`. Reads and watches go on.
    pub(crate) fn end_writes(&self, cause: Error) {
        self.read_only.get_or_init(|| cause);
        self.queue.end(QueueEnd::Abrupt);
        self.lease_clock.end();
        self.nudge();
        self.failed.notify_waiters();
    }

    /// The error that has ended the keyspace, or its writes.
    pub(crate) fn write_failure(&self) -> Option<Error> {
        self.failure().or_else(|| self.read_only.get().cloned())
    }

    /// Fails the keyspace after a thread panicked. An invariant is broken, so unfinished work is left untouched.
    pub(crate) fn panicked(&self, thread: &str) {
        self.db().leak_database();
        self.fail(Error::Panicked { thread: thread.to_owned() });
    }

    /// Records that the committer has exited. Only the maintenance thread may still write to the database file.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.lease_clock.end();
        self.nudge();
    }

    /// The reason why the keyspace has ended, if it has: its failure, `CorruptAlarm` or `Stopped`.
    pub(crate) fn over(&self) -> Option<Error> {
        if let Some(failure) = self.failure() {
            return Some(failure);
        }
        if self.read_only.get().is_some() {
            return Some(Error::CorruptAlarm);
        }
        if self.stopped.load(Ordering::Acquire) {
            return Some(Error::Stopped);
        }
        None
    }

    /// Refuses the pending scrubs and defragmentations, if the keyspace has ended. A request that was already answered
    /// keeps its answer, which may be the error that ended the keyspace.
    pub(crate) fn refuse_maintenance_if_over(&self) {
        if let Some(error) = self.over() {
            self.requests.scrubs.answer_all(&Err(error.clone()));
            self.requests.defragmentations.answer_all(&Err(error));
        }
    }

    /// The error that ended the keyspace, if any.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    /// Waits until a frame is published. Errors: the reason why the keyspace ended.
    pub(crate) async fn applied_up_to(&self, position: Position) -> Result<(), Error> {
        loop {
            let notified = self.applied.notified();
            if self.published().position >= position {
                return Ok(());
            }
            if let Some(error) = self.over() {
                return Err(error);
            }
            notified.await;
        }
    }

    /// True if this node renews and expires leases: it is a single node, or the leader of the last applied term.
    pub(crate) fn keeps_time(&self) -> bool {
        self.sequencer.keeps_time(self.volume.member, || self.published().term)
    }

    /// Waits until `failure` gives an error.
    pub(crate) async fn failed(&self, failure: fn(&Shared) -> Option<Error>) -> Error {
        loop {
            let notified = self.failed.notified();
            if let Some(error) = failure(self) {
                return error;
            }
            notified.await;
        }
    }
}

impl Published {
    /// The newest view.
    pub(crate) fn view(&self) -> View {
        View { current: self.revision, compacted: self.compacted, sources: self.sources.clone() }
    }

    /// Looks up the cached key count, if the request needs one at the current revision. The caller must pass the result
    /// to `Shared::settle`.
    pub(crate) fn ask_count(&mut self, request: &RangeRequest) -> Option<Question> {
        let newest = resolve_at(request.at, RevisionPair::MAX).main >= self.revision;
        if !newest || !request.counts_unread_keys() {
            return None;
        }

        let (start, end) = bounds(&request.range)?;
        let answer = self.range_counts.ask(&start, end.as_ref());
        Some(Question { start, end, answer })
    }

    /// The published state at open, before the replay.
    pub(crate) fn new(state: &State, member: MemberId, sources: Sources, disk: DiskUse) -> Published {
        let mut head = Published {
            revision: Revision::FIRST,
            compacted: Revision(-1),
            position: Position(0),
            digest: Digest::default(),
            term: 0,
            time: StoreTime::default(),
            pending_raise: None,
            disk,
            retention: Retention::new(&sources.db, state),
            lists: RunningLists::default(),
            compression_asked: None,
            features_asked: Features::NONE,
            earlier_readers: Vec::new(),
            sources,
            range_counts: RangeCountCache::default(),
            alarms: Vec::new(),
            alarms_asked_for: Vec::new(),
        };
        head.set_applied(state, member);
        head
    }

    /// Publishes the revisions, position, digest and alarms of `state`.
    pub(crate) fn set_applied(&mut self, state: &State, member: MemberId) {
        self.revision = state.applied.revision;
        self.compacted = state.applied.compacted;
        self.position = state.applied.position;
        self.digest = state.applied.digest;
        self.term = state.term();
        self.time = state.time();
        self.pending_raise = state.pending_raise();
        self.alarms = state.alarms();
        self.alarms_asked_for = state.alarms_asked_for();
        self.disk.on_applied(state, member);
        self.retention.on_applied(state);
    }

    /// Publishes a commit of the database file: new views use `reader`.
    pub(crate) fn set_db_reader(&mut self, reader: Arc<DbReader>, db: &Db) {
        self.disk.record_db(db);
        self.retention.set_db_reader(&reader);
        self.retention.record_joins(db.take_joined_gaps());
        self.earlier_readers.retain(|earlier| earlier.strong_count() > 0);
        self.earlier_readers.push(Arc::downgrade(&self.sources.db));
        self.sources.db = reader;
    }

    /// True if an earlier reader of the database file is still in use. redb cannot reuse the pages that this reader
    /// sees.
    pub(crate) fn pins_old_pages(&self) -> bool {
        self.earlier_readers.iter().any(|earlier| earlier.strong_count() > 0)
    }

    /// True if the kept history must be counted, or some of it may have to be dropped.
    pub(crate) fn retention_is_due(&self, now: Duration) -> bool {
        self.retention.age_is_due(now) || self.retention.count_is_due() || self.kept_history_demand().is_some()
    }

    /// Pins the current revision. Even a flush or sweep that is already running drops no version that it needs.
    pub(crate) fn pin(&mut self, now: Duration) -> Arc<RevisionPin> {
        self.retention.pin(self.revision, now)
    }

    /// Records that the pin's owner has made progress. Returns false if the pin has been ended.
    pub(crate) fn renew(&self, pin: &Arc<RevisionPin>, now: Duration) -> bool {
        self.retention.renew(pin, now)
    }

    /// Freezes the active memtable for flushing and starts a new one. The active memtable must be sealed.
    pub(crate) fn freeze(&mut self) {
        let next = Arc::new(Memtable::default());
        self.sources.frozen = Some(std::mem::replace(&mut self.sources.active, next));
    }
}
