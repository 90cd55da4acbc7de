//! The rules that decide when an MVCC keyspace is compacted, defragmented and scrubbed, and how far.
//!
//! Under multi-version concurrency control (MVCC), each write adds a version of a key, so old versions accumulate. A
//! compaction at revision C ends reads below C. A version below C can then be deleted if it is a tombstone, or if its
//! key has a newer version at or below C. The store may retain such versions for a while, as *kept history*.
//!
//! **This crate contains only rules, and deletes nothing.** `storage/src/db/write/sweep.rs` deletes the rows, and
//! `docs/design/storage.md` shows which. The crate has no store and no clock: the caller passes sizes and the time, and
//! executes the answer.
//!
//! | rule | decides |
//! |---|---|
//! | [`CompactionSchedule`], [`Progress`] | the revision for `Keyspace::compact`; `Progress` records the results |
//! | [`is_near_limit`], [`SparedRevisions`] | whether a store is nearly full, and which revisions are too young to compact |
//! | [`Shrinking`] | when to call `Keyspace::defragment` or `flush` |
//! | [`Scrubbing`] | when and how fast to call `scrub_step`, which looks for corruption |
//!
//! `storage` also uses two modules: [`history`] decides which kept history to drop, and [`space`] how to free space
//! for a waiting put.

mod ages;
mod early;
pub mod history;
mod progress;
mod retention;
mod scrub;
mod shrink;
pub mod space;

pub use early::{SparedRevisions, is_near_limit};
pub use progress::Progress;
pub use retention::{CompactionSchedule, Policy};
pub use scrub::Scrubbing;
pub use shrink::{Proposal, Shrinking, Sizes};
