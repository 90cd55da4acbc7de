//! The state of a data directory that no process has open, for a snapshot. Nothing in the directory changes.

use std::path::Path;

use super::SnapshotStream;
use super::contents::imported;
use super::etcd::SavedState;
use super::origin::SnapshotOrigin;
use crate::db::DbReader;
use crate::dir::Directory;
use crate::keyspace::lifecycle::open::{check_wal, on_a_large_stack};
use crate::keyspace::lifecycle::replay;
use crate::memtable::rows::Lease;
use crate::model::error::Error;
use crate::model::options::Environment;
use crate::model::types::{MemberId, Position, Revision};
use crate::mvcc::apply::State;
use crate::mvcc::apply::recovery::RecoveredState;
use crate::mvcc::read::Sources;
use crate::offline::verify::{held_by, look_at_frames, open_read_only};
use crate::wal::{LocalWal, Wal};

/// The page cache for a closed directory, in bytes. A snapshot reads in order, which a small cache does faster.
const CACHE_BYTES: usize = 4 << 20;

/// A locked directory, with its database file and the frames that were applied to it in memory.
#[derive(Debug)]
struct ClosedKeyspace {
    directory: Directory,
    environment: Environment,
    sources: Sources,
    state: State,
    /// The record of the WAL's end is lost, and the caller takes the WAL as it is.
    is_end_overlooked: bool,
}

impl ClosedKeyspace {
    fn read(directory: Directory, environment: &Environment) -> Result<ClosedKeyspace, Error> {
        let sources = Sources::of_db(DbReader::of_file(&environment.fs, &directory.db(), CACHE_BYTES)?.into());
        let state = State::new(sources.db.tables_at_start()?);
        Ok(ClosedKeyspace { directory, environment: environment.clone(), sources, state, is_end_overlooked: false })
    }

    fn apply(&mut self, wal: &mut dyn Wal) -> Result<(), Error> {
        check_wal(wal, self.state.applied.position, self.state.applied.digest)?;
        on_a_large_stack(|| replay::in_memory(&mut self.state, &self.sources, wal))?
    }

    fn snapshot(self) -> SnapshotStream {
        let ClosedKeyspace { directory, environment, sources, mut state, .. } = self;
        let written = state.applied.revision;
        // The file cannot carry the mark of a recovery, so it gets the revision that a start would take now.
        if let Some(recovered) = state.pending_raise() {
            let now_ms = environment.clock.wall_ms();
            let current = RecoveredState { revision: written, time_ms: state.applied.time_ms };
            state.raise(&sources, state.applied.compacted.0, recovered.or_higher(current, now_ms).raised(now_ms).0);
        }

        let last_ms = state.applied.time_ms;
        let leases =
            state.leases.iter().map(|(id, row)| Lease { id: *id, ttl: row.ttl, left_ms: row.left_ms(last_ms) });
        let saved = SavedState {
            cluster: directory.identity.cluster,
            member: directory.identity.member,
            created_ms: environment.clock.wall_ms(),
            revision: state.applied.revision,
            compacted: state.applied.compacted,
            leases: leases.map(imported).collect(),
            alarms: state.alarms_asked_for(),
            access: state.access.clone(),
        };
        let origin = SnapshotOrigin::Closed { sources: sources.clone(), _locked: directory };
        let mut stream = SnapshotStream::new((origin, saved, sources));
        stream.stored_revision = written;
        stream
    }
}

impl SnapshotStream {
    /// Begins a snapshot of a single node's data directory that no process has open, and changes nothing there. Changes
    /// that only the WAL has are kept in memory. Errors: `Io`, also if another process has locked it or if it is a
    /// member's (see [`StoppedMember`]); `Corrupt`, `WalMismatch`.
    pub fn of_directory(dir: &Path, environment: &Environment) -> Result<SnapshotStream, Error> {
        let directory = Directory::open_read_only(&environment.fs, dir)?;
        if directory.identity.replicated {
            let reason = "it belongs to a member of a cluster; use `sternpost export etcd`";
            return Err(Error::other_io(format!("reading {}", dir.display()), reason));
        }
        let mut closed = ClosedKeyspace::read(directory, environment)?;
        let mut wal = open_read_only(&environment.fs, &closed.directory, Some(held_by(closed.state.applied)))?;
        closed.apply(&mut wal)?;
        Ok(closed.snapshot())
    }
}

/// The directory of a member that no process has open, locked for a snapshot.
///
/// This crate cannot read the records of a shared log. The caller turns [`StoppedMember::records`] into a log of
/// frames, and passes that to [`StoppedMember::apply`]. Every method may fail with `Io`, `Corrupt` or `WalMismatch`.
#[derive(Debug)]
pub struct StoppedMember(ClosedKeyspace);

impl StoppedMember {
    /// Locks the directory and reads its database file; `None` if the directory is a single node's.
    pub fn lock(dir: &Path, environment: &Environment) -> Result<Option<StoppedMember>, Error> {
        let directory = Directory::open_read_only(&environment.fs, dir)?;
        if !directory.identity.replicated {
            return Ok(None);
        }
        ClosedKeyspace::read(directory, environment).map(|closed| Some(StoppedMember(closed)))
    }

    /// The ids of cluster and member.
    pub fn ids(&self) -> (u64, MemberId) {
        (self.0.directory.identity.cluster, self.0.directory.identity.member)
    }

    /// The last frame that the state includes; at first, the last one in the database file.
    pub fn position(&self) -> Position {
        self.0.state.applied.position
    }

    /// Lets [`StoppedMember::records`] read a WAL whose record of its end is lost. Returns that loss, if there is one.
    pub fn overlook_lost_end(&mut self) -> Option<Error> {
        let loss = self.0.directory.wal_end().err().filter(|error| matches!(error, Error::Corrupt { .. }));
        self.0.is_end_overlooked = loss.is_some();
        loss
    }

    /// The log in `raft/`, for reading only. A torn last frame is left out, and stays on the disk.
    pub fn records(&self) -> Result<LocalWal, Error> {
        let read = if self.0.is_end_overlooked { look_at_frames } else { open_read_only };
        read(&self.0.environment.fs, &self.0.directory, None)
    }

    /// Applies the frames after [`StoppedMember::position`] in memory, and returns the revision that they reach.
    pub fn apply(&mut self, wal: &mut dyn Wal) -> Result<Revision, Error> {
        self.0.apply(wal).map(|()| self.0.state.applied.revision)
    }

    /// Begins a snapshot of all that was applied.
    pub fn snapshot(self) -> SnapshotStream {
        self.0.snapshot()
    }
}
