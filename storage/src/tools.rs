//! Snapshots, import, verification and salvage of a data directory, and the reports of upkeep.
//!
//! Each item is also exported from the crate's root.

pub use crate::api::reply::{OpenReport, Shrunk};
#[doc(hidden)]
pub use crate::apply::recovery::RecoveredState;
pub use crate::base::Lost;
pub use crate::keyspace::maintenance::erasure::{Erasure, FileKind, Remains};
#[doc(hidden)]
pub use crate::offline::downgrade::{downgrade, merge_kept_index};
pub use crate::offline::import::{Import, ImportReport, ImportedLease};
pub use crate::offline::salvage::{SalvageReport, salvage, salvage_and_raise};
pub use crate::offline::verify::{VerifyReport, verify};
pub use crate::snapshot::{SnapshotFile, SnapshotInfo, SnapshotStream};
