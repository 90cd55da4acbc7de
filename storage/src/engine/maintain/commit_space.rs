//! Decides how much of a nearly full volume one commit of the database file may take.
//!
//! Only the volume's free space is certain: redb may put a page into a hole of the file although others are free. So
//! space that the file has taken is lost to every later commit, and the last bytes must not go.

use std::time::Duration;

use crate::db::COMMIT_BYTES;
use crate::engine::shared::Shared;
use crate::model::error::Error;

/// Most readers are gone after a few pauses.
const READER_PAUSE: Duration = Duration::from_millis(5);
const READER_PAUSES_MAX: usize = 200;

/// The bytes that commits may take now. While a reader keeps old pages in use, each commit enlarges the file, so they
/// leave the sweep's share for the time after that reader. Errors: `Io`.
pub(super) fn usable_bytes(shared: &Shared) -> Result<u64, Error> {
    let kept = shared.published().disk.limits().for_sweep;
    if shared.db().free_bytes()? < 2 * kept {
        for _ in (0..READER_PAUSES_MAX).take_while(|_| shared.published().pins_old_pages()) {
            std::thread::sleep(READER_PAUSE);
        }
    }

    let is_pinned = shared.published().pins_old_pages();
    Ok(shared.db().free_bytes()?.saturating_sub(if is_pinned { kept } else { 0 }))
}

/// The space that one commit should need at most: half of the usable space, so that the WAL and the next commit have
/// some.
pub(super) fn budget(usable: u64) -> u64 {
    usable.min(COMMIT_BYTES + usable.saturating_sub(COMMIT_BYTES) / 2)
}

/// The rows that a step of the sweep may visit. Errors: `NoSpace`, `Io`.
pub(super) fn reserve_sweep(shared: &Shared, rows_max: usize) -> Result<usize, Error> {
    shared.db().reserve_sweep_within(rows_max, budget(usable_bytes(shared)?))
}
