//! Decides when and how much a keyspace is compacted, when its file is rewritten, and when it is read again to find
//! damage.
//!
//! It only proposes. [`Retention`] names a revision for `Keyspace::compact`, and [`Progress`] records the results.
//! [`Fullness`] and [`SparedRevisions`] tell when and how far to compact a nearly full store.
//! [`Shrinking`] tells when to call `Keyspace::defragment` or `flush`. [`Scrubbing`] tells when and how fast to call
//! `Keyspace::scrub_step`. The caller passes the time.

mod progress;
mod retention;
mod scrub;

pub use progress::Progress;
pub use retention::{Policy, Retention};
pub use scrub::Scrubbing;
// The library's automatic compaction follows these rules too, so they are defined below this crate.
#[doc(inline)]
pub use storage::space_rules::{Fullness, Proposal, Shrinking, Sizes, SparedRevisions};
