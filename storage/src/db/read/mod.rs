//! Reads of the database file. Clients' requests use four files:
//!
//! - `scan.rs` finds the newest version at or below a revision, in `index`.
//! - `values.rs` fetches the large values, from `changes`.
//! - `changes.rs` reads changes in revision order, for a watch.
//! - `lease_keys.rs` lists the keys of a lease.
//!
//! `value_chunks.rs` and `decoding.rs` assemble a value from its rows. The other files serve snapshot files, kept
//! history, checks and copies.

pub(super) mod backward_reader;
mod changes;
pub(super) mod decoding;
pub(super) mod history_count;
pub(super) mod index_extract;
mod key_from_end;
mod lease_keys;
pub(super) mod merged_rows;
pub(super) mod old_versions;
mod raw_rows;
mod retention_target;
pub(super) mod row_owner;
pub(super) mod scan;
pub(super) mod successions;
pub(super) mod value_chunks;
pub(super) mod values;
