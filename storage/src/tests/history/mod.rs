//! Old versions: those that compaction drops, and those that are kept.

use super::*;

mod compaction;
mod floors;
mod kept_model;
