//! The files in etcd's folder `member`, beside its database file: read for an adoption, written for a hand-back.

mod folder;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
mod member_change;
mod member_row;
mod raft_members;
mod records;
#[cfg(test)]
mod tests;
mod v2_store;
mod wal;

pub use folder::EtcdBootstrap;
pub(super) use member_change::EtcdMemberChange;
pub(super) use member_row::table_of;
pub(super) use raft_members::RaftMembers;
#[cfg(test)]
pub(super) use records::RequestSender;
pub(crate) use records::{RaftEntry, RaftRequest, RequestKind, V2Request};
pub(super) use rpc_members::etcd_member_row::EtcdMemberRow;
pub(crate) use rpc_members::protocol::EntryId;
pub(super) use v2_store::V2Store;
pub(crate) use wal::WalEnding;

/// Within etcd's folder.
pub const DATABASE_FILE: &str = "snap/db";
pub const WAL_FOLDER: &str = "wal";
