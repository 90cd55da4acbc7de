//! Saves and restores snapshots. A snapshot is etcd's database file (bbolt) at one revision, followed by a SHA-256.
//!
//! `bolt` has the pages of that file, `etcd` its buckets. `upgrade/snapshot` reads the format before that.

mod bolt;
mod closed;
mod contents;
mod etcd;
mod file;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_tests;
mod hashed;
mod origin;
mod save;
mod stopped_etcd;

pub use closed::StoppedMember;
pub use etcd::size::estimate_import;
pub use etcd::wal_frames::{RecordFault, push_wal_frame, visit_wal};
pub use file::SnapshotFile;
pub use save::SnapshotStream;
pub use stopped_etcd::{EtcdMembers, StoppedEtcd};
