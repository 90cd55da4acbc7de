//! Reads of base. `scan` serves requests; the other files serve snapshots, kept history, checks and copies.

pub(super) mod backward_reader;
mod changes;
pub(super) mod decoding;
pub(super) mod history_count;
pub(super) mod index_extract;
mod key_from_end;
mod lease_keys;
pub(super) mod old_versions;
mod raw_rows;
mod retention_target;
pub(super) mod row_owner;
pub(super) mod scan;
pub(super) mod value_chunks;
mod values;
