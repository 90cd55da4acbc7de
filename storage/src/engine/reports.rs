//! Keeps notable events until a server takes them for its log: the store itself never logs.

use std::sync::Mutex;
use std::time::Duration;

use crate::engine::slow_writes::PendingSlowWrites;
use crate::model::reply::Shrunk;
use crate::mvcc::apply::time::ClockCorrection;

/// The events that nobody has taken yet. Each kind takes constant memory, because a library's caller takes none.
#[derive(Debug, Default)]
pub(crate) struct PendingReports {
    pub(crate) slow_writes: PendingSlowWrites,
    /// The last defragmentation that the store began by itself, and its duration.
    pub(crate) unasked_defragmentation: Mutex<Option<(Shrunk, Duration)>>,
    /// The last correction of the store's time.
    pub(crate) clock_correction: Mutex<Option<ClockCorrection>>,
}
