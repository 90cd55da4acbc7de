//! Keyspaces on a log that is shared or far away.

use super::*;

pub(super) mod members;
mod simulated_wal;
mod volumes;
