//! Takes a snapshot piece by piece while writes go on.
//!
//! Changes are read newest first, which makes a compaction up to the snapshot's revision harmless. Compaction drops a
//! version only if a newer one exists, and a deletion only with all older versions. So every missing version is
//! unreadable at the compacted revision that the file names, and no put in the file lacks its deletion.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::etcd::{EtcdWriter, SavedState};
use super::origin::SnapshotOrigin;
use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::options::Environment;
use crate::api::types::{Revision, RevisionPair};
use crate::keyspace::Keyspace;
use crate::offline::import::ImportedLease;
use crate::read::Sources;

/// The changes of one step, in bytes. A single change may be larger.
const STEP_BYTES: usize = 1 << 20;
/// The leases, marks or counted keys of one step.
const STEP_ROWS: usize = if cfg!(test) { 3 } else { 4096 };

/// Produces a snapshot file of the keyspace at one revision, in pieces of bounded size.
///
/// Each piece uses a new view, so a slow reader blocks no write and pins no pages. Memory: five times a piece of 1 MiB
/// or of the largest value, and 24 bytes per lease.
pub struct SnapshotStream {
    origin: SnapshotOrigin,
    state: SavedState,
    writer: EtcdWriter,
    stage: SaveStage,
    keys: u64,
    /// The marks that the file still has room for.
    marks_left: usize,
    hash: Sha256,
    /// The changes of the last step, newest first. They are encoded while the next ones are read.
    unwritten: Vec<Arc<Change>>,
    /// Pages that are hashed, and not taken yet.
    hashed: Vec<u8>,
    step_bytes: usize,
}

#[derive(Clone, Debug)]
enum SaveStage {
    /// Changes below this place remain; `None` at the beginning.
    Changes(Option<RevisionPair>),
    /// Keys from this one on remain to be counted.
    Keys(Bytes),
    /// This many leases are written.
    Leases(usize),
    /// This many leases have their time left written.
    LeasesLeft(usize),
    /// Marks after this time remain.
    Marks(Option<u64>),
    FreePages,
    Hash,
    Over,
}

impl Keyspace {
    /// Begins a snapshot at the current revision. It holds every version that can be read from the compacted revision
    /// on, the leases, alarms, users and roles, and when revisions were reached.
    pub fn snapshot(&self) -> SnapshotStream {
        SnapshotStream::new(SnapshotOrigin::open(self))
    }
}

impl SnapshotStream {
    /// Begins a snapshot of a data directory that no process has open, and changes nothing there. Changes that only the
    /// log has are kept in memory. Errors: `Io`, also if another process holds it; `Corrupt`, `LogMismatch`.
    pub fn of_directory(dir: &Path, environment: &Environment) -> Result<SnapshotStream, Error> {
        SnapshotOrigin::closed(dir, environment).map(SnapshotStream::new)
    }

    fn new((origin, mut state, sources): (SnapshotOrigin, SavedState, Sources)) -> SnapshotStream {
        state.leases.sort_unstable_by_key(|lease| lease.id.0.cast_unsigned());
        let stored = sources.sizes(state.compacted);
        SnapshotStream {
            origin,
            writer: EtcdWriter::new(&state, stored),
            state,
            stage: SaveStage::Changes(None),
            keys: 0,
            marks_left: usize::try_from(stored.marks).unwrap_or(usize::MAX),
            hash: Sha256::new(),
            unwritten: Vec::new(),
            hashed: Vec::new(),
            step_bytes: small!(STEP_BYTES, 1),
        }
    }

    /// With steps of another size.
    #[cfg(test)]
    pub(crate) fn in_steps_of(self, step_bytes: usize) -> SnapshotStream {
        SnapshotStream { step_bytes, ..self }
    }

