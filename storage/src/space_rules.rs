//! The rules for early compaction and defragmentation, which the library and the server share.

pub use crate::keyspace::auto_compaction::early::{Fullness, SparedRevisions};
pub use crate::keyspace::auto_compaction::shrink::{Proposal, Shrinking, Sizes};
pub use crate::keyspace::auto_compaction::space_guard::CountedGain;
