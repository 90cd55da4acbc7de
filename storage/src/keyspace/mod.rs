//! The keyspace: open it, write, read at a revision, watch, compact, close.

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use crate::api::change::Change;
use crate::api::env::Entropy;
use crate::api::env::{Clock, SystemClock};
use crate::api::error::Error;
use crate::api::options::{Environment, Options};
use crate::api::permit::ToTheEnd;
use crate::api::reply::{Alarm, DeleteRangeReply, OpenReport, PutReply, Shrunk, Status, TxnReply};
use crate::api::request::{DeleteRange, Put, Txn};
use crate::api::types::{Revision, RevisionPair};
use crate::apply::Reply;
use crate::apply::command::{COMMAND_BYTES_MAX, Command, LARGE_COMMAND_BYTES_MAX};
use crate::apply::deferred_reads::Settled;
use crate::data_dir::{Contents, Directory, Identity};
use crate::engine::commit::deletions::DELETION_BYTES_DEFAULT;
use crate::engine::queue::{Call, QueueEnd, QueueSlot, Queued};
use crate::engine::shared::Shared;
use crate::engine::watchdog::CommandLength;
use crate::keyspace::committed::{Committed, check, pick_deleted, pick_put, pick_txn};
use crate::keyspace::library::key_turns::KeyTurns;
use crate::keyspace::lifecycle::open::{Opened, Threads};
use crate::keyspace::lifecycle::timers::Timers;
use crate::keyspace::lifecycle::{open, stalls};
use crate::keyspace::maintenance::auto_compaction::AutoCompactionStats;
use crate::keyspace::pending::{Pending, block_on};
use crate::locks::lock;
use crate::log::Log;
use crate::watch::WatchStream;
use crate::watch::hub::Hub;

pub(crate) mod committed;
pub(crate) mod kept_history;
pub(crate) mod leases;
pub(crate) mod library;
pub(crate) mod lifecycle;
pub(crate) mod maintenance;
pub(crate) mod pending;
mod reads;
pub(crate) mod server;

/// An open keyspace; clones share it.
///
/// When the last clone is dropped, it stops at once: acknowledged writes stay, and queued ones may fail with `Stopped`.
/// [`close`](Keyspace::close) finishes them first.
#[derive(Clone)]
pub struct Keyspace {
    pub(crate) inner: Arc<KeyspaceInner>,
    /// `None` in a handle that does not keep the keyspace open.
    _owner: Option<Arc<KeyspaceOwner>>,
}

/// Stops the keyspace when it is dropped.
struct KeyspaceOwner(Arc<KeyspaceInner>);

pub(crate) struct KeyspaceInner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) entropy: Arc<dyn Entropy>,
    identity: Identity,
    opened: OpenReport,
    command_bytes_max: AtomicUsize,
    held: Mutex<HeldParts>,
    /// Set before the directory is released. From then on, somebody else may change the data.
    is_closed: AtomicBool,
    /// Later refusals are those of puts that `close` has found in the queue.
    refusals_at_close: OnceLock<usize>,
    timers: Arc<Timers>,
    /// Times the pauses that a write waits for: the keyspace's clock, or the system's if that one is fixed.
    pause_clock: Arc<dyn Clock>,
    /// The unused `WritePermit`s.
    write_permits: AtomicUsize,
    turns: Arc<KeyTurns>,
    auto_compaction: Mutex<AutoCompactionStats>,
}

/// Released by `close`.
struct HeldParts {
    threads: Threads,
    compactor: Option<JoinHandle<()>>,
    directory: Directory,
}

impl Keyspace {
    /// Opens the keyspace in `dir`, creating it if `dir` is missing or holds the data of no store.
    /// [`Keyspace::builder`] does the same with defaults, and tells the refusals apart. No kept history is dropped before
    /// the first write or [`Keyspace::keep_history`].
    ///
    /// Errors, with nothing touched: `Io` if the directory is open already, foreign, unreadable or of a newer
    /// format; `Corrupt`, `LogMismatch` if it is damaged.
    pub fn open(dir: &Path, options: Options, environment: Environment) -> Result<Keyspace, Error> {
        let opened = open::open(dir, &options, DELETION_BYTES_DEFAULT, &environment)?;
        Ok(Keyspace::new(opened, &environment))
    }

