//! Opens a keyspace with defaults for everything that the caller does not name.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::engine::commit::deletions::DELETION_BYTES_DEFAULT;
use crate::fs::{FileSystem, RealFs, SimFs};
use crate::keyspace::Keyspace;
use crate::keyspace::lifecycle::open_error::OpenError;
use crate::keyspace::lifecycle::{open, simulated};
use crate::model::env::{Clock, SystemClock, SystemEntropy};
use crate::model::error::Error;
use crate::model::history::HistoryPolicy;
use crate::model::options::{Environment, Options};

/// The settings of a keyspace that is about to be opened; see [`Keyspace::builder`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `open`"]
pub struct KeyspaceBuilder {
    dir: PathBuf,
    environment: Environment,
    /// `None` fits them to the volume.
    options: Option<Options>,
    history: KeptHistoryChoice,
    command_bytes: usize,
    deletion_bytes: usize,
    /// The retention of automatic compaction, if it is on.
    retention: Option<Duration>,
    defers_raise: bool,
}

#[derive(Clone, Debug)]
enum KeptHistoryChoice {
    AsStored,
    Replace(Option<HistoryPolicy>),
}

impl Environment {
    /// The system's files, clock and randomness.
    pub fn system() -> Environment {
        Environment { fs: Arc::new(RealFs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) }
    }
}

impl Keyspace {
    /// Begins to open the keyspace in `dir`, or to create it there.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use storage::{HistoryPolicy, Keyspace, OpenError, Options};
    /// # let temporary = tempfile::tempdir()?;
    /// # let dir = temporary.path();
    /// let keyspace = Keyspace::builder(dir)
    ///     .options(Options { quota_bytes: Some(8 << 30), ..Options::standard() })
    ///     .history(HistoryPolicy::new(Duration::from_secs(3600)))
    ///     .open()?;
    ///
    /// assert!(matches!(Keyspace::builder(dir).open(), Err(OpenError::Locked(_))));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn builder(dir: impl AsRef<Path>) -> KeyspaceBuilder {
        KeyspaceBuilder {
            dir: dir.as_ref().to_owned(),
            environment: Environment::system(),
            options: None,
            history: KeptHistoryChoice::AsStored,
            command_bytes: 0,
            deletion_bytes: DELETION_BYTES_DEFAULT,
            retention: None,
            defers_raise: false,
        }
    }
}

impl KeyspaceBuilder {
    /// Sets the limits of memory and disk. The default is [`Options::for_directory`].
    pub fn options(self, options: Options) -> KeyspaceBuilder {
        KeyspaceBuilder { options: Some(options), ..self }
    }

    /// Sets file system, clock and randomness. The default is [`Environment::system`].
    pub fn environment(self, environment: Environment) -> KeyspaceBuilder {
        KeyspaceBuilder { environment, ..self }
    }

    /// Sets the file system alone, for example a [simulated disk](crate::fs::SimFs).
    pub fn file_system(self, fs: impl FileSystem) -> KeyspaceBuilder {
        KeyspaceBuilder { environment: Environment { fs: Arc::new(fs), ..self.environment }, ..self }
    }

    /// Sets the clock alone.
    pub fn clock(self, clock: impl Clock) -> KeyspaceBuilder {
        KeyspaceBuilder { environment: Environment { clock: Arc::new(clock), ..self.environment }, ..self }
    }

    /// Puts the keyspace on a simulated disk, for a test. It also fixes the clock, seeds the randomness from the disk's
    /// content, and chooses small buffers unless you set [`options`](KeyspaceBuilder::options).
    ///
    /// The same writes from one thread then give the same bytes, so a [crash test](crate::fs::sim::CrashTest) repeats
    /// from its seed. That holds until a background flush runs beside the writes, from 256 changes or 256 KiB on, or
    /// until a compaction, whose sweep runs in the background too.
    ///
    /// No time passes: no lease expires, and no timeout or progress event fires. For a test that needs them, pass a
    /// [`ManualClock`](crate::ManualClock) to [`clock`](KeyspaceBuilder::clock) afterwards. Only the pauses that a write
    /// waits for, as on a full store, take real time.
    pub fn simulated_disk(self, disk: &SimFs) -> KeyspaceBuilder {
        let options = Some(self.options.unwrap_or_else(|| Options::for_volume(0)));
        KeyspaceBuilder { environment: simulated::environment(disk, &self.dir), options, ..self }
    }

