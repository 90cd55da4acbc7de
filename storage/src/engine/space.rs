//! Measures disk space and clears the NOSPACE alarm.
//!
//! The budget refuses puts long before the disk is full. This leaves space for the operations that free space:
//! deletions, expiries, compaction, and the copy that a rewrite makes. The ballast protects that space from other
//! programs on the volume.
//!
//! The same budget raises and clears the alarm. The alarm clears once a useful amount can be put and the sweep has
//! finished. Raising and clearing are logged, like every state change.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::api::error::Error;
use crate::api::options::Options;
use crate::api::reply::DataLimit;
use crate::api::types::MemberId;
use crate::apply::command::Command;
use crate::base::worst_part_bytes;
use crate::engine::budget::{Budget, Limits, Measured};
use crate::engine::queue::Queued;
use crate::engine::shared::{Published, Shared};
use crate::fs::{Ballast, FileSystem, Volume};
use crate::log::LONG;

/// The volume to measure and the limits that apply to it.
#[derive(Debug)]
pub(crate) struct DataVolume {
    /// Reports the ballast as free space.
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) ballast: Arc<Ballast>,
    /// Any path on the volume.
    pub(crate) path: PathBuf,
    pub(crate) limits: Limits,
    /// Only an operator clears the alarm.
    pub(crate) sticky: bool,
    pub(crate) member: MemberId,
}

impl DataVolume {
    pub(crate) fn new(
        fs: &Arc<dyn FileSystem>,
        path: PathBuf,
        member: MemberId,
        ballast: Arc<Ballast>,
        options: &Options,
    ) -> DataVolume {
        let limits = Limits::new(options);
        let sticky = options.sticky_no_space;
        DataVolume { fs: fs.clone(), ballast, path, limits, sticky, member }
    }
}

/// Log segments in addition to the space for frames: the current one, the oldest, and one being created.
const SEGMENTS_BESIDE: u64 = 3;

impl Limits {
    pub(crate) fn new(options: &Options) -> Limits {
        Limits {
            quota: options.quota_bytes,
            flush: worst_part_bytes(options.recent_changes / 2, options.recent_bytes / 2),
            log: (2 * options.recent_bytes as u64).saturating_add(SEGMENTS_BESIDE * LONG * options.segment_bytes),
        }
    }
}

/// Measures the volume and publishes the budget. Changes nothing on disk. Errors: those of the file system.
pub(crate) fn measure(shared: &Shared) -> io::Result<()> {
    let room = &shared.room;
    let volume = room.fs.volume(&room.path)?;
    publish(shared, volume);
    Ok(())
}

fn publish(shared: &Shared, volume: Volume) {
    let deletions = shared.base().deletion_bytes();
    let mut head = shared.published();
    let base = head.base_bytes.saturating_add(head.beside_bytes);
    let log = head.log_bytes;
    let in_use = head.in_use;
    let measured = Measured { total: volume.total, free: volume.free, base, log, in_use, deletions };
    head.budget = Budget::new(&shared.room.limits, &measured);
}

/// Refills the ballast and measures the volume. While the alarm is raised, also requests a flush and clears the alarm
/// if there is space. Runs after maintenance tasks and periodically. `beside` is the size of temporary files: a
/// rewrite's copy or the replaced base. Errors: `Io`, `Corrupt`.
pub(crate) fn update(shared: &Shared, beside: u64) -> Result<(), Error> {
    let room = &shared.room;
    shared.published().beside_bytes = beside;
    // If the measurement fails, the previous one stays valid.
    let Ok(volume) = room.fs.volume(&room.path) else { return Ok(()) };
    let free = volume.free.saturating_sub(room.ballast.bytes());
    room.ballast.restore(free);
    publish(shared, volume);
    if shared.published().wants_count() {
        // The upper bound of the pages in use is near a limit, so get a better figure.
        let base = shared.base();
        let snapshot = shared.published().sources.base.clone();
        base.learn_usage(&snapshot)?;
        shared.published().learn(&base);
        publish(shared, volume);
    }
    clear_if_there_is_room(shared)
}

fn clear_if_there_is_room(shared: &Shared) -> Result<(), Error> {
    let room = &shared.room;
    let (flush, clear) = {
        let head = shared.published();
        if !head.out_of_room_alarm {
            return Ok(());
        }
        let unwritten = head.position > head.sources.base.applied().position;
        (unwritten, !room.sticky && head.has_useful_room())
    };
    if flush {
        // Deletions are swept only after they are flushed.
        shared.request_flush();
    }
    if clear {
        let command = Command::OutOfRoom(room.member, false);
        let bytes = command.bytes()?;
        // If the queue is full, a later update retries.
        drop(shared.queue.push(Queued { command, bytes, effort_max: 0, reply: None }));
    }
    Ok(())
}

impl Published {
    /// The page bytes in use, including the estimate for unflushed changes.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.in_use + self.recent_bytes()
    }

    /// The bytes that may still be put, given `queued` bytes in the queue.
    pub(crate) fn remaining(&self, queued: u64) -> u64 {
        self.budget.remaining(self.recent_bytes().saturating_add(queued))
    }

    /// The limit for data, as of the last look at the volume.
    pub(crate) fn data_limit(&self) -> DataLimit {
        let bytes = self.used_bytes().saturating_add(self.remaining(0));
        DataLimit { bytes, by_volume: self.budget.is_limited_by_volume() }
    }

    fn recent_bytes(&self) -> u64 {
        let parts = std::iter::once(&self.sources.active).chain(&self.sources.frozen);
        parts.map(|part| part.read().page_bytes).sum()
    }

    /// True if the alarm may clear: a useful amount can be put, and no flush or sweep is pending.
    fn has_useful_room(&self) -> bool {
        let settled = self.sources.frozen.is_none() && !self.out_of_room && !self.sweep_is_due();
        settled && self.remaining(0) >= self.budget.useful
    }

    /// True if puts are refused or wait until there is more space.
    pub(crate) fn puts_lack_space(&self) -> bool {
        self.out_of_room || self.out_of_room_alarm || self.floor_demands.waiting_bytes > 0
    }

    /// True if space is tight and `in_use` may be an overestimate.
    fn wants_count(&self) -> bool {
        self.uncounted
            && (self.out_of_room_alarm
                || self.floor_demands.waiting_bytes > 0
                || self.remaining(0) < 2 * self.budget.useful
                || self.budget.free < self.budget.rewrite)
    }

    /// True if base should be rewritten now, while there is still space for the copy.
    pub(crate) fn wants_rewrite(&self) -> bool {
        !self.uncounted && self.budget.wants_rewrite(self.base_bytes, self.in_use)
    }
}
