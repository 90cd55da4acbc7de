//! In-place migration from etcd, and the files for the downgrade.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod adoption;
mod etcd_files;

pub use adoption::{AdoptionFlags, Finding, MigrationCheck, Severity, Topic, mount_point_obstacle};
pub use etcd_files::{DATABASE_FILE, EtcdBootstrap, WAL_FOLDER};
