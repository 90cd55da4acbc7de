//! Snapshots, import, verification and salvage of a data directory, and the reports of upkeep.
//!
//! Each item is also exported from the crate's root.

pub use crate::db::Lost;
pub use crate::keyspace::maintenance::erasure::{Erasure, FileKind, Remains};
pub use crate::model::reply::{OpenReport, Shrunk};
#[doc(hidden)]
pub use crate::mvcc::apply::recovery::RecoveredState;
#[doc(hidden)]
pub use crate::offline::downgrade::{downgrade, merge_kept_index};
pub use crate::offline::import::{Import, ImportReport, ImportedLease};
pub use crate::offline::salvage::{SalvageReport, salvage, salvage_and_raise};
pub use crate::offline::snapshot::{SnapshotFile, SnapshotInfo, SnapshotStream};
pub use crate::offline::verify::{VerifyReport, verify};
