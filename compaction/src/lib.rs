//! Decides when and how much a keyspace is compacted, when its file is rewritten, and when it is read again to find
//! damage.
//!
//! It only proposes. [`Retention`] names a revision for `Keyspace::compact`, and [`Progress`] records the results.
//! [`Fullness`] and [`SparedRevisions`] tell whether a store is nearly full, and which revisions are too young to go.
//! [`Shrinking`] tells when to call `Keyspace::defragment` or `flush`. [`Scrubbing`] tells when and how fast to call
//! `Keyspace::scrub_step`. The caller passes the time.

mod ages;
mod early;
#[doc(hidden)]
pub mod history;
mod progress;
mod retention;
mod scrub;
mod shrink;
#[doc(hidden)]
pub mod space;

pub use early::{Fullness, SparedRevisions};
pub use progress::Progress;
pub use retention::{Policy, Retention};
pub use scrub::Scrubbing;
pub use shrink::{Proposal, Shrinking, Sizes};
