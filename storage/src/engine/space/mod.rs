//! Measures disk space, and decides by the quota and the free space whether puts are accepted.
//!
//! Puts are refused long before the disk is full. That leaves space for the operations that free space: deletions,
//! expiries, compaction, and the copy that a defragmentation makes. The *ballast*, a file that only reserves blocks,
//! protects this space from other programs on the volume.
//!
//! Every commit of the database file keeps its use counted (`db/schema/row_count.rs`). Only the changes in memory are
//! estimated.
//!
//! | file | does |
//! |---|---|
//! | `limits.rs` | derives the limit for data from the quota and the volume |
//! | `disk_use.rs` | owns the state of the disk; `disk_state.rs` has the table of its conditions |
//! | `admission.rs` | compares a put with the limits and the current use: it fits, is parked or is refused |
//! | `alarm.rs` | raises and clears NOSPACE |
//! | `ballast_size.rs` | keeps the ballast large enough for a flush of the changes in memory |
//! | `compactor.rs` | admits the put of the Kubernetes apiserver's compaction key to a full store |

mod admission;
mod alarm;
mod ballast_size;
mod checks;
mod compactor;
mod disk_state;
mod disk_use;
mod forecast;
mod limits;
mod offer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use compaction::space::Remedy;

use crate::engine::shared::Shared;
use crate::engine::space::alarm::QueuedAlarm;
use crate::fs::{Ballast, FileSystem, Volume};
use crate::model::error::Error;
use crate::model::types::MemberId;

pub(crate) use admission::{Admission, Shortage};
pub(crate) use alarm::stop_puts;
pub(crate) use ballast_size::{cover_large_frame, measure_before_deleting};
pub(crate) use checks::SpaceChecks;
pub(crate) use compactor::{CompactorPasses, is_compactor_put, lift_alarms};
pub(crate) use disk_state::{DiskCondition, DiskEvent};
pub(crate) use disk_use::DiskUse;
pub use forecast::DataSize;
pub(crate) use limits::Limits;
pub use limits::WalKind;
pub(crate) use offer::offer_space;

/// The volume to measure.
#[derive(Debug)]
pub(crate) struct DataVolume {
    /// Reports the ballast as free space.
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) ballast: Arc<Ballast>,
    /// Any path on the volume.
    pub(crate) path: PathBuf,
    pub(crate) member: MemberId,
    queued_alarm: QueuedAlarm,
}

impl DataVolume {
    pub(crate) fn new(fs: &Arc<dyn FileSystem>, path: PathBuf, member: MemberId, ballast: Arc<Ballast>) -> DataVolume {
        DataVolume { fs: fs.clone(), ballast, path, member, queued_alarm: QueuedAlarm::default() }
    }
}

/// Measures the volume, and changes nothing on it. Only the thread that writes the database file may call this: during
/// a commit, the free space would not match the size of the file. Errors: those of the file system.
pub(crate) fn measure(shared: &Shared) -> io::Result<Volume> {
    let asked = shared.published().disk.waits().measurements_asked;
    let volume = shared.volume.fs.volume(&shared.volume.path);
    shared.published().disk.record_measurement(asked, volume.as_ref().ok().copied());
    volume
}

/// Measures the volume, refills the ballast, and lets refused and parked puts go on if there is space. Runs after
/// maintenance tasks and periodically. `beside` is the size of temporary files: a defragmentation's copy or the
/// replaced database file. Errors: `Io`, `Corrupt`.
pub(crate) fn update(shared: &Shared, beside: u64) -> Result<(), Error> {
    shared.published().disk.record_temporary_files(beside);
    if let Ok(volume) = measure(shared) {
        ballast_size::restore(shared, volume);
    }
    alarm::review(shared)?;

    let head = shared.published();
    let committer_has_work = head.disk.waits().parked_bytes > 0 || head.remedy() == Some(Remedy::Flush);
    drop(head);
    if committer_has_work {
        shared.queue.poke();
    }
    Ok(())
}
