//! Old versions: those that compaction drops, and those that are kept.

use super::*;

mod compaction;
mod kept_model;
