//! Takes a snapshot chunk by chunk while writes go on.
//!
//! Changes are read newest first, which makes a compaction up to the snapshot's revision harmless. Compaction drops a
//! version only if a newer one exists, and a deletion only with all older versions. So every missing version is
//! unreadable at the compacted revision that the file names, and no put in the file lacks its deletion.

use std::fmt;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::etcd::{EtcdWriter, SavedState};
use super::origin::SnapshotOrigin;
use super::stopped_etcd::EtcdMembers;
use crate::db::{BackwardReader, ChangeHead};
use crate::keyspace::Keyspace;
use crate::model::error::Error;
use crate::model::types::{MemberId, Revision, RevisionPair};
use crate::mvcc::read::Sources;
use crate::offline::import::ImportedLease;

/// The changes of one step, in bytes. A single change may be larger.
const STEP_BYTES: usize = 1 << 20;
/// The leases, marks or counted keys of one step.
const STEP_ROWS: usize = if cfg!(test) { 3 } else { 4096 };

/// Produces a snapshot file of the keyspace at one revision, in chunks of bounded size.
///
/// Each chunk uses a new view, so a slow reader blocks no write and pins no pages. Memory: up to 16 MiB for the numbers
/// of versions, three times a chunk of 1 MiB or of the largest value, and 24 bytes per lease.
pub struct SnapshotStream {
    origin: SnapshotOrigin,
    state: SavedState,
    pub(super) stored_revision: Revision,
    writer: EtcdWriter,
    stage: SaveStage,
    changes: BackwardReader,
    /// No change is written yet.
    is_empty: bool,
    keys: u64,
    /// Keys from this one on remain to be counted; `None` at the end.
    uncounted: Option<Bytes>,
    /// The marks that the file still has space for.
    marks_left: usize,
    /// `None` if the caller hashes.
    hash: Option<Sha256>,
    step_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
enum SaveStage {
    Changes,
    Keys,
    /// This many leases are written.
    Leases(usize),
    /// This many leases have their time left written.
    LeasesLeft(usize),
    /// Marks after this time remain.
    Marks(Option<u64>),
    FreePages,
    Hash,
}

impl Keyspace {
    /// Begins a snapshot at the current revision. It contains every version that can be read from the compacted
    /// revision on, the leases, alarms, users and roles, and when revisions were reached.
    pub fn snapshot(&self) -> SnapshotStream {
        SnapshotStream::new(SnapshotOrigin::open(self))
    }
}

impl SnapshotStream {
    pub(super) fn new((origin, mut state, sources): (SnapshotOrigin, SavedState, Sources)) -> SnapshotStream {
        state.leases.sort_unstable_by_key(|lease| lease.id.0.cast_unsigned());
        let stored = sources.sizes(state.compacted);
        SnapshotStream {
            origin,
            writer: EtcdWriter::new(&state, stored, &EtcdMembers::default()),
            changes: BackwardReader::new(RevisionPair { main: state.revision.next(), sub: 0 }),
            stored_revision: state.revision,
            state,
            stage: SaveStage::Changes,
            is_empty: true,
            keys: 0,
            uncounted: Some(Bytes::new()),
            marks_left: usize::try_from(stored.marks).unwrap_or(usize::MAX),
            hash: Some(Sha256::new()),
            step_bytes: small!(STEP_BYTES, 1),
        }
    }

    /// With steps of another size.
    #[cfg(test)]
    pub(crate) fn in_steps_of(self, step_bytes: usize) -> SnapshotStream {
        SnapshotStream { step_bytes, ..self }
    }

    /// Leaves out the last chunk. The caller must append the SHA-256 of all chunks; hashing is half of the work, so a
    /// second thread makes a snapshot faster.
    pub fn without_hash(self) -> SnapshotStream {
        SnapshotStream { hash: None, ..self }
    }

