//! Old versions: those that compaction drops, and those that are kept.

use super::*;

mod busy_keys;
mod change_holds;
mod clock_ahead;
mod clock_late;
mod clock_steps;
mod compaction;
mod kept_index;
mod kept_model;
mod old_marks;
mod oldest_retained;
mod rule_model;
