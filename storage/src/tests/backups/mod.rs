//! Snapshots and imports: the ways of data out of a keyspace and into a new one.

use super::*;

mod importing;
mod snapshot_formats;
mod snapshots;
