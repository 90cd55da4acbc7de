//! The rules for early compaction and defragmentation, which the crate `compaction` exports.

pub use crate::keyspace::auto_compaction::early::{Fullness, SparedRevisions};
pub use crate::keyspace::auto_compaction::shrink::{Proposal, Shrinking, Sizes};
