//! Notices a stalled disk, and times out the writes that wait for it. It touches no file, so it never hangs itself.
//!
//! The one rule: the disk is stalled while a read, write or fsync has been running for [`DiskWait::STALL`]. A single
//! node, a member and the library all ask `oldest_disk_wait`.
//!
//! A write has no timer of its own. Each check wakes the callers that wait, and they compare their age with
//! `WRITE_TIMEOUT`. A caller that gives up withdraws its write, and the committer drops it unless it has begun. The
//! writes of a member wait for a quorum, so its server times them out, and the planner drops them.

use std::fmt;
use std::future::poll_fn;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Notify;

use crate::engine::queue::WaitingCaller;
use crate::engine::shared::Shared;
use crate::model::env::Clock;
use crate::model::error::Error;

/// etcd's timeout for a request.
const WRITE_TIMEOUT: Duration = Duration::from_secs(7);

/// A call to the disk that has not returned.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskWait {
    /// The kind of call, such as `fsync`.
    pub operation: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// How long it has been running, without the pauses of the process.
    pub age: Duration,
}

impl DiskWait {
    /// The disk is stalled while a call is this old.
    pub const STALL: Duration = Duration::from_secs(5);

    /// True if the disk is stalled.
    pub fn is_stall(&self) -> bool {
        self.age >= DiskWait::STALL
    }
}

impl fmt::Display for DiskWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DiskWait { operation, path, age } = self;
        write!(f, "the {operation} of {} has not finished after {} s", path.display(), age.as_secs())
    }
}

/// How long a command takes on a sound disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandLength {
    Short,
    /// It may delete millions of keys, so it times out only while the disk is stalled.
    Unbounded,
}

/// Decides when the callers of a keyspace with its own WAL stop waiting.
#[derive(Debug)]
pub(crate) struct WriteTimeouts {
    clock: Arc<dyn Clock>,
    /// The callers are a server's clients: a write times out whatever delays it, and is withdrawn if its client leaves.
    serves_clients: AtomicBool,
    is_disk_stalled: AtomicBool,
    looked: Notify,
}

/// Withdraws a write when it is dropped, if it has a call.
struct Withdrawal<'a>(Option<&'a WaitingCaller>);

impl WriteTimeouts {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> WriteTimeouts {
        WriteTimeouts { clock, serves_clients: false.into(), is_disk_stalled: false.into(), looked: Notify::new() }
    }

    pub(crate) fn serve_clients(&self) {
        self.serves_clients.store(true, Ordering::Relaxed);
    }

    /// Waits for the outcome of a call. Errors: `OutcomeUnknown` after the timeout.
    pub(crate) async fn limit<T>(
        &self,
        call: &WaitingCaller,
        length: CommandLength,
        outcome: impl Future<Output = T>,
    ) -> Result<T, Error> {
        let serves_clients = self.serves_clients.load(Ordering::Relaxed);
        let always_applies = serves_clients && length == CommandLength::Short;
        let mut on_drop = Withdrawal(serves_clients.then_some(call));
        let mut outcome = pin!(outcome);
        let mut looked = pin!(self.looked.notified());

        let ready = poll_fn(|context| {
            if let Poll::Ready(outcome) = outcome.as_mut().poll(context) {
                return Poll::Ready(Some(outcome));
            }
            while looked.as_mut().poll(context).is_ready() {
                looked.set(self.looked.notified());
            }

            let applies = always_applies || self.is_disk_stalled.load(Ordering::SeqCst);
            if applies && self.clock.monotonic() >= call.at + WRITE_TIMEOUT { Poll::Ready(None) } else { Poll::Pending }
        })
        .await;

        on_drop.0 = ready.is_none().then_some(call);
        ready.ok_or(Error::OutcomeUnknown)
    }
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        if let Some(call) = self.0 {
            call.withdraw();
        }
    }
}

impl Shared {
    /// The call to the disk that has been running longest, however young it is.
    pub(crate) fn oldest_disk_wait(&self) -> Option<DiskWait> {
        let (operation, path, age) = self.volume.ballast.io.oldest()?;
        Some(DiskWait { operation, path: path.to_path_buf(), age })
    }

    /// Call this once per `BEAT_INTERVAL`, on one thread that never waits for the disk.
    pub(crate) fn check_for_stall(&self) {
        let now = self.clock.monotonic();
        if self.clock.is_real_time() {
            self.pauses.beat(now);
        }

        let stall = self.oldest_disk_wait().filter(DiskWait::is_stall);
        let is_stalled = stall.is_some();
        self.write_timeouts.is_disk_stalled.store(is_stalled, Ordering::SeqCst);
        // A wake ends the caller's turn at its keys, so there is none unless a write can time out.
        if is_stalled || self.write_timeouts.serves_clients.load(Ordering::Relaxed) {
            self.write_timeouts.looked.notify_waiters();
        }
        if !is_stalled {
            return;
        }

        // Otherwise they would fill the queue.
        self.queue.drop_commands(|queued| queued.is_withdrawn(now));
        if self.sequencer.is_shared() && stall.is_some_and(|wait| wait.path.starts_with(self.db().value_files().dir()))
        {
            // A renewal still needs the WAL with checkpoints, or if its client must log in first.
            self.lease_clock.extend_all(now);
        }
    }
}
