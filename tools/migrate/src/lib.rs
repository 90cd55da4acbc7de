//! The in-place migration from etcd, and the files for a hand-back to etcd.
//!
//! - `adoption/` migrates etcd's data directory at a start with `--adopt-etcd-data`. It also has the check for
//!   obstacles, [`MigrationCheck`], which `sternpost check-migration` runs beside a live etcd.
//! - `etcd_files/` reads etcd's WAL and its members. For a hand-back, [`EtcdBootstrap`] writes the folder on which
//!   etcd starts. The command itself is `tools/cli/src/hand_back.rs`.
//!
//! The format of etcd's database file belongs to `storage`, which reads and writes it as a snapshot.
//!
//! The crate is internal to Sternpost, and has no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod adoption;
mod etcd_files;

pub use adoption::{AdoptionFlags, Finding, MigrationCheck, Severity, Topic, mount_point_obstacle};
#[cfg(any(test, fuzzing))]
pub use etcd_files::fuzz_tests;
pub use etcd_files::{DATABASE_FILE, EtcdBootstrap, WAL_FOLDER};
