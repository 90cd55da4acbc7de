//! Measures disk space, and decides by the quota and the free space whether puts are taken.
//!
//! The budget refuses puts long before the disk is full. This leaves space for the operations that free space:
//! deletions, expiries, compaction, and the copy that a rewrite makes. The ballast protects that space from other
//! programs on the volume.

mod alarm;
mod budget;
mod compactor;
mod disk_use;
mod forecast;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::api::error::Error;
use crate::api::options::Options;
use crate::api::types::MemberId;
use crate::apply::command::Command;
use crate::base::worst_part_bytes;
use crate::engine::shared::Shared;
use crate::engine::space::alarm::QueuedAlarm;
use crate::engine::space::budget::Limits;
use crate::engine::space::compactor::CompactorPasses;
use crate::fs::{Ballast, FileSystem, Volume};
use crate::log::LONG;

pub(crate) use alarm::stop_puts;
pub(crate) use compactor::{COMPACTOR_KEY, is_compactor_put, lift_alarms};
pub(crate) use disk_use::{Admission, DiskUse, Shortage, SpaceRequest};
pub use forecast::{DataSize, LogKind};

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
    sticky: bool,
    pub(crate) member: MemberId,
    queued_alarm: QueuedAlarm,
    compactor_passes: CompactorPasses,
}

impl DataVolume {
    pub(crate) fn new(
        fs: &Arc<dyn FileSystem>,
        path: PathBuf,
        member: MemberId,
        ballast: Arc<Ballast>,
        options: &Options,
    ) -> DataVolume {
        DataVolume {
            fs: fs.clone(),
            ballast,
            path,
            limits: Limits::new(options),
            sticky: options.sticky_no_space,
            member,
            queued_alarm: QueuedAlarm::default(),
            compactor_passes: CompactorPasses::default(),
        }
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

    /// A shared log keeps as much again for members that lag.
    pub(crate) fn with_shared_log(self) -> Limits {
        Limits { log: self.log.saturating_mul(2), ..self }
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
    shared.published().disk.take_volume(&shared.room.limits, volume, deletions);
}

/// Checks a command that adds `bytes` of pages, before it is queued. The committer parks a command that must wait for
/// history to go. Errors: `NoSpace`.
pub(crate) fn check_room(shared: &Shared, command: &Command, bytes: u64) -> Result<(), Error> {
    let queued = shared.queue.bytes() as u64;
    if !matches!(shared.published().admit(bytes, queued), Admission::Full(_)) {
        return Ok(());
    }
    // Other programs may have freed space. If measuring fails, the previous measurement stays valid.
    drop(measure(shared));
    let Admission::Full(shortage) = shared.published().admit(bytes, queued) else { return Ok(()) };
    if is_compactor_put(command) && shared.room.compactor_passes.take(shared.view().compacted) {
        return Ok(());
    }
    if let Some(shortage) = shortage {
        stop_puts(shared, shortage)?;
    }
    Err(Error::NoSpace)
}

/// Refills the ballast, measures the volume, and lets refused and parked puts go on if there is space. Runs after
/// maintenance tasks and periodically. `beside` is the size of temporary files: a rewrite's copy or the replaced base.
/// Errors: `Io`, `Corrupt`.
pub(crate) fn update(shared: &Shared, beside: u64) -> Result<(), Error> {
    let room = &shared.room;
    shared.published().disk.beside_bytes = beside;
    // If the measurement fails, the previous one stays valid.
    if let Ok(volume) = room.fs.volume(&room.path) {
        room.ballast.restore(volume.free.saturating_sub(room.ballast.bytes()));
        publish(shared, volume);
        count_pages_if_tight(shared, volume)?;
        alarm::review(shared)?;
    }
    if shared.published().disk.parked_bytes > 0 {
        shared.queue.poke();
    }
    Ok(())
}

/// Gets a better figure for the pages in use if their upper bound is near a limit.
fn count_pages_if_tight(shared: &Shared, volume: Volume) -> Result<(), Error> {
    let head = shared.published();
    if !head.disk.wants_count(head.unflushed_bytes()) {
        return Ok(());
    }
    let snapshot = head.sources.base.clone();
    drop(head);
    let base = shared.base();
    base.learn_usage(&snapshot)?;
    let deletions = base.deletion_bytes();
    // In one step: a parked put that met the count beside the old budget would be refused.
    let mut head = shared.published();
    head.disk.take_count(&base);
    head.disk.take_volume(&shared.room.limits, volume, deletions);
    Ok(())
}