    /// Turns the snapshot into the file `member/snap/db` of an etcd with these members: it has no hash, and no alarms,
    /// which may name other members. Call it before the first chunk. Errors: as `next_piece`.
    ///
    /// Each member writes this file for itself, and all must get the same state. So the file has nothing that depends
    /// on the clock or on its writer: no ids, no creation time, no marks, and each lease has its whole TTL.
    pub fn into_etcd_database(mut self, members: &EtcdMembers) -> Result<SnapshotStream, Error> {
        let mut stored = self.origin.view(&self.state)?.0.sizes(self.state.compacted);
        stored.marks = 0;
        self.marks_left = 0;

        self.state.alarms.clear();
        self.state.leases.iter_mut().for_each(|lease| lease.remaining = lease.ttl);
        self.state = SavedState { cluster: 0, member: MemberId(0), created_ms: 0, ..self.state };

        self.writer = EtcdWriter::new(&self.state, stored, members);
        Ok(self.without_hash())
    }

    /// The ids of the cluster and the member whose snapshot this is.
    pub fn ids(&self) -> (u64, MemberId) {
        (self.state.cluster, self.state.member)
    }

    /// The revision of the snapshot.
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// The revision of its store. It is lower if the snapshot anticipates the raise after a recovery.
    pub fn stored_revision(&self) -> Revision {
        self.stored_revision
    }

    /// The revision of its users and roles.
    pub fn access_revision(&self) -> u64 {
        self.state.access.revision()
    }

    /// The next chunk of the file; `None` at its end. The last chunk is the 32-byte SHA-256 of all others, which total
    /// a multiple of 512 bytes. Does blocking disk I/O. Errors: `Compacted` if compaction passed the snapshot's
    /// revision while no chunk was taken for 30 seconds, or while puts lacked space; `Io`, `Corrupt`.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        failpoint!(SnapshotChunk, Err);
        loop {
            let pages = self.writer.pages.take();
            if !pages.is_empty() {
                self.hash.iter_mut().for_each(|hash| hash.update(&pages));
                return Ok(Some(pages.into()));
            }
            self.stage = match self.stage {
                SaveStage::Changes => self.changes()?,
                SaveStage::Keys if self.uncounted.is_none() => SaveStage::Leases(0),
                SaveStage::Keys => self.count_keys(&self.origin.view(&self.state)?.0).map(|()| SaveStage::Keys)?,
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
                SaveStage::Hash => return Ok(self.hash.take().map(|hash| Bytes::copy_from_slice(&hash.finalize()))),
            };
        }
    }

    /// The bytes left to send, without the hash.
    pub fn remaining_bytes(&self) -> u64 {
        self.writer.pages.remaining_bytes()
    }

    fn changes(&mut self) -> Result<SaveStage, Error> {
        let (sources, compacted) = self.origin.view(&self.state)?;
        let revision = self.state.revision;
        let writer = &mut self.writer;
        let is_empty = &mut self.is_empty;
        let before = self.changes.below;
        // Compacted versions that await the sweep stay out. They may have gaps, and etcd numbers versions by counting.
        let wanted = |change: ChangeHead<'_>| sources.outlives(change, compacted);
        let goes_on = sources.step_back(&mut self.changes, self.step_bytes, wanted, |change| {
            if std::mem::take(is_empty) && change.at.main < revision {
                writer.reached(revision);
            }
            writer.change(change);
        })?;
        if !goes_on {
            if self.is_empty && revision > Revision::FIRST {
                self.writer.reached(revision);
            }
            self.writer.end_changes(self.state.compacted, compacted);
            return Ok(SaveStage::Keys);
        }
        // The caller is busy with the previous chunk, and would be idle during a count at the end.
        if self.changes.below != before {
            self.count_keys(&sources)?;
        }
        Ok(SaveStage::Changes)
    }

    /// Counts some keys by the index. A restore compares the number with the keys that the changes leave.
    fn count_keys(&mut self, sources: &Sources) -> Result<(), Error> {
        let Some(from) = &self.uncounted else { return Ok(()) };
        let chunk = sources.scan(from, None, RevisionPair::last_of(self.state.revision), STEP_ROWS)?;
        self.keys += chunk.found.iter().filter(|found| !found.is_tombstone()).count() as u64;
        self.uncounted = chunk.next;
        Ok(())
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