    /// True if `open` would create a keyspace in `dir`, because `dir` is missing or holds the data of no store, or a
    /// creation there never ended. Changes nothing. Errors: `Io`, `Corrupt`.
    #[doc(hidden)]
    pub fn is_new(dir: &Path, environment: &Environment) -> Result<bool, Error> {
        Ok(Contents::read(environment.fs.as_ref(), dir)?.is_new())
    }

    /// Opens the keyspace in `dir` on a log that is not in the directory: shared with others, or simulated. Errors: as
    /// `open`.
    #[doc(hidden)]
    pub fn open_with_log(
        dir: &Path,
        options: Options,
        environment: Environment,
        log: Box<dyn Log>,
    ) -> Result<Keyspace, Error> {
        let opened = open::open_with_log(dir, &options, &environment, log)?;
        Ok(Keyspace::new(opened, &environment))
    }

    fn new(opened: Opened, environment: &Environment) -> Keyspace {
        let Opened { shared, hub, directory, threads, report } = opened;
        let timers = Timers::new(shared.clock.clone());
        stalls::start_watchdog(&shared, &timers);
        let (pause_clock, turn_timers) = if shared.clock.is_fixed() {
            let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
            (Arc::clone(&clock), Timers::new(clock))
        } else {
            (Arc::clone(&shared.clock), Arc::clone(&timers))
        };
        let inner = Arc::new(KeyspaceInner {
            turns: KeyTurns::new(turn_timers),
            timers,
            pause_clock,
            write_permits: AtomicUsize::new(0),
            shared,
            hub,
            entropy: environment.entropy.clone(),
            identity: directory.identity,
            opened: report,
            command_bytes_max: AtomicUsize::new(COMMAND_BYTES_MAX),
            held: Mutex::new(HeldParts { threads, compactor: None, directory }),
            is_closed: AtomicBool::new(false),
            refusals_at_close: OnceLock::new(),
            auto_compaction: Mutex::default(),
        });
        Keyspace { _owner: Some(Arc::new(KeyspaceOwner(inner.clone()))), inner }
    }

    /// A handle for futures and background work, which does not keep the keyspace open.
    pub(crate) fn unowned(&self) -> Keyspace {
        Keyspace { inner: self.inner.clone(), _owner: None }
    }

