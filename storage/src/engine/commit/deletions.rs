//! The limits that memory and disk set for deletions.
//!
//! Each deleted key is a change in the memtables until it is flushed, and a logged frame cannot be refused. So the
//! planner counts first. Deletions that do not fit together get frames of their own, with a flush in between. A request
//! that does not fit alone is refused, and so is one that the disk could not flush. A lease that does not fit alone
//! expires in stages.

use crate::db::COMMIT_BYTES;
use crate::engine::commit::planner::{FrameOrigin, Stage};
use crate::engine::shared::Published;
use crate::engine::space::DiskUse;
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::types::{LeaseId, RevisionPair};
use crate::mvcc::apply::deletion_cost::leased_key_cost;
use crate::mvcc::read::Sources;

/// The limit unless the caller sets one: about 3.4 million short keys.
pub(crate) const DELETION_BYTES_DEFAULT: usize = 1 << 30;

/// Flushing and sweeping a deleted key may rewrite three pages, which is so many times its memory.
const DISK_PER_MEMORY: u64 = 48;
/// Deletions of this size are taken however full the disk is, and wait for no flush.
const DISK_BYTES_MIN: usize = 256 << 10;
/// The most memory that the keys of a stage take, in bytes: about 2,400 short keys. Other writes wait for one stage.
const STAGE_BYTES: usize = 1 << 20;

/// The limit that the disk sets. A revision is flushed and swept whole, and there is space for that unless other
/// programs have taken the reserves.
pub(super) fn disk_limit(disk: &DiskUse) -> usize {
    let space = disk.copy_space();
    // A defragmentation gives its copy up for a flush.
    let free = space.free.saturating_add(disk.sizes().beside_bytes);
    let has_reserves = free.saturating_add(space.file) >= 2 * (space.copy + disk.sizes().deletions);
    // A copy that only just fits may fail: each of its commits asks for its worst case.
    let for_defragmentation = space.copy + space.copy.min(space.flush) / 2;
    if has_reserves && free >= space.file.min(for_defragmentation) {
        return usize::MAX;
    }

    // No commit rewrites more than the whole file, and a deletion's own rows take at most twice its memory.
    let beside_file = free.saturating_sub(space.file + COMMIT_BYTES) / 2;
    usize::try_from(beside_file.max(free / DISK_PER_MEMORY)).unwrap_or(usize::MAX).max(DISK_BYTES_MIN)
}

/// True if deletions of so many bytes fit beside the changes in memory. Another member's frame cannot be kept from the
/// disk.
pub(super) fn has_space(head: &Published, bounds: Bounds, bytes_max: usize, bytes: usize, origin: FrameOrigin) -> bool {
    let weight = head.sources.memtable_weight();
    let excess = bounds.excess(weight);

    let fits_memory = excess == 0 || excess.saturating_add(bytes) <= bytes_max;
    let fits_disk = origin == FrameOrigin::Peer
        || weight.min(bytes) <= DISK_BYTES_MIN
        || weight.saturating_add(bytes) <= disk_limit(&head.disk);
    fits_memory && fits_disk
}

/// The keys of a lease from `start` on that one stage deletes. Errors: `Io`, `Corrupt`.
pub(super) fn stage(sources: &Sources, lease: LeaseId, start: &[u8], bytes_max: usize) -> Result<Stage, Error> {
    let bytes_max = small!(STAGE_BYTES, 1).min(bytes_max);
    let mut stage = Stage { keys: Vec::new(), next: None };
    let mut bytes = 0;
    sources.visit_lease_keys(lease, start, &mut |key| {
        // A corrupt row would have the stage refused, again and again.
        sources.get_live(&key, RevisionPair::MAX)?;
        bytes += leased_key_cost(&key);
        if bytes > bytes_max && !stage.keys.is_empty() {
            stage.next = Some(key);
            return Ok(false);
        }
        stage.keys.push(key);
        Ok(true)
    })?;
    Ok(stage)
}
