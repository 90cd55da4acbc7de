//! What was acknowledged stays, however the disk fails or the keyspace ends.

use super::*;

mod endings;
mod failures;
mod real_disk;
mod refused_starts;
mod value_files;
mod value_places;
