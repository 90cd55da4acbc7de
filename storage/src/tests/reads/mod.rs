//! What a keyspace answers without a change: counts, listings and metrics.

use super::*;

mod bytes_read;
mod closed;
mod counting;
mod listing;
mod long_lists;
mod metering;
mod permits;
mod whole_store;
