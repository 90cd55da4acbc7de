//! The calls that open a keyspace. `open.rs` does their work.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock};

use crate::db::Feature;
use crate::engine::commit::deletions::DELETION_BYTES_DEFAULT;
use crate::keyspace::library::key_turns::KeyTurns;
use crate::keyspace::lifecycle::open::{self, Opened};
use crate::keyspace::lifecycle::stalls;
use crate::keyspace::lifecycle::timers::Timers;
use crate::keyspace::{Keyspace, KeyspaceInner, KeyspaceOwner, Resources};
use crate::model::env::{Clock, SystemClock};
use crate::model::error::Error;
use crate::model::options::{Environment, Options};
use crate::mvcc::apply::command::COMMAND_BYTES_MAX;
use crate::wal::Wal;

/// Opens the keyspace in `dir` on a WAL that is not in the directory: shared with others, or simulated. Errors: as
/// [`Keyspace::open`].
pub fn open_with_wal(
    dir: &Path,
    options: Options,
    environment: Environment,
    wal: Box<dyn Wal>,
) -> Result<Keyspace, Error> {
    let opened = open::open_with_wal(dir, &options, &environment, wal)?;
    Ok(Keyspace::new(opened, &environment))
}

impl Keyspace {
    /// Opens the keyspace in `dir`. Creates it if `dir` is missing, or contains no store's data. [`Keyspace::builder`]
    /// does the same with defaults, and has an error type that tells the causes apart. No kept history is dropped
    /// before the first write or [`Keyspace::keep_history`].
    ///
    /// Errors, with nothing changed: `Locked`, `ForeignDirectory`, `NewerFormat`; `Io` if it is unreadable;
    /// `Corrupt` or `WalMismatch` if its data is corrupt.
    pub fn open(dir: &Path, options: Options, environment: Environment) -> Result<Keyspace, Error> {
        let opened = open::open(dir, &options, DELETION_BYTES_DEFAULT, &environment)?;
        let keyspace = Keyspace::new(opened, &environment);
        keyspace.server().finish_recovery()?;
        Ok(keyspace)
    }

    pub(in crate::keyspace) fn new(opened: Opened, environment: &Environment) -> Keyspace {
        let Opened { shared, hub, directory, threads, report } = opened;
        let timers = Timers::new(shared.clock.clone());
        stalls::start_watchdog(&shared, &timers);
        let (pause_clock, turn_timers) = if shared.clock.is_fixed() {
            let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
            (Arc::clone(&clock), Timers::new(clock))
        } else {
            (Arc::clone(&shared.clock), Arc::clone(&timers))
        };
        let compacted_at_open = shared.published().compacted;
        let is_replica = shared.published().sources.db.has_feature(Feature::Replica);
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
            resources: Mutex::new(Resources { threads, compactor: None, directory }),
            is_closed: AtomicBool::new(false),
            refusals_at_close: OnceLock::new(),
            auto_compaction: Mutex::default(),
            unswept_keys: Mutex::default(),
            found_drops: Mutex::default(),
            compacted_at_open,
            is_replica,
        });

        // The clock may outlive the keyspace, and must not keep its files open.
        let woken = Arc::downgrade(&inner);
        environment.clock.on_advance(Box::new(move || {
            if let Some(inner) = woken.upgrade() {
                Keyspace { inner, _owner: None }.hooks().poke();
            }
        }));
        Keyspace { _owner: Some(Arc::new(KeyspaceOwner(inner.clone()))), inner }
    }
}
