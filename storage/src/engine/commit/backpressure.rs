//! Keeps memory and the WAL within their limits: the committer freezes memtables for flushing and trims flushed frames.
//!
//! When memory fills faster than it is flushed, clients begin to wait. The *fill* is that of the active memtable while
//! the frozen memtable is being flushed:
//!
//! | fill | effect |
//! |---|---|
//! | 25 % | the flush is urgent, and writes its pages back in larger steps (`db/file/pacer.rs`) |
//! | 75 % | each frame is delayed, by 5 ms at most; a member's own frame twice |
//! | 100 % | frames wait for the flush |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use compaction::space::Remedy;

use crate::db::file::pacer::Pacer;
use crate::db::worst_memtable_bytes;
use crate::engine::commit::Committer;
use crate::engine::commit::planner::Memory;
use crate::engine::shared::{Published, Shared};
use crate::memtable::Bounds;
use crate::model::error::Error;

/// The fill from which frames are delayed.
const DELAY_FROM: f64 = 0.75;
/// The longest delay of a frame.
const DELAY_MAX: Duration = Duration::from_millis(5);

/// Flushing a memtable should need at most `1 / FREE_SHARE` of the free space.
const FREE_SHARE: u64 = 2;
/// A memtable that compression may shrink should count for at most `1 / DATA_SPACE_SHARE` of the space for data.
const DATA_SPACE_SHARE: u64 = 4;

impl Committer {
    /// Hands the active memtable to the maintenance thread. The previous memtable must be flushed.
    pub(super) fn freeze(&self) {
        failpoint!(Freeze);
        let active = self.shared.published().sources.active.clone();
        self.state.seal(&active);
        self.shared.publish_db(Published::freeze);
    }

    /// Tells the pacer how urgent a running flush is.
    pub(super) fn pace_flush(&self) {
        let head = self.shared.published();
        let fill = if head.sources.frozen.is_none() {
            0.0
        } else if head.disk.puts_lack_space() {
            1.0
        } else {
            current_bounds(&self.shared, &head, self.bounds).fill(&head.sources.active)
        };
        Pacer::set_fill(fill);
    }

    /// Lets the WAL give up its spare files, because a flush was asked for and nothing is left to flush.
    pub(super) fn rest(&mut self) {
        self.at_rest = true;
        self.shared.nudge();
    }

    /// Trims one flushed segment from the WAL, or releases the WAL's spare disk space. Returns true if more remains.
    pub(super) fn trim(&mut self) -> Result<bool, Error> {
        self.trim_or_release(self.at_rest)
    }

    fn trim_or_release(&mut self, may_release: bool) -> Result<bool, Error> {
        let (flushed, scarce) = {
            let head = self.shared.published();
            (head.sources.db.applied().position.next(), head.disk.needs_wal_space())
        };
        let releases = scarce || may_release;
        if flushed <= self.trimmed && !releases {
            return Ok(false);
        }
        failpoint!(Trim, Err);
        let more = self.wal.trim(flushed)? || (releases && self.wal.release(flushed, self.state.applied.digest)?);
        self.shared.published().disk.record_wal_size(self.wal.size_bytes());
        if !more {
            self.trimmed = flushed;
            self.at_rest = false;
        }
        Ok(more)
    }

    /// Flushes all changes in memory during an orderly shutdown.
    pub(super) fn finish(&mut self) -> Result<(), Error> {
        failpoint!(Finish, Err);
        if self.flushed() {
            let flushed = self.shared.published().sources.db.applied().position;
            if self.state.applied.position > flushed {
                self.freeze();
                self.flushed();
            } else {
                self.rest();
            }
        }
        // The next start reads every segment to its end, so long files go. It can reuse the short ones.
        let files = Arc::clone(self.shared.db().value_files().open_files());
        while self.trim_or_release(self.at_rest || files.grown_len() > 0)? {}
        Ok(())
    }

