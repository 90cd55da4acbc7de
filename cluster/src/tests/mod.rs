//! Members in one thread, on simulated disks and a simulated network; and the bytes of records and packets.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

mod bench;
mod blocked_writes;
pub(crate) mod clock;
mod elections;
mod failover;
mod formats;
mod grown_log;
mod network;
mod pauses;
mod peer_messages;
mod reluctant;
mod rules;
pub(crate) mod simulation;
