//! etcd's database file, which is also the format of snapshots.

mod hash_check;
mod protobuf;
mod read;
mod rows;
pub(super) mod size;
#[cfg(test)]
mod tests;
pub(super) mod wal;
pub(super) mod wal_frames;
mod write;

pub(super) use hash_check::HashCheck;
pub(super) use read::{EtcdFile, check_version};
pub(super) use rows::{push_record, read_alarm, revision_key};
pub(super) use write::{EtcdWriter, SavedState};