    /// Errors: `Stopped` once the keyspace is closed.
    fn check_open(&self) -> Result<(), Error> {
        if self.inner.is_closed.load(Ordering::SeqCst) { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Runs a read. Errors: `Stopped` if the keyspace is closed, or if the read fails while it is being closed.
    fn while_open<T>(&self, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        self.check_open()?;
        read().or_else(|error| self.check_open().and(Err(error)))
    }

    /// Raises the limit for one write from [`COMMAND_BYTES_MAX`] to `bytes`, at most to [`LARGE_COMMAND_BYTES_MAX`].
    /// A write above the first limit gets a frame and a segment of its own, and other writes wait for it.
    #[doc(hidden)]
    pub fn allow_commands_up_to(&self, bytes: usize) {
        self.inner.command_bytes_max.fetch_max(bytes.min(LARGE_COMMAND_BYTES_MAX), Ordering::Relaxed);
    }

    /// Writes a key. Errors: `KeyNotFound`, `LeaseNotFound`, `NoSpace`.
    pub fn put(&self, put: Put) -> Pending<PutReply> {
        self.send(Command::Put(put), pick_put)
    }

    /// Deletes a range. Errors: `TooManyOps` if its keys do not fit into [memory](crate::KeyspaceBuilder::deletion_bytes).
    pub fn delete_range(&self, delete: DeleteRange) -> Pending<DeleteRangeReply> {
        self.send(Command::DeleteRange(delete), pick_deleted)
    }

    /// Runs a transaction that may write. Errors: those of its operations, `DuplicateKey`, `TooManyOps` if it is nested
    /// too deep; nothing is applied then.
    pub fn txn(&self, txn: Txn) -> Pending<TxnReply> {
        match check(&txn) {
            Ok(()) => self.send(Command::Txn(txn, None), pick_txn),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }

    /// Makes revisions below `revision` unreadable. Replies with the store's revision. Errors: `Compacted`, `Future`.
    ///
    /// Waits until watches that are up to date have all events up to `revision`, so that compaction never deletes a
    /// version that they need. Dropping the outcome does not cancel the compaction.
    pub fn compact(&self, revision: i64) -> Pending<Revision> {
        let done = |reply| if let Reply::Done(revision, _) = reply { Some(revision) } else { None };
        let published = self.inner.shared.published().revision;
        let needed = Revision(revision).min(published);
        if self.inner.hub.reached() >= needed {
            return self.send(Command::Compact(revision), done);
        }

        let keyspace = self.unowned();
        let (sender, queued) = oneshot::channel();
        let send = move || drop(sender.send(keyspace.send(Command::Compact(revision), done)));
        let deferred = self.inner.hub.deferred.call_at(needed, Box::new(send));
        Pending::new(async move {
            deferred?;
            queued.await.map_err(|_| Error::Stopped)?.await
        })
    }

    /// Waits until the versions below `revision` are deleted from the disk. `revision` must be compacted already.
    /// Kept history stays. Blocks. Errors: `NoSpace`; the error that ended the keyspace.
    #[doc(hidden)]
    pub fn wait_swept(&self, revision: Revision) -> Result<(), Error> {
        // The sweep only visits flushed changes.
        self.flush()?;
        let shared = &self.inner.shared;
        shared.sweep_waiters.fetch_add(1, Ordering::Relaxed);
        let swept = shared.wait_for_base(|head| {
            let revision = revision.min(head.compacted);
            let is_settled = !head.retention.sweep_is_due() && !head.retention_is_due(shared.clock.monotonic());
            let swept = head.retention.swept() >= revision || (head.retention.visited() >= revision && is_settled);
            if swept {
                Some(Ok(()))
            } else {
                shared.over().or_else(|| head.disk.is_commit_blocked().then_some(Error::NoSpace)).map(Err)
            }
        });
        shared.sweep_waiters.fetch_sub(1, Ordering::Relaxed);
        swept
    }

    /// Raises (`true`) or clears an alarm. Replies with the store's revision and whether the alarm was or is raised.
    #[doc(hidden)]
    pub fn set_alarm(&self, alarm: Alarm, raised: bool) -> Pending<(Revision, bool)> {
        let done =
            |reply| if let Reply::Done(revision, concerned) = reply { Some((revision, concerned)) } else { None };
        self.send(Command::SetAlarm(alarm.member, alarm.kind, raised), done)
    }

    /// Makes every write that was acknowledged before this call visible to later reads. Costs nothing on a local log.
    /// Errors: the error that ended the keyspace; `Stopped` if it is closed.
    #[doc(hidden)]
    pub fn barrier(&self) -> Result<(), Error> {
        if self.inner.shared.sequencer.is_shared() {
            return self.caught_up().wait();
        }
        // Without its directory the keyspace still has every write, and may be their last copy.
        match self.inner.shared.failure() {
            Some(failure) if self.server().directory_loss().is_none() => Err(failure),
            _ => self.check_open(),
        }
    }

    /// The current revision.
    pub fn revision(&self) -> Revision {
        self.inner.shared.published().revision
    }

    /// Makes [`Options::recent_bytes`] an upper limit. Below it, the changes in memory take 25 % of the live data, and at
    /// least the standard size. The setting is not stored.
    #[doc(hidden)]
    pub fn size_recent_by_data(&self) {
        self.inner.shared.recent_follows_data.store(true, Ordering::Relaxed);
    }

    /// A new stream of watches.
    #[doc(hidden)]
    pub fn watch_stream(&self) -> WatchStream {
        WatchStream::open(&self.inner.hub, &self.inner.shared)
    }

    /// Reads stored changes in order, from revision `from` on up to `upto`, whole revisions, about `max_bytes` a call
    /// (one revision at least); empty when there are no more. Versions that compaction made unreachable may come along
    /// while they are stored. For hashing and export. Blocks on the disk. Errors: `Io`, `Corrupt`, `Stopped`.
    #[doc(hidden)]
    pub fn stored_changes(&self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        self.while_open(|| self.inner.shared.view().sources.changes(from, upto, max_bytes))
    }

    /// The place of the newest stored change of `key` at or below `revision`, deletions and compacted revisions
    /// included. Blocks on the disk. Errors: `Io`, `Corrupt`, `Stopped`.
    #[doc(hidden)]
    pub fn stored_version(&self, key: &[u8], revision: Revision) -> Result<Option<RevisionPair>, Error> {
        let found = self.while_open(|| self.inner.shared.view().sources.get(key, RevisionPair::last_of(revision)))?;
        Ok(found.map(|found| found.revision_pair()))
    }

    /// The revision that the store had reached at a wall-clock time, in milliseconds since 1970; `None` before the
    /// first change. Exact to a second: one mark a second at most is kept. Blocks on the disk.
    /// Errors: `Io`, `Corrupt`, `Stopped`.
    pub fn revision_at(&self, time_ms: u64) -> Result<Option<Revision>, Error> {
        if self.history().undated_at(time_ms)?.is_some() {
            return Ok(None);
        }
        Ok(self.while_open(|| self.inner.shared.view().sources.mark_at(time_ms))?.map(|(_, revision)| revision))
    }

    /// The current state.
    pub fn status(&self) -> Status {
        let head = self.inner.shared.published();
        Status {
            revision: head.revision,
            compacted: head.compacted,
            swept: head.retention.visited(),
            applied: head.position,
            digest: head.digest,
            size_bytes: head.disk.sizes().base_bytes + head.disk.sizes().log_bytes,
            used_bytes: head.used_bytes(),
            base_bytes: head.disk.sizes().base_bytes,
            base_bytes_if_rewritten: head.disk.sizes().base_bytes_if_rewritten,
            member: self.inner.identity.member,
            cluster: self.inner.identity.cluster,
            alarms: self.with_corruption(head.alarms.clone()),
            opened: self.inner.opened.clone(),
        }
    }

    /// Writes all changes in memory to the database file, and returns when that is done. If there were none, the log
    /// frees the disk space that it keeps for later. Errors: `NoSpace`; the error that ended the keyspace.
    pub fn flush(&self) -> Result<(), Error> {
        let shared = &self.inner.shared;
        let target = shared.request_flush();
        shared.wait_for_base(|head| {
            if head.sources.base.applied().position >= target {
                return Some(Ok(()));
            }
            shared.over().or_else(|| head.disk.is_commit_blocked().then_some(Error::NoSpace)).map(Err)
        })
    }

    /// Copies the live data to a new, smaller database file, and resolves when that is done. Reads and writes go on
    /// meanwhile. The copy begins after acknowledged changes are flushed and compacted versions are deleted. If a
    /// rewrite is running already, its result is the answer.
    ///
    /// Errors, with the file unchanged: `NoRoomToShrink`, `ShrinkFailed`, `Stopped`; the error that ended the keyspace.
    pub fn defragment(&self) -> Pending<Shrunk> {
        let shared = &self.inner.shared;
        let asked = shared.defragmentations.add(shared.published().position);
        shared.request_flush();
        shared.nudge();
        shared.refuse_maintenance_if_over();
        Pending::new(async move { asked.await.unwrap_or(Err(Error::Stopped)) })
    }

    /// The free bytes of the volume, including the ballast. Errors: `Io`.
    #[doc(hidden)]
    pub fn free_bytes(&self) -> Result<u64, Error> {
        self.inner.shared.base().free_bytes()
    }

    /// The time of day by which the history is dated, in milliseconds since 1970.
    #[doc(hidden)]
    pub fn wall_ms(&self) -> u64 {
        self.inner.shared.clock.wall_ms()
    }

    /// Makes leases and timeouts look at the clock: for clocks that only move when told to.
    #[doc(hidden)]
    pub fn poke(&self) {
        self.inner.shared.queue.poke();
        self.inner.timers.poke();
    }

    /// Resolves with the error that ended the keyspace or made it read-only; never if it is closed in order.
    pub async fn failed(&self) -> Error {
        self.inner.shared.failed(Shared::write_failure).await
    }

    /// For a server whose own thread has panicked: ends the keyspace, and returns the error that has ended it.
    #[doc(hidden)]
    pub fn fail_after_panic(&self) -> Error {
        self.inner.shared.panicked("server");
        self.inner.shared.failure().expect("a panic fails the keyspace")
    }

    /// Refuses new commands with `Stopped`, finishes running ones, ends watch streams, flushes, and releases the
    /// directory. Later reads fail with `Stopped`. Blocks.
    ///
    /// Errors: the error that ended the keyspace before; `NoSpace` if a put that was still queued found no space. The
    /// keyspace is closed then too. A write that failed before the call has only its own future to report that.
    pub fn close(&self) -> Result<(), Error> {
        let refusals = &self.inner.shared.refusals;
        let refused_before = *self.inner.refusals_at_close.get_or_init(|| refusals.load(Ordering::SeqCst));

        // Compactions that wait for watches must reach the queue first.
        if let Some(awaited) = self.inner.hub.deferred.last_awaited() {
            block_on(self.inner.hub.wait_for(awaited));
        }

        self.inner.end(QueueEnd::Orderly);
        let refused = (refusals.load(Ordering::SeqCst) > refused_before).then_some(Error::NoSpace);
        self.inner.shared.write_failure().or(refused).map_or(Ok(()), Err)
    }

    /// Queues a command. The future is its outcome, and reads the missing parts of the answer.
    pub(crate) fn send<T: Send + 'static>(&self, command: Command, pick: fn(Reply) -> Option<T>) -> Pending<T> {
        self.send_to(QueueSlot::IfFree, command, pick)
    }

    fn send_to<T: Send + 'static>(
        &self,
        place: QueueSlot,
        command: Command,
        pick: fn(Reply) -> Option<T>,
    ) -> Pending<T> {
        match self.submit_to(place, command, usize::MAX) {
            Ok(receiver) => Pending::new(async move { Committed::new(receiver.await, pick)?.read(&ToTheEnd) }),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }

    fn submit(
        &self,
        command: Command,
        effort_max: usize,
    ) -> Result<impl Future<Output = Result<Settled, Error>> + Send + use<>, Error> {
        self.submit_to(QueueSlot::IfFree, command, effort_max)
    }

    /// Queues a command. The future fails with `OutcomeUnknown` at the timeout, or if the committer ends while it writes.
    fn submit_to(
        &self,
        place: QueueSlot,
        command: Command,
        effort_max: usize,
    ) -> Result<impl Future<Output = Result<Settled, Error>> + Send + use<>, Error> {
        let shared = &self.inner.shared;
        if let Some(error) = shared.over() {
            return Err(self.server().directory_loss().unwrap_or(if error.is_final() {
                Error::Stopped
            } else {
                error
            }));
        }
        let bytes = command.bytes_within(self.inner.command_bytes_max.load(Ordering::Relaxed))?;
        let (reply, receiver) = oneshot::channel();
        let call = Call::new(shared.clock.monotonic());
        let length = if command.deletes_many() { CommandLength::Unbounded } else { CommandLength::Short };
        let called = Some(call.clone());
        shared.queue.push_to(place, Queued { command, bytes, effort_max, reply: Some(reply), called })?;

        let timeouts = (!shared.sequencer.is_shared()).then(|| Arc::clone(&shared.write_timeouts));
        Ok(async move {
            let settled = match timeouts {
                Some(timeouts) => timeouts.limit(&call, length, receiver).await?,
                None => receiver.await,
            };
            settled.map_err(|_| Error::OutcomeUnknown)
        })
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let identity = self.inner.identity;
        let revision = self.revision();
        f.debug_struct("Keyspace").field("identity", &identity).field("revision", &revision).finish_non_exhaustive()
    }
}

impl KeyspaceInner {
    fn end(&self, end: QueueEnd) {
        self.shared.queue.end(end);
        let mut held = lock(&self.held);
        held.threads.join(&self.shared);
        self.hub.end();
        self.timers.end();
        self.turns.end();
        if let Some(compactor) = held.compactor.take() {
            compactor.thread().unpark();
            open::join(compactor, &self.shared);
        }

        self.is_closed.store(true, Ordering::SeqCst);
        // Nothing may be written after the lock is released, not even by redb on drop. Every commit is already
        // complete.
        self.shared.base().halt();
        lock(&held.threads.monitor).release();
        held.directory.release();
    }
}

impl Drop for KeyspaceOwner {
    fn drop(&mut self) {
        if !open::is_store_thread() {
            return self.0.end(QueueEnd::Abrupt);
        }

        // A waker has dropped the task with the last handle, and this thread cannot join itself.
        let inner = self.0.clone();
        let ending = std::thread::Builder::new().name("ending".to_owned()).spawn(move || inner.end(QueueEnd::Abrupt));
        if ending.is_err() {
            self.0.shared.queue.end(QueueEnd::Abrupt);
        }
    }
}
