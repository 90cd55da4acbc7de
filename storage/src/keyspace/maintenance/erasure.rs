//! Removes the bytes of forgotten and compacted versions from the files of the data directory.
//!
//! The order matters. The sweep deletes the rows. The WAL then gives up its segments, and some become value files. The
//! defragmentation copies the living values out of those, and leaves the free pages behind.

use std::fmt;
use std::time::Duration;

use crate::keyspace::Keyspace;
use crate::model::error::Error;
use crate::model::reply::Shrunk;

/// How long the WAL and the value files may stay in use, each.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The outcome of [`Keyspace::erase_forgotten`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Erasure {
    /// That of the defragmentation of the database file.
    pub rewritten: Result<Shrunk, Error>,
    /// The files that may still have the bytes; empty after a success.
    pub remains: Vec<Remains>,
}

/// Files that were not erased. It prints as one line.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Remains {
    /// The files.
    pub files: FileKind,
    /// The reason.
    pub error: Error,
}

/// Files of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileKind {
    /// Every file.
    All,
    /// The segments of a single node.
    Wal,
    /// The segments of a member.
    SharedLog,
    /// The database file, and the value files that it points into.
    Database,
    /// Value files that the database file has given up.
    Values,
}

impl Keyspace {
    /// Replaces the WAL and the database file by new files, which lack the versions that were dropped before this call:
    /// by [`Keyspace::forget`], or by a compaction if no history keeps them. Reads and writes go on. Blocks.
    ///
    /// A member gives up the log that it keeps for others, once those that answer have it.
    pub fn erase_forgotten(&self) -> Erasure {
        if let Err(error) = self.maintenance().wait_swept(self.status().compacted) {
            return Erasure { rewritten: Err(error.clone()), remains: vec![Remains { files: FileKind::All, error }] };
        }
        let shared = &self.inner.shared;
        let wal = if shared.sequencer.is_shared() { FileKind::SharedLog } else { FileKind::Wal };
        let wal_erased = self.erase_wal();
        let retired = shared.db().value_files().retired_files();
        let rewritten = self.defragment().wait();
        let (values, values_erased) = match &rewritten {
            Err(error) => (FileKind::Database, Err(error.clone())),
            Ok(_) => {
                let removed = retired.and_then(|retired| {
                    self.wait_until("a long read or a snapshot still uses them", || {
                        Ok(!shared.db().value_files().retired_files()?.iter().any(|file| retired.contains(file)))
                    })
                });
                (FileKind::Values, removed)
            }
        };
        let steps = [(wal, wal_erased), (values, values_erased)];
        let remains = steps.into_iter().filter_map(|(files, erased)| Some(Remains { files, error: erased.err()? }));
        Erasure { rewritten, remains: remains.collect() }
    }

    fn erase_wal(&self) -> Result<(), Error> {
        let shared = &self.inner.shared;
        let below = shared.published().position.next();
        let ask = || {
            let asked = shared.requests.erasures.add(below);
            shared.queue.poke();
            asked
        };
        let mut asked = ask();
        self.wait_until("they are still needed, by a flush or by another member", || {
            let Ok(is_erased) = asked.try_recv() else { return Ok(false) };
            if is_erased? {
                return Ok(true);
            }
            self.flush()?;
            asked = ask();
            Ok(false)
        })
    }

    /// Looks until `is_done`. The wait is limited; `obstacle` is the reason that the error then gives.
    fn wait_until(&self, obstacle: &str, mut is_done: impl FnMut() -> Result<bool, Error>) -> Result<(), Error> {
        let shared = &self.inner.shared;
        let deadline = shared.clock.monotonic() + ERASURE_TIMEOUT;
        while !is_done()? {
            shared.over().map_or(Ok(()), Err)?;
            if shared.clock.monotonic() > deadline {
                return Err(Error::other_io("removing them", obstacle));
            }
            std::thread::park_timeout(LOOK_AGAIN);
        }
        Ok(())
    }
}

impl fmt::Display for Remains {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = match self.files {
            FileKind::All => "base.redb and the log",
            FileKind::Wal => "segments/",
            FileKind::SharedLog => "raft/",
            FileKind::Database => "base.redb and the files *.val",
            FileKind::Values => "the files *.val",
        };
        write!(f, "{files} ({})", self.error)
    }
}
