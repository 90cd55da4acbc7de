//! The continuous backup of a keyspace in a bucket: the names of its objects, their encryption, restore and pruning.
//!
//! A backup consists of two kinds of objects. A **full snapshot** is etcd's snapshot file, with all keys. An
//! **incremental** contains the changes of some revisions. A restore takes the newest full snapshot before the wanted
//! moment, and applies the incrementals up to that moment.
//!
//! - A **timeline** is one unbroken sequence of a store's revisions. A restored or copied store begins a new one.
//! - A **span** is a full snapshot with the objects that follow it without a gap. Each of its moments can be restored.
//! - A **hole** lies between two spans of a timeline, and cannot be restored.
//! - A **claim** is an empty object. The claims decide which timeline owns the prefix, and so which store may write.
//!
//! ```text
//! PREFIX/v1/TIMELINE/line.json                               the timeline's cluster and parent; never encrypted
//! PREFIX/v1/TIMELINE/full/REVISION-TIME-TAG-KEYS.db.gz.age   a full snapshot
//! PREFIX/v1/TIMELINE/piece/TO-FROM-TIME-TAG.chg.gz.age       an incremental with the revisions FROM to TO
//! PREFIX/v1/claims/NUMBER-KIND-TIMELINE-NEWEST-DETAIL        a claim
//! ```
//!
//! Full snapshots and incrementals are compressed with gzip. If there are recipients, they are then encrypted with age,
//! and only then do their names end in `.age`. A reader refuses a backup with a higher format number than `v1`.
//!
//! # Where things are
//!
//! | task | module | begin with |
//! |---|---|---|
//! | reach S3, Google, Azure or a directory | `bucket` | [`Bucket`] |
//! | name and encode objects | `format` | [`ObjectName`], [`Incremental`] |
//! | find spans and holes from the names alone | `catalog` | [`Catalog`] |
//! | decide which store may write | `ownership` | [`Catalog::admission`] |
//! | find objects that a wrong clock has dated | `misdating` | [`Misdating`] |
//! | write and prune | `writing` | [`FullSnapshotUpload`], [`IncrementalCutter`], [`Pruning`] |
//! | restore and check | `reading` | [`RestorePlan`], [`Reader`], [`check_timeline`] |
//!
//! `typed_file` reads files that people edit, such as keys and passwords. The server uses it for its own files too.
//!
//! # What the caller does
//!
//! This crate contains no gRPC, and does not read the time of day. The caller passes the time in, and decides when to
//! write; the server's schedule is in `rpc/upkeep/src/backup`. All calls block.
//!
//! The Cargo feature `backup` adds the libraries for buckets and encryption. Without it, [`Bucket::open`] always fails.
//!
//! # Stored words
//!
//! Object names, flags and messages say `line` for a timeline, `piece` for an incremental, and `full` for a full snapshot.

mod bucket;
mod catalog;
mod error;
mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
mod misdating;
mod ownership;
mod reading;
#[cfg(all(test, feature = "backup"))]
mod tests;
mod writing;

pub use bucket::{Bucket, BucketSettings, ClaimLog, DeletionRemains, TimelinePart};
pub use catalog::{Catalog, Hole, Span, StoredObject, TimelineObjects};
pub use error::BackupError;
pub use format::claim::Claim;
pub use format::incremental::Incremental;
pub use format::keys::{Identities, Recipients};
pub use format::name::{ObjectKind, ObjectName};
pub use format::point::Point;
pub use format::timeline::{TimelineId, TimelineKey, TimelineParent};
pub use misdating::Misdating;
pub use ownership::{Admission, OwnerConflict, OwnerFault, Ownership, StoreOrigin};
pub use reading::check::{CheckReport, TimelineCheck, check_timeline};
pub use reading::choice::{Moment, RestoreRequest};
pub use reading::download::{Download, Progress, Reader, RestorePlan};
pub use reading::import::RestoreReport;
pub use reading::nameless_fs::TemporaryStore;
pub use writing::cutter::{IncrementalCutter, Round};
pub use writing::full_snapshot::FullSnapshotUpload;
pub use writing::losses::{Loss, LossWatch};
pub use writing::pruning::{Pruning, PruningOutcome, PruningReport};
pub use writing::resumption::Resumption;
pub use writing::sealed::SealedIncremental;
