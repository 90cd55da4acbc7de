//! etcd's database file, which is also the format of snapshots.

mod protobuf;
mod read;
mod rows;
#[cfg(test)]
mod tests;
pub(super) mod wal;
pub(super) mod wal_frames;
mod write;

pub(super) use read::EtcdFile;
pub(super) use rows::change_bytes;
pub(super) use write::{EtcdWriter, SavedState};
