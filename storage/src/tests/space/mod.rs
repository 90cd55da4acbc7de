//! Disk space and memory: running out of them, and giving them back.

use super::*;

mod admission;
mod admission_model;
mod compactor;
pub(super) mod defragmentation;
mod defragmentation_under_load;
pub(super) mod full_disk;
mod full_disk_cuts;
mod history_rule;
mod kept_space;
mod letting_go;
mod parked_puts;
mod partial_flushes;
