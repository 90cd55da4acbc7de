//! The keyspace: open it, write, read at a revision, watch, compact, close.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;

use crate::api::env::{Clock, Entropy};
use crate::api::error::Error;
use crate::api::reply::OpenReport;
use crate::api::types::Revision;
use crate::data_dir::{Directory, Identity};
use crate::engine::shared::Shared;
use crate::keyspace::library::key_turns::KeyTurns;
use crate::keyspace::lifecycle::open::Threads;
use crate::keyspace::lifecycle::timers::Timers;
use crate::keyspace::maintenance::auto_compaction::AutoCompactionStats;
use crate::watch::hub::Hub;

pub(crate) mod committed;
mod compaction;
pub(crate) mod kept_history;
pub(crate) mod leases;
pub(crate) mod library;
pub(crate) mod lifecycle;
pub(crate) mod maintenance;
pub(crate) mod pending;
mod reads;
pub(crate) mod server;
mod watches;
mod writes;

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
    /// The current revision.
    pub fn revision(&self) -> Revision {
        self.inner.shared.published().revision
    }

    /// Makes leases and timeouts look at the clock: for clocks that only move when told to.
    #[doc(hidden)]
    pub fn poke(&self) {
        self.inner.shared.queue.poke();
        self.inner.timers.poke();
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
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let identity = self.inner.identity;
        let revision = self.revision();
        f.debug_struct("Keyspace").field("identity", &identity).field("revision", &revision).finish_non_exhaustive()
    }
}
