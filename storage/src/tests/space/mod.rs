//! Disk space and memory: running out of them, and giving them back.

use super::*;

mod admission;
mod admission_model;
mod compactor;
mod history_rule;
mod kept_room;
mod letting_go;
mod parked_puts;
mod partial_flushes;
pub(super) mod room;
mod room_cuts;
pub(super) mod shrinking;
mod shrinking_under_load;
