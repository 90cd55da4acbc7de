//! The files in etcd's folder `member`, beside its database file: read for an adoption, written for the way back.

mod folder;
mod member_change;
mod member_row;
mod raft_members;
mod records;
#[cfg(test)]
mod tests;
mod v2_store;
mod wal;

pub(super) use crate::members::etcd_member_row::EtcdMemberRow;
pub(in crate::members) use crate::members::protocol::EntryId;
pub use folder::EtcdFounding;
pub(super) use member_change::EtcdMemberChange;
pub(super) use member_row::table_of;
pub(super) use raft_members::RaftMembers;
#[cfg(test)]
pub(super) use records::RequestSender;
pub(in crate::members) use records::{RaftEntry, RaftRequest, RequestKind, V2Request};
pub(super) use v2_store::V2Store;
pub(in crate::members) use wal::WalEnding;

/// Within etcd's folder.
pub const DATABASE_FILE: &str = "snap/db";
pub const WAL_FOLDER: &str = "wal";
