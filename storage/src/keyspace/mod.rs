//! [`Keyspace`], the public API of the MVCC store.
//!
//! Every write that changes a key makes a new revision, and keeps the key's older versions. A read sees the store at
//! one revision, a watch delivers the changes in revision order, and a compaction gives up the revisions below a chosen
//! one.
//!
//! The methods of `Keyspace` are spread over the files of this folder. The core calls lie on top:
//!
//! | file | contains |
//! |---|---|
//! | `writes.rs` | `put`, `delete_range`, `txn`; how a command reaches the committer's queue |
//! | `reads.rs` | `range`, listings, read-only transactions |
//! | `watches.rs` | `watch_stream`; `crate::engine::watch` delivers its events |
//! | `compaction.rs` | `compact`, `wait_swept` |
//! | `leases.rs` | grant, keep-alive, revoke |
//! | `handles.rs` | the handles for the calls that only a server or a test makes |
//! | `pending.rs` | `Pending`, the future that every write returns |
//! | `committed.rs` | `Committed`, a finished write whose reply still lacks its reads |
//!
//! | folder | contains |
//! |---|---|
//! | `lifecycle/` | opening, replaying the WAL, the monitor thread, closing |
//! | `maintenance/` | status, metrics, flush, defragmentation, scrub, erasure, automatic compaction |
//! | `kept_history/` | compacted versions that stay stored, and the times of revisions |
//! | `library/` | scans, optimistic updates and transactions, single watches, renewing leases |
//! | `server/` | what only a server calls: writes for a user, long lists, a member of a cluster |

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;

use crate::dir::{Directory, Identity};
use crate::engine::shared::Shared;
use crate::engine::watch::hub::Hub;
use crate::keyspace::handles::TestHooks;
use crate::keyspace::kept_history::dropped_keys::FoundDrops;
use crate::keyspace::kept_history::unswept::UnsweptKeys;
use crate::keyspace::library::key_turns::KeyTurns;
use crate::keyspace::lifecycle::open::Threads;
use crate::keyspace::lifecycle::timers::Timers;
use crate::keyspace::maintenance::auto_compaction::AutoCompactionStats;
use crate::model::env::{Clock, Entropy};
use crate::model::error::Error;
use crate::model::reply::OpenReport;
use crate::model::types::Revision;

pub(crate) mod committed;
mod compaction;
pub(crate) mod handles;
pub(crate) mod kept_history;
pub(crate) mod leases;
pub(crate) mod library;
pub(crate) mod lifecycle;
pub(crate) mod maintenance;
pub(crate) mod pending;
mod reads;
pub(crate) mod server;
pub mod typed;
mod watches;
mod writes;

/// An open keyspace. Clones are handles to the same keyspace.
///
/// When the last clone is dropped, the keyspace stops at once: acknowledged writes are durable, but queued writes may
/// fail with `Stopped`. [`close`](Keyspace::close) finishes the queued writes first.
#[derive(Clone)]
pub struct Keyspace {
    pub(crate) inner: Arc<KeyspaceInner>,
    /// `None` in a handle that does not keep the keyspace open.
    _owner: Option<Arc<KeyspaceOwner>>,
}

/// Stops the keyspace when it is dropped.
struct KeyspaceOwner(Arc<KeyspaceInner>);

pub(crate) struct KeyspaceInner {
    /// The state that all threads of the keyspace share: the queue of commands, and the published revision.
    pub(crate) shared: Arc<Shared>,
    /// Delivers published changes to the watches.
    pub(crate) hub: Arc<Hub>,
    pub(crate) entropy: Arc<dyn Entropy>,
    identity: Identity,
    opened: OpenReport,
    /// The size limit for one write.
    command_bytes_max: AtomicUsize,
    resources: Mutex<Resources>,
    /// Set before the directory's lock is released. From then on another process may change the files, so reads must
    /// fail.
    is_closed: AtomicBool,
    /// The number of puts that had been refused for lack of space when `close` was first called. If that number grows,
    /// a put that was still queued has failed, and `close` reports it.
    refusals_at_close: OnceLock<usize>,
    timers: Arc<Timers>,
    /// Times the pauses that a write waits for. It is the keyspace's clock, unless that clock is fixed: such a pause
    /// would never end, so the system's clock is used.
    pause_clock: Arc<dyn Clock>,
    /// The number of `WritePermit`s that are issued and not used yet.
    write_permits: AtomicUsize,
    /// Lets optimistic updates that conflict on a key run one after the other.
    turns: Arc<KeyTurns>,
    auto_compaction: Mutex<AutoCompactionStats>,
    unswept_keys: Mutex<UnsweptKeys>,
    found_drops: Mutex<FoundDrops>,
    /// The compacted revision before a member catches up.
    compacted_at_open: Revision,
    /// The database file has the feature `replica`.
    is_replica: bool,
}

/// The threads and the locked directory, which are released when the keyspace ends.
struct Resources {
    threads: Threads,
    compactor: Option<JoinHandle<()>>,
    directory: Directory,
}

impl Keyspace {
    /// The current revision: that of the newest change that reads can see.
    pub fn revision(&self) -> Revision {
        self.inner.shared.published().revision
    }

    /// A handle for futures and background work, which does not keep the keyspace open.
    pub(crate) fn unowned(&self) -> Keyspace {
        Keyspace { inner: self.inner.clone(), _owner: None }
    }

    /// Errors: `Stopped` once the keyspace is closed.
    fn check_open(&self) -> Result<(), Error> {
        if self.inner.is_closed.load(Ordering::SeqCst) { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Runs a read. Errors: `Stopped` if the keyspace is closed. A read that fails because the keyspace was closed
    /// during it also reports `Stopped`, instead of its own error.
    pub(crate) fn while_open<T>(&self, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        self.check_open()?;
        read().or_else(|error| self.check_open().and(Err(error)))
    }
}

impl TestHooks<'_> {
    /// Makes leases and timeouts read the clock again. Call it after advancing a manual clock.
    pub fn poke(self) {
        self.0.inner.shared.queue.poke();
        self.0.inner.timers.poke();
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let identity = self.inner.identity;
        let revision = self.revision();
        f.debug_struct("Keyspace").field("identity", &identity).field("revision", &revision).finish_non_exhaustive()
    }
}
