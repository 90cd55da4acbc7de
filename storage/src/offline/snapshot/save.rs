//! Takes a snapshot piece by piece while writes go on.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::format::{self, CHANGE_OVERHEAD, RaisedAlarm, SnapshotEnd, SnapshotHead, TimeMark};
use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::reply::Alarm;
use crate::api::request::{At, Content, KeyRange, RangeRequest};
use crate::api::types::{Revision, RevisionPair};
use crate::keyspace::Keyspace;
use crate::recent::rows::Lease;

/// The target size of a block of changes, in bytes of keys and values. A single change may be larger.
const BLOCK_BYTES: usize = 512 << 10;
/// The most leases or marks in a block.
const BLOCK_LEASES: usize = 10_000;

/// Produces a snapshot file of the keyspace at one revision, in pieces of bounded size.
///
/// Each piece uses a new view, so a slow reader blocks nothing and pins no pages. Memory: one piece, and 24 bytes per
/// lease.
pub struct SnapshotStream {
    keyspace: Keyspace,
    revision: Revision,
    leases: Vec<Lease>,
    alarms: Vec<RaisedAlarm>,
    stage: Stage,
    /// The number of the next block.
    number: u32,
    end: SnapshotEnd,
    hash: Sha256,
    sent: u64,
    expected: u64,
    block_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Head,
    /// This many leases were sent.
    Leases(usize),
    /// Marks after this time remain to be sent.
    Marks(Option<u64>),
    /// Changes below this place remain to be sent.
    Changes(RevisionPair),
    Hash,
    Over,
}

impl SnapshotStream {
    pub(super) fn new(keyspace: &Keyspace) -> SnapshotStream {
        let shared = &keyspace.inner.shared;
        // Read both under one lock: leases change only together with the published state.
        let head = shared.head();
        let leases = shared.lessor.all(shared.clock.monotonic());
        let (used, sources) = (head.data_bytes(), head.sources.clone());
        let (revision, raised) = (head.revision, head.alarms_asked_for.clone());
        drop(head);
        let member = keyspace.status().member;
        let alarm =
            |alarm: &Alarm| RaisedAlarm { member: Some(alarm.member).filter(|of| *of != member), kind: alarm.kind };
        let mut alarms: Vec<RaisedAlarm> = raised.iter().map(alarm).collect();
        alarms.sort_unstable();
        let expected =
            used + sources.changes_stored() * CHANGE_OVERHEAD as u64 + (leases.len() * format::LEASE_LEN) as u64;
        SnapshotStream {
            keyspace: keyspace.clone(),
            revision,
            leases,
            alarms,
            stage: Stage::Head,
            number: 0,
            end: SnapshotEnd::default(),
            hash: Sha256::new(),
            sent: 0,
            expected,
            block_bytes: small!(BLOCK_BYTES, 1),
        }
    }

    /// With blocks of another size.
    #[cfg(test)]
    pub(crate) fn in_blocks_of(self, block_bytes: usize) -> SnapshotStream {
        SnapshotStream { block_bytes, ..self }
    }