    /// Keeps compacted versions for [`Keyspace::history`]. The directory stores the policy.
    ///
    /// By default the stored policy stays, and drops kept history from the first write on. A new directory has none.
    pub fn history(self, policy: HistoryPolicy) -> KeyspaceBuilder {
        KeyspaceBuilder { history: KeptHistoryChoice::Replace(Some(policy)), ..self }
    }

    /// Removes the stored policy, and with it all compacted versions that the directory has kept.
    pub fn without_history(self) -> KeyspaceBuilder {
        KeyspaceBuilder { history: KeptHistoryChoice::Replace(None), ..self }
    }

    /// Raises the size limit of one write from [`COMMAND_BYTES_MAX`](crate::COMMAND_BYTES_MAX), at most to
    /// [`LARGE_COMMAND_BYTES_MAX`](crate::LARGE_COMMAND_BYTES_MAX). Other writes wait for such a large write.
    pub fn allow_commands_up_to(self, bytes: usize) -> KeyspaceBuilder {
        KeyspaceBuilder { command_bytes: bytes, ..self }
    }

    /// Limits the memory that deleted keys take until they are flushed, beyond [`Options::memtable_bytes`]. A key
    /// counts 288 bytes and its length, and more with a lease or `prev_kv`. The default is 1 GiB.
    ///
    /// A larger deletion, transaction or revocation is refused with the [number of keys that
    /// fit](Error::DeletionTooLarge). A larger lease that expires loses its keys over several revisions.
    pub fn deletion_bytes(self, bytes: usize) -> KeyspaceBuilder {
        KeyspaceBuilder { deletion_bytes: bytes, ..self }
    }

    /// Compacts the revisions that are older than `retention`, and defragments the database file, on a background
    /// thread. Current values and [kept history](KeyspaceBuilder::history) stay. The setting is not stored.
    ///
    /// - Age includes the time for which the directory was closed. A retention of zero keeps only current values.
    /// - The revisions that an open watch has yet to read stay.
    /// - A full store is compacted early, as far as the waiting puts need. The last second always stays. Puts wait up
    ///   to 3 seconds for a watch or a list that needs the revisions in their way, which then ends with `Compacted`.
    ///
    /// [`Keyspace::auto_compaction_stats`] reports the work.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use storage::Keyspace;
    /// # let dir = tempfile::tempdir()?;
    /// let keyspace = Keyspace::builder(&dir).auto_compact(Duration::from_secs(300)).open()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn auto_compact(self, retention: Duration) -> KeyspaceBuilder {
        KeyspaceBuilder { retention: Some(retention), ..self }
    }

    /// Leaves the raise after a recovery to a server, which first sets its rule for compactions.
    #[doc(hidden)]
    pub fn defer_raise(self) -> KeyspaceBuilder {
        KeyspaceBuilder { defers_raise: true, ..self }
    }

    /// Locks the directory, and recovers all acknowledged writes. Creates the keyspace if the directory is missing or
    /// holds the data of no store. Blocks on the disk.
    pub fn open(self) -> Result<Keyspace, OpenError> {
        let options = self.options.unwrap_or_else(|| Options::for_directory(self.environment.fs.as_ref(), &self.dir));
        let opened = open::open(&self.dir, &options, self.deletion_bytes, &self.environment).map_err(OpenError::of)?;
        let keyspace = Keyspace::new(opened, &self.environment);
        keyspace.server().allow_commands_up_to(self.command_bytes);
        if let KeptHistoryChoice::Replace(policy) = self.history {
            match keyspace.keep_history(policy) {
                // A full disk must not stop the open: the policy follows when there is space.
                Ok(()) | Err(Error::NoSpace) => {}
                Err(error) => return Err(OpenError::Store(error)),
            }
        }

        if !self.defers_raise {
            keyspace.server().finish_recovery().map_err(OpenError::Store)?;
        }
        if let Some(retention) = self.retention {
            keyspace.start_auto_compaction(retention, options.segment_bytes).map_err(OpenError::Store)?;
        }
        Ok(keyspace)
    }
}
