//! Backups in a bucket. Every test reaches only a directory, or a server that it has started on loopback.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

mod corruption;
pub(crate) mod destination;
mod faults;
mod formats;
pub(crate) mod mock_bucket;
mod model;
pub(crate) mod moments;
mod owners;
mod past;
mod real_buckets;
mod refusals;
mod short_space;
mod speed;
mod stopped;
mod timelines;
mod transfers;
mod volumes;
