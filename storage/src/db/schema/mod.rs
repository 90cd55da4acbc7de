//! The tables of the database file, the bytes of their rows, and the write transaction that keeps them counted.
//!
//! | table | key | contains |
//! |---|---|---|
//! | `index` | user key, then revision, newest first | a run of the key's versions, each a tombstone or a put with its version triple, lease and small value |
//! | `kept_index` | the same | the rows of `index` that only kept history needs (`kept_index.rs`) |
//! | `changes` | revision | the key of each version, and its large value |
//! | `leases`, `lease_keys` | lease; lease, then user key | the leases, and the keys attached to each |
//! | `alarms` | member, then kind | the raised alarms |
//! | `writers` | member | the member's last frame, so that no frame is applied twice |
//! | `marks` | wall-clock time | the revision at that time |
//! | `access` | kind, then name | users and roles |
//! | `meta` | name | the format, the flushed WAL position and revision, the compacted revision, the sweep's cursor, and the counts |
//!
//! `layout/mod.rs` has the bytes. Every row begins with a checksum.
//!
//! Every commit keeps two counts exact, by adding the rows that it writes and subtracting those that it removes
//! (`transaction.rs`). One is each table's number of rows and sum of checksums (`tables.rs`), by which a scrub finds a
//! lost or stale row. The other is the space that the rows take (`row_count.rs`). So the quota is checked against a
//! count, and only the changes in the memtables are estimated.

pub(crate) mod access_rows;
pub(super) mod chunk_check;
pub(super) mod compression;
pub(super) mod features;
pub(super) mod kept_history;
pub(super) mod kept_index;
pub(super) mod layout;
pub(super) mod meta;
pub(super) mod meta_rows;
pub(super) mod row_count;
pub(super) mod row_cursor;
pub(crate) mod rule_progress;
pub(super) mod small_tables;
pub(super) mod sorted_edits;
pub(super) mod tables;
pub(super) mod transaction;
pub(crate) mod undo_marks;
pub(super) mod value_files;