    /// The revision of the snapshot.
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// The next piece of the file; `None` at its end. The last piece is the 32-byte SHA-256 of all others, which total
    /// a multiple of 512 bytes. Does blocking disk I/O. Errors: `Compacted` if compaction passed the snapshot's
    /// revision while no piece was taken for 30 seconds, or while puts lacked space; `Io`, `Corrupt`.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        failpoint!(SnapshotPiece, Err);
        loop {
            if self.hashed.is_empty() {
                self.take_pages();
            }
            if !self.hashed.is_empty() {
                return Ok(Some(std::mem::take(&mut self.hashed).into()));
            }
            self.stage = match self.stage.clone() {
                SaveStage::Changes(below) => self.changes(below)?,
                SaveStage::Keys(from) => self.count_keys(&from)?,
                SaveStage::Leases(done) => {
                    self.leases(done, EtcdWriter::lease).map(SaveStage::Leases).unwrap_or_else(|| {
                        self.writer.end_leases();
                        SaveStage::LeasesLeft(0)
                    })
                }
                SaveStage::LeasesLeft(done) => {
                    self.leases(done, EtcdWriter::lease_left).map_or(SaveStage::Marks(None), SaveStage::LeasesLeft)
                }
                SaveStage::Marks(behind) => self.marks(behind)?,
                SaveStage::FreePages => {
                    let ended = self.writer.pages.finish(self.step_bytes).map_err(|why| Error::corrupt("base", why))?;
                    if ended { SaveStage::Hash } else { SaveStage::FreePages }
                }
                SaveStage::Hash => {
                    self.stage = SaveStage::Over;
                    return Ok(Some(Bytes::copy_from_slice(&self.hash.finalize_reset())));
                }
                SaveStage::Over => return Ok(None),
            };
        }
    }

    /// The bytes left to send, without the hash.
    pub fn remaining_bytes(&self) -> u64 {
        self.writer.pages.remaining_bytes()
    }

    fn changes(&mut self, below: Option<RevisionPair>) -> Result<SaveStage, Error> {
        let ((sources, compacted), revision) = (self.origin.view(&self.state)?, self.state.revision);
        let end = below.unwrap_or(RevisionPair { main: revision.next(), sub: 0 });
        let step_bytes = self.step_bytes;
        let changes = self.write_beside(|| sources.changes_below(end, step_bytes))?;
        // Compacted versions that await the sweep stay out. They may have gaps, and etcd numbers versions by counting.
        let mut readable = Vec::with_capacity(changes.len());
        for change in changes.iter().rev() {
            readable.extend(sources.outlives(change, compacted)?.then(|| Arc::clone(change)));
        }
        if below.is_none() && changes.last().map_or(Revision::FIRST, |newest| newest.at.main) < revision {
            self.writer.reached(revision);
        }
        self.unwritten = readable;
        let Some(oldest) = changes.first() else {
            self.writer.end_changes(self.state.compacted, compacted);
            return Ok(SaveStage::Keys(Bytes::new()));
        };
        Ok(SaveStage::Changes(Some(oldest.at)))
    }

    /// Encodes and hashes the changes of the last step on another thread, while `read` runs.
    fn write_beside<T>(&mut self, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let write = || {
            self.unwritten.iter().for_each(|change| self.writer.change(change));
            self.take_pages();
        };
        let read = std::thread::scope(|scope| {
            std::thread::Builder::new().name("snapshot".into()).spawn_scoped(scope, write).map(|_| read())
        });
        let read = read.map_err(|error| Error::io("start a thread for a snapshot", &error))?;
        self.unwritten.clear();
        read
    }

    fn take_pages(&mut self) {
        self.hashed = self.writer.pages.take();
        self.hash.update(&self.hashed);
    }

    /// Counts by the index. A restore compares the number with the keys that the changes leave.
    fn count_keys(&mut self, from: &[u8]) -> Result<SaveStage, Error> {
        let (sources, _) = self.origin.view(&self.state)?;
        let chunk = sources.scan(from, None, RevisionPair::last_of(self.state.revision), STEP_ROWS)?;
        self.keys += chunk.found.iter().filter(|found| !found.is_tombstone()).count() as u64;
        Ok(chunk.next.map_or(SaveStage::Leases(0), SaveStage::Keys))
    }

    /// Writes the next leases. Returns how many are done, unless all are.
    fn leases(&mut self, done: usize, write: fn(&mut EtcdWriter, &ImportedLease)) -> Option<usize> {
        self.state.leases.iter().skip(done).take(STEP_ROWS).for_each(|lease| write(&mut self.writer, lease));
        Some(done + STEP_ROWS).filter(|done| *done < self.state.leases.len())
    }

    fn marks(&mut self, behind: Option<u64>) -> Result<SaveStage, Error> {
        let mut marks = self.origin.view(&self.state)?.0.marks(behind, STEP_ROWS.min(self.marks_left))?;
        marks.retain(|(_, revision)| *revision <= self.state.revision);
        marks.dedup_by_key(|(time_ms, _)| *time_ms);
        self.marks_left -= marks.len();
        marks.iter().for_each(|(time_ms, revision)| self.writer.mark(*time_ms, *revision));
        let Some((last_ms, _)) = marks.last() else {
            self.origin.release();
            self.writer.summary(&self.state, self.keys);
            return Ok(SaveStage::FreePages);
        };
        Ok(SaveStage::Marks(Some(*last_ms)))
    }
}

impl fmt::Debug for SnapshotStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotStream").field("revision", &self.revision()).finish_non_exhaustive()
    }
}
