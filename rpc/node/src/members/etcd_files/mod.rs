//! The files in etcd's folder `member`, beside its database file: read for an adoption, written for the way back.

mod folder;
mod member_row;
mod raft_members;
mod records;
#[cfg(test)]
mod tests;
mod wal;

pub use folder::EtcdFounding;
pub(super) use member_row::table_of;
pub(super) use raft_members::RaftMembers;
pub(super) use records::{RaftEntry, RaftRequest, RequestKind};
pub(super) use wal::{EntryId, WalEnding};

/// The name of etcd's folder in a data directory, and of the file that keeps etcd out of ours.
pub const MEMBER_FOLDER: &str = "member";
/// Within that folder.
pub const DATABASE_FILE: &str = "snap/db";
pub const WAL_FOLDER: &str = "wal";
