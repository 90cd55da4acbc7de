//! Damaged files: how a start, a scrub and `verify` find them, and what a salvage saves.

use super::*;

mod log_damage;
mod read_only_volume;
mod salvaging;
mod salvaging_values;
mod scrubbing;
mod verifying;