    /// Waits until the frozen memtable, if any, is flushed. Returns false if it cannot be.
    fn flushed(&self) -> bool {
        self.shared.wait_for_db(|head| {
            let given_up = head.disk.is_commit_blocked() || self.shared.write_failure().is_some();
            let flushing = head.sources.frozen.is_some();
            Pacer::set_urgent(flushing);
            if flushing { given_up.then_some(false) } else { Some(true) }
        })
    }
}

/// The state of the changes in memory.
pub(super) fn memory(shared: &Shared, head: &Published, bounds: Bounds) -> Memory {
    let active = &head.sources.active;
    let current = current_bounds(shared, head, bounds);
    if head.sources.frozen.is_none() {
        let is_due = current.fill(active) >= flush_fill(shared)
            || is_tight(head)
            || overstates_data(head)
            // The sweep learns of a new gap from the database file.
            || !active.read().forgotten.is_empty()
            || head.remedy() == Some(Remedy::Flush);
        return if is_due { Memory::FlushIsDue } else { Memory::Free };
    }

    match frame_delay(current.fill(active)) {
        Some(Duration::ZERO) => Memory::Free,
        Some(delay) => Memory::NearlyFull(delay),
        None if !head.disk.is_commit_blocked() => Memory::Full,
        // A single node goes on while it has the memory, so that leases expire.
        None if !shared.sequencer.is_shared() && !bounds.reached(active) => Memory::Free,
        None => Memory::Stuck,
    }
}

/// How long the next frame waits at this fill; `None` if it waits until the flush is done.
fn frame_delay(fill: f64) -> Option<Duration> {
    let share = ((fill - DELAY_FROM) / (1.0 - DELAY_FROM)).max(0.0);
    (share < 1.0).then(|| DELAY_MAX.mul_f64(share))
}

/// The fill at which a memtable is flushed. Members apply the same changes, and may share a disk or a host. So their
/// ids lower that fill by up to a quarter, and they flush at different moments.
fn flush_fill(shared: &Shared) -> f64 {
    if !shared.sequencer.is_shared() {
        return 1.0;
    }

    let [lot, ..] = shared.volume.member.0.to_le_bytes();
    1.0 - f64::from(lot) / f64::from(u8::MAX) / 4.0
}

/// The limits of the memtables for the data that is stored now, and the space that is available.
fn current_bounds(shared: &Shared, head: &Published, bounds: Bounds) -> Bounds {
    let bounds = bounds.within(head.disk.sizes().available);
    if !shared.memtable_follows_data.load(Ordering::Relaxed) {
        return bounds;
    }
    bounds.following(head.sources.db.data_bytes() - head.sources.db.old_data_bytes())
}

/// True if flushing the active memtable may need a large share of the free space. Memtables thus shrink as the disk
/// fills, so that the next one also fits.
fn is_tight(head: &Published) -> bool {
    let memtable = head.sources.active.read();
    let worst = worst_memtable_bytes(memtable.keys.len(), memtable.weight)
        .min(2 * head.disk.sizes().db_bytes + memtable.page_bytes);
    !memtable.changes.is_empty() && worst > head.disk.sizes().free / FREE_SHARE
}

/// True if changes that are not yet compressed count for a large share of the space that is left. Flushing them now
/// spares a later put the wait.
fn overstates_data(head: &Published) -> bool {
    let remaining = head.disk.limit().bytes.saturating_sub(head.disk.sizes().in_use);
    head.retention.compresses() && head.unflushed_bytes() > remaining.max(head.disk.resume_margin()) / DATA_SPACE_SHARE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_delayed_more_and_more_until_they_wait() {
        let delays = [0.0, 0.5, 0.75, 0.875, 1.0, 2.0].map(frame_delay);
        let [none, half] = [Duration::ZERO, DELAY_MAX / 2].map(Some);
        assert_eq!(delays, [none, none, none, half, None, None]);
    }
}
