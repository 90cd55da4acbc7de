//! Damaged files: how a start, a scrub and `verify` find them, and what a salvage saves.

use super::*;

mod corruption;
mod foreign_database;
mod read_only_volume;
pub(super) mod salvaging;
mod salvaging_values;
pub(super) mod scrubbing;
mod verifying;
mod wal_damage;
