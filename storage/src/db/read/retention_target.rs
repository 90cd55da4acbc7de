//! Chooses how far the oldest retained revision must rise to free a number of bytes. Reads only the changes that the
//! sweep will then visit.

use std::ops::Bound;

use super::row_owner::RowOwner;
use crate::db::schema::layout::{self, VersionAt};
use crate::db::usage::VERSION_BYTES;
use crate::db::{DbReader, IndexValue, Version};
use crate::model::error::Error;
use crate::model::history::OldVersions;
use crate::model::request::KeyRange;
use crate::model::types::{Revision, RevisionPair};

/// One choice reads about this many changes, so that a flush does not wait long for it.
const CHANGES_MAX: usize = 100_000;

/// A walk through the changes from the oldest retained revision on. It adds up the bytes that each higher target would
/// free.
struct TargetWalk {
    versions: OldVersions,
    oldest_retained: Revision,
    /// The revision of the last change.
    revision: Revision,
    changes: usize,
    /// The bytes that a target at `revision` frees.
    freed: u64,
    /// The further bytes that a target above `revision` frees: the oldest retained revision keeps all of its own
    /// changes.
    freed_above: u64,
}

impl DbReader {
    /// The lowest revision to which `oldest_retained` must rise to free `wanted` bytes of a range, or else `compacted`.
    /// If that target is far away, the answer is a step towards it.
    ///
    /// Also returns the bytes that this frees, counted at least up to `wanted`. They include the deletions at
    /// `compacted`, which only the next rise drops. Errors: `Io`, `Corrupt`.
    pub(crate) fn revision_that_frees(
        &self,
        wanted: u64,
        range: &KeyRange,
        versions: OldVersions,
        oldest_retained: Revision,
        compacted: Revision,
    ) -> Result<(Revision, u64), Error> {
        let start = RevisionPair { main: oldest_retained.max(Revision::FIRST), sub: 0 };
        let revision_range = (Bound::Included(start), Bound::Included(RevisionPair::last_of(compacted)));
        let mut walk =
            TargetWalk { versions, oldest_retained, revision: oldest_retained, changes: 0, freed: 0, freed_above: 0 };
        let mut failure = None;
        self.each_in_order(revision_range, false, &mut |at, RowOwner { key, .. }| {
            if at.main > walk.revision && walk.choice(wanted).is_some() {
                return false;
            }
            walk.pass(at);
            if range.contains(&key) {
                // A corrupt row counts for nothing, as in `count_kept_history`.
                failure = walk.add_change(self, &key, at).err().filter(|error| !matches!(error, Error::Corrupt { .. }));
            }
            failure.is_none()
        })?;
        failure.map_or(Ok(()), Err)?;

        let chosen = walk.choice(wanted).map_or(compacted, |chosen| chosen.min(compacted));
        Ok((chosen, walk.freed + if chosen > walk.revision || chosen == compacted { walk.freed_above } else { 0 }))
    }

    /// The stored bytes of the version before a change; 0 unless that is a put. Errors: `Io`.
    pub(super) fn replaced_bytes(&self, key: &[u8], previous: Option<VersionAt>) -> Result<u64, Error> {
        let stored_len = match previous {
            None | Some((_, Version::Tombstone)) => return Ok(0),
            Some((_, Version::Put { value: IndexValue::Inline(value), .. })) => value.len() as u64,
            Some((at, Version::Put { value: IndexValue::InChanges(len), .. })) => {
                match self.meta.compression.is_on.then(|| self.encoding_at(at)) {
                    // A corrupt version counts whole, so that it can go like any other.
                    None | Some(Err(Error::Corrupt { .. })) => len,
                    Some(encoding) => encoding?.map_or(len, |encoding| encoding.steps_len),
                }
            }
        };
        Ok(version_bytes(key, stored_len))
    }
}

/// The bytes of a tombstone. It also keeps the key's row in the index.
pub(super) fn tombstone_bytes(key: &[u8]) -> u64 {
    key.len() as u64 + version_bytes(key, 0)
}

/// The bytes of an old put whose value is stored in `stored_len` bytes.
pub(super) fn version_bytes(key: &[u8], stored_len: u64) -> u64 {
    key.len() as u64 + stored_len + VERSION_BYTES
}

impl TargetWalk {
    /// The target, if the walk has gone far enough. The walk must stand at the end of a revision.
    fn choice(&self, wanted: u64) -> Option<Revision> {
        if self.revision > self.oldest_retained && (self.freed >= wanted || self.changes >= small!(CHANGES_MAX, 3)) {
            return Some(self.revision);
        }
        (self.freed + self.freed_above >= wanted).then(|| self.revision.next())
    }

    /// Goes on to the next change.
    fn pass(&mut self, at: RevisionPair) {
        if at.main > self.revision {
            self.freed += std::mem::take(&mut self.freed_above);
            self.revision = at.main;
        }
        self.changes += 1;
    }

    /// Adds the put that a change replaces, and the change itself if it is a deletion.
    fn add_change(&mut self, db: &DbReader, key: &[u8], at: RevisionPair) -> Result<(), Error> {
        let missing = || layout::missing("index", &layout::change_key(at));
        let ((_, change), previous) = db.get_with_previous(key, at)?.ok_or_else(missing)?;
        match change {
            Version::Put { version: 1, .. } => return Ok(()),
            Version::Put { .. } => {}
            Version::Tombstone if self.versions == OldVersions::Replaced => return Ok(()),
            Version::Tombstone => self.freed_above += tombstone_bytes(key),
        }

        if previous.as_ref().is_some_and(|(previous, _)| previous.main == at.main) {
            self.freed_above += db.replaced_bytes(key, previous)?;
        } else if at.main > self.oldest_retained {
            self.freed += db.replaced_bytes(key, previous)?;
        }
        Ok(())
    }
}
