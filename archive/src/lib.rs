//! Backups of a keyspace as objects in a bucket.
//!
//! ```text
//! PREFIX/v1/LINE/line.json                                   where the line comes from; in the clear
//! PREFIX/v1/LINE/full/REVISION-TIME-TAG-KEYS.db.gz.age       etcd's snapshot file
//! PREFIX/v1/LINE/piece/TO-FROM-TIME-TAG.chg.gz.age           the changes of the revisions FROM to TO
//! PREFIX/v1/claims/NUMBER-KIND-LINE-NEWEST-DETAIL            who owns the prefix; empty
//! ```
//!
//! A **line** is one unbroken past. A **span** is a full with the pieces that join it without a gap; every moment of a
//! span can be restored. Between two spans of a line lies a **hole**.
//!
//! All calls block. The caller passes the time in, and decides when to write.

mod bucket;
mod catalog;
mod error;
mod format;
mod misdating;
mod ownership;
mod reading;
mod released;
#[cfg(all(test, feature = "backup"))]
mod tests;
mod typed_file;
mod writing;

pub use bucket::{Bucket, BucketSettings, ClaimLog, Retention, TimelinePart};
pub use catalog::{Catalog, Hole, Span, StoredObject, TimelineObjects};
pub use error::ArchiveError;
pub use format::claim::Claim;
pub use format::incremental::Incremental;
pub use format::keys::{Identities, Recipients};
pub use format::name::{ObjectKind, ObjectName};
pub use format::point::Point;
pub use format::timeline::{TimelineId, TimelineKey, TimelineParent};
pub use misdating::Misdating;
pub use ownership::{Admission, OwnerConflict, Ownership, StoreOrigin};
pub use reading::check::{CheckReport, TimelineCheck, check_line};
pub use reading::choice::{Moment, RestoreRequest};
pub use reading::download::{Download, Progress, Reader, RestorePlan};
pub use reading::import::RestoreReport;
pub use released::{RestoreChoice, check};
#[doc(hidden)]
pub use typed_file::{TypedFile, TypedFileError};
pub use writing::cutter::{IncrementalCutter, Round};
pub use writing::full_snapshot::FullSnapshotUpload;
pub use writing::losses::{Loss, LossWatch};
pub use writing::pruning::{Pruning, PruningOutcome, PruningReport};
pub use writing::resumption::Resumption;
pub use writing::sealed::SealedIncremental;

// The names under which these types were first released.
#[doc(hidden)]
pub use self::{
    FullSnapshotUpload as FullUpload, Incremental as Piece, IncrementalCutter as PieceCutter,
    SealedIncremental as SealedPiece, TimelineCheck as LineCheck, TimelineId as LineId, TimelineKey as LineKey,
    TimelineObjects as LineObjects, TimelineParent as LineParent, TimelinePart as LinePart,
};
