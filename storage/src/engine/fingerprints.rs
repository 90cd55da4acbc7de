//! Fingerprints of a member's state after each of its last frames. Members compare them to find one that differs.
//!
//! Members of different releases compare them too, so what is hashed here never changes.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::db::schema::access_rows;
use crate::model::access::Access;
use crate::model::change::{Change, ChangeKind};
use crate::model::types::{Digest, Position, Revision};
use crate::mvcc::apply::State;
use crate::wal::frame::FrameHeader;

/// The frames that are remembered, at 64 bytes each.
const KEPT_MAX: usize = 16_384;

/// A member's state at one position of the WAL. Taking it reads no stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fingerprint {
    /// The digest of the WAL up to the position.
    pub wal: [u8; 16],
    /// The revision.
    pub revision: Revision,
    /// The compacted revision.
    pub compacted: Revision,
    /// A sum over the ids and TTLs of all leases.
    pub leases: u64,
    /// A checksum of users and roles.
    pub access: u32,
}

#[derive(Debug)]
struct Entry {
    position: Position,
    fingerprint: Fingerprint,
    /// A sum over all changes of keys that this process has recorded.
    changes: u64,
}

/// The entries of consecutive positions, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Fingerprints {
    entries: VecDeque<Entry>,
    /// The users and roles of the newest entry. They seldom change.
    access: Option<Arc<Access>>,
}

impl Fingerprints {
    /// Adds the state after a frame that made these changes.
    pub(crate) fn record(&mut self, state: &State, changes: &[Arc<Change>]) {
        let last = self.entries.back();
        let access = match (&self.access, last) {
            (Some(known), Some(last)) if Arc::ptr_eq(known, &state.access) => last.fingerprint.access,
            _ => access_checksum(self.access.insert(Arc::clone(&state.access))),
        };
        let before = last.map_or(0, |last| last.changes);
        let changes = changes.iter().fold(before, |sum, change| sum.wrapping_add(checksum(change).into()));
        let fingerprint = Fingerprint {
            wal: state.applied.digest.0,
            revision: state.applied.revision,
            compacted: state.applied.compacted,
            leases: state.leases_sum,
            access,
        };
        if self.entries.len() == KEPT_MAX {
            self.entries.pop_front();
        }
        self.entries.push_back(Entry { position: state.applied.position, fingerprint, changes });
    }

    pub(crate) fn at(&self, position: Position) -> Option<Fingerprint> {
        self.entry(position).map(|entry| entry.fingerprint)
    }

    /// A sum over the changes of the frames after `after`, up to `upto`.
    pub(crate) fn changes_between(&self, after: Position, upto: Position) -> Option<u64> {
        Some(self.entry(upto)?.changes.wrapping_sub(self.entry(after)?.changes))
    }

    /// True if the writer of a frame is known to have had another WAL.
    pub(crate) fn contradict(&self, header: &FrameHeader) -> bool {
        self.at(header.applied).is_some_and(|own| Digest(own.wal) != header.applied_digest)
    }

    fn entry(&self, position: Position) -> Option<&Entry> {
        let index = position.0.checked_sub(self.entries.front()?.position.0)?;
        self.entries.get(usize::try_from(index).ok()?)
    }
}

pub(crate) fn access_checksum(access: &Access) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for (key, row) in access_rows::rows(access) {
        hasher.update(&key);
        hasher.update(&row);
    }
    hasher.finalize()
}

fn checksum(change: &Change) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&change.key);
    hasher.update(&change.at.main.0.to_be_bytes());
    if let ChangeKind::Put { create, version, lease, value } = &change.kind {
        hasher.update([create.0, *version, *lease].map(i64::to_be_bytes).as_flattened());
        hasher.update(value);
    }
    hasher.finalize()
}
