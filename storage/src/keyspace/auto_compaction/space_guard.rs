//! Decides whether an early compaction would free enough of a nearly full store.

use std::time::Duration;

use crate::api::error::Error;
use crate::api::types::Revision;
use crate::keyspace::Keyspace;
use crate::keyspace::auto_compaction::early::{Fullness, SparedRevisions};

/// Changes in memory are flushed if they take this share of the limit, because only flushed ones count as gain.
const FLUSHED_SHARE: u64 = 32;
/// Waiting puts are refused after so many looks in a row without gain. One look may come just before their release.
const FRUITLESS_LOOKS_MAX: u32 = 3;

pub(super) enum SpaceVerdict {
    /// Nothing is to be done yet.
    Wait,
    Compact(Revision),
    /// Puts lack space, and no compaction can supply it.
    NoGain,
}

#[derive(Default)]
pub(super) struct SpaceGuard {
    spared: SparedRevisions,
    gain: CountedGain,
    fruitless_looks: u32,
}

/// The stored bytes that a compaction from `compacted` on to `upto` would free.
#[derive(Clone, Copy, Debug, Default)]
pub struct CountedGain {
    compacted: Revision,
    upto: Revision,
    bytes: u64,
}

impl SpaceGuard {
    /// Blocks on the disk if the store is nearly full.
    pub(super) fn look(&mut self, keyspace: &Keyspace, now: Duration) -> Result<SpaceVerdict, Error> {
        self.spared.sample(now, keyspace.revision());
        let fruitless_before = std::mem::take(&mut self.fruitless_looks);
        let Some(fullness) = fullness_near_limit(keyspace)? else { return Ok(SpaceVerdict::Wait) };
        if is_sweeping(keyspace) {
            return Ok(SpaceVerdict::Wait);
        }

        let status = keyspace.status();
        let upto = if fullness.writes_wait { status.revision } else { self.spared.target() };
        if !self.gain.reaches(fullness.gain_min(), keyspace, status.compacted, upto)? {
            if fullness.writes_wait {
                self.fruitless_looks = fruitless_before.saturating_add(1);
            }
            let is_final = self.fruitless_looks >= FRUITLESS_LOOKS_MAX;
            return Ok(if is_final { SpaceVerdict::NoGain } else { SpaceVerdict::Wait });
        }

        let target = if fullness.writes_wait {
            self.spared.target_for_writes(keyspace.oldest_awaited(self.spared.target()))
        } else {
            self.spared.target()
        };
        Ok(if target > status.compacted.max(Revision::FIRST) {
            SpaceVerdict::Compact(target)
        } else {
            SpaceVerdict::Wait
        })
    }
}

impl CountedGain {
    /// Counts on from the last look, until `upto` or until the gain is enough. Blocks on the disk.
    pub fn reaches(
        &mut self,
        enough: u64,
        keyspace: &Keyspace,
        compacted: Revision,
        upto: Revision,
    ) -> Result<bool, Error> {
        if self.compacted != compacted {
            *self = CountedGain { compacted, upto: compacted, bytes: 0 };
        }

        while self.bytes < enough && self.upto < upto && !keyspace.inner.shared.queue.is_ending() {
            let (bytes, reached) = keyspace.bytes_replaced(self.upto, upto)?;
            if reached == self.upto {
                break;
            }
            self.upto = reached;
            self.bytes += bytes;
        }
        Ok(self.bytes >= enough)
    }
}

/// How full the store is, if it is near its limit even after a flush.
fn fullness_near_limit(keyspace: &Keyspace) -> Result<Option<Fullness>, Error> {
    let space = keyspace.space_use();
    let is_worth_a_flush = space.writes_wait || space.unflushed_bytes > space.limit.bytes / FLUSHED_SHARE;
    if Fullness::of(&space).is_near_limit() && is_worth_a_flush {
        match keyspace.flush() {
            // On a full disk, the revisions that are flushed already may still make room.
            Ok(()) | Err(Error::NoSpace) => {}
            Err(error) => return Err(error),
        }
    }

    Ok(Some(Fullness::of(&keyspace.space_use())).filter(Fullness::is_near_limit))
}

/// True if the versions of an earlier compaction are being deleted, which may free enough.
fn is_sweeping(keyspace: &Keyspace) -> bool {
    let head = keyspace.inner.shared.published();
    head.retention.sweep_is_due() && !head.disk.out_of_room
}
