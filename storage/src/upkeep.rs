//! The library's compactor and defragmenter, and the figures of a full store, for the server. No stable API.

pub use crate::keyspace::kept_history::compaction_plan::{CompactionCause, CompactionPlan, CompactionRule};
pub use crate::keyspace::maintenance::auto_compaction::settings::{EarlyCompaction, UpkeepEvent, UpkeepSettings};
pub use crate::keyspace::server::space_use::RefusedPuts;
pub use crate::mvcc::apply::time::ClockCorrection;
pub use crate::mvcc::read::times::begins_undated;
