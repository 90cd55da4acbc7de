//! Enlarges the ballast while it is too small for the flush of the changes in memory.
//!
//! Flushes take whole frames, in order. If other programs filled the volume and one frame did not fit, no later
//! deletion would ever be flushed.

use crate::db::{COMMIT_BYTES, worst_memtable_bytes};
use crate::engine::shared::{Published, Shared};
use crate::engine::space::DiskEvent;
use crate::fs::Volume;
use crate::model::options::SEGMENT_BYTES;
use crate::wal::LONG;

/// Call this after a frame is applied, and before its replies.
pub(crate) fn cover_large_frame(shared: &Shared) {
    let head = shared.published();
    let is_large = head.sources.active.read().changes_since_cut() > head.disk.limits().frame_changes_max;
    drop(head);

    // After an error, the maintenance thread tries again.
    if is_large && let Ok(volume) = shared.volume.fs.volume(&shared.volume.path) {
        restore(shared, volume);
    }
}

/// Call this before deletions are counted. They take far more space than their requests, so a measurement of half a
/// second ago is too old. Only the maintenance thread can tell that space has come back.
pub(crate) fn measure_before_deleting(shared: &Shared) {
    let Ok(volume) = shared.volume.fs.volume(&shared.volume.path) else { return };
    let mut head = shared.published();
    head.disk.record_free_at_most(volume.free);
    let has_extra = extra_bytes(&head) > 0;
    drop(head);

    if has_extra {
        restore(shared, volume);
    }
}

/// Gives the ballast the size that the changes in memory need, as far as the volume allows.
pub(super) fn restore(shared: &Shared, volume: Volume) {
    let ballast = &shared.volume.ballast;
    let for_segment = grown_segment_bytes(shared);
    let head = shared.published();
    // Under the lock, so that an older figure replaces no newer one.
    ballast.set_extra(extra_bytes(&head) + for_segment);
    drop(head);

    ballast.restore(volume.free.saturating_sub(ballast.bytes()));
    let event = if ballast.is_short() { DiskEvent::BallastSpent } else { DiskEvent::BallastRefilled };
    shared.published().disk.record(event);
}

/// A partial flush frees none of the WAL before it has passed a whole segment. The usual ballast bridges one of the
/// usual length.
fn grown_segment_bytes(shared: &Shared) -> u64 {
    shared.db().value_files().open_files().grown_len().saturating_sub(LONG * SEGMENT_BYTES)
}

/// The worst case of all flushes, if a frame is large: those before it could take its space. Otherwise small commits
/// reuse their pages, and need only the growth that trimming the WAL does not make up for.
fn extra_bytes(head: &Published) -> u64 {
    let mut has_large_frame = false;
    let mut worst = 0;
    let mut growth = 0;
    for memtable in head.sources.memtables() {
        let memtable = memtable.read();
        has_large_frame |= memtable.cut_behind_large_frames(head.disk.limits().frame_changes_max).is_some();

        let rows = memtable.keys.len() + memtable.leases.len() + memtable.lease_keys.len();
        worst += worst_memtable_bytes(rows, 0).min(head.disk.sizes().db_bytes + COMMIT_BYTES) + 2 * memtable.page_bytes;
        growth += memtable.page_bytes.saturating_sub(memtable.log_bytes as u64);
    }
    if has_large_frame { worst } else { growth.saturating_sub(head.disk.limits().for_sweep) }
}