    /// The revision of the snapshot.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The next piece of the file; `None` at its end. The last piece is the 32-byte SHA-256 of all others, which total
    /// a multiple of 512 bytes. Does blocking disk I/O. Errors: `Compacted` if compaction passed the snapshot's
    /// revision; `Io`, `Corrupt`.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        failpoint!(SnapshotPiece, Err);
        if self.keyspace.access().users().next().is_some() {
            let reason = "this format has no place for users, and a restore would open the store to everybody".into();
            return Err(Error::Io { doing: "taking a snapshot".into(), reason });
        }
        let bytes = match self.stage {
            Stage::Head => {
                let (cluster, created_ms) = (self.keyspace.status().cluster, self.keyspace.wall_ms());
                self.stage = Stage::Leases(0);
                let head = SnapshotHead { cluster, revision: self.revision, created_ms };
                let mut bytes = format::prefix();
                bytes.extend(format::head_block(self.take_number(), &head));
                bytes
            }
            Stage::Leases(sent) if sent < self.leases.len() => {
                let upto = self.leases.len().min(sent + BLOCK_LEASES);
                self.stage = Stage::Leases(upto);
                let number = self.take_number();
                format::leases_block(number, self.leases.get(sent..upto).unwrap_or_default(), &mut self.end)
            }
            Stage::Leases(_) if !self.alarms.is_empty() => {
                let number = self.take_number();
                self.stage = Stage::Marks(None);
                format::alarms_block(number, &std::mem::take(&mut self.alarms), &mut self.end)
            }
            Stage::Leases(_) => self.marks_behind(None)?,
            Stage::Marks(behind) => self.marks_behind(behind)?,
            Stage::Changes(below) => self.changes_below(below)?,
            Stage::Hash => {
                self.stage = Stage::Over;
                return Ok(Some(Bytes::copy_from_slice(&self.hash.finalize_reset())));
            }
            Stage::Over => return Ok(None),
        };
        self.hash.update(&bytes);
        self.sent += bytes.len() as u64;
        Ok(Some(bytes.into()))
    }

    /// The bytes left to send, without the hash; 0 once all are sent. An estimate, because compaction may drop versions
    /// meanwhile.
    pub fn remaining_bytes(&self) -> u64 {
        match self.stage {
            Stage::Hash | Stage::Over => 0,
            _ => self.expected.saturating_sub(self.sent).max(1),
        }
    }

    /// The next block of marks after a time, or the first block of changes if no mark is left.
    fn marks_behind(&mut self, behind: Option<u64>) -> Result<Vec<u8>, Error> {
        let sources = self.keyspace.inner.shared.view().sources;
        let mut marks: Vec<TimeMark> = sources.marks(behind, BLOCK_LEASES)?;
        marks.retain(|(_, revision)| *revision <= self.revision);
        let Some((last, _)) = marks.last() else {
            let end = RevisionPair { main: self.revision.next(), sub: 0 };
            return self.changes_below(end);
        };
        self.stage = Stage::Marks(Some(*last));
        let number = self.take_number();
        Ok(format::marks_block(number, &marks, &mut self.end))
    }

    /// The block of changes before a place, or the end if there are none.
    fn changes_below(&mut self, below: RevisionPair) -> Result<Vec<u8>, Error> {
        let view = self.keyspace.inner.shared.view();
        let (asked, floor) = (self.revision.0, view.compacted.0);
        if floor > asked {
            return Err(Error::Compacted { asked, floor });
        }
        let changes: Vec<Arc<Change>> = view.sources.changes_below(below, self.block_bytes)?;
        drop(view);
        let Some(first) = changes.first() else { return self.end() };
        self.stage = Stage::Changes(first.at);
        let number = self.take_number();
        Ok(format::changes_block(number, changes.iter().map(|change| change.as_ref()), &mut self.end))
    }

    fn end(&mut self) -> Result<Vec<u8>, Error> {
        let keys = RangeRequest {
            at: At::Revision(self.revision.0),
            content: Content::CountOnly,
            ..RangeRequest::new(KeyRange::all())
        };
        self.end.keys = u64::try_from(self.keyspace.range(&keys)?.count).unwrap_or(0);
        let compacted = self.keyspace.inner.shared.head().compacted;
        if compacted > self.revision {
            return Err(Error::Compacted { asked: self.revision.0, floor: compacted.0 });
        }
        self.end.compacted = compacted;
        self.stage = Stage::Hash;
        let number = self.take_number();
        let mut bytes = format::end_block(number, &self.end);
        let total = self.sent + bytes.len() as u64;
        let padding = total.next_multiple_of(format::ALIGNMENT) - total;
        bytes.resize(bytes.len() + usize::try_from(padding).unwrap_or(0), 0);
        Ok(bytes)
    }

    fn take_number(&mut self) -> u32 {
        let number = self.number;
        self.number = number.wrapping_add(1);
        number
    }
}

impl fmt::Debug for SnapshotStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotStream")
            .field("revision", &self.revision)
            .field("stage", &self.stage)
            .finish_non_exhaustive()
    }
}
