//! The protobuf messages in etcd's write-ahead log and in its `.snap` files, with the fields that matter here.

use bytes::Bytes;
use prost::Message;
use rpc_wire::pb::etcdserverpb as pb;

use rpc_members::protocol::EntryId;

/// The kinds of a `WalRecord`.
pub(super) const IDS: i64 = 1;
pub(super) const ENTRY: i64 = 2;
pub(super) const HARD_STATE: i64 = 3;
/// It begins a file, with the checksum that the previous file has reached.
pub(super) const CHECKSUM: i64 = 4;
pub(super) const SNAPSHOT: i64 = 5;

#[derive(Clone, PartialEq, Message)]
pub(super) struct WalRecord {
    #[prost(int64, tag = "1")]
    pub(super) kind: i64,
    /// The CRC-32C of the data of all records up to this one.
    #[prost(uint32, tag = "2")]
    pub(super) checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WalIds {
    #[prost(uint64, tag = "1")]
    pub(super) member: u64,
    #[prost(uint64, tag = "2")]
    pub(super) cluster: u64,
}

/// An entry of etcd's raft.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RaftEntry {
    /// 0 for a request; else a change of members.
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    /// A `RaftRequest`, or nothing at the start of a term.
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

impl RaftEntry {
    pub(crate) fn id(&self) -> EntryId {
        EntryId { term: self.term, index: self.index }
    }
}

/// A request of the v2 API. etcd up to 3.6 also publishes names and versions with it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct V2Request {
    #[prost(string, tag = "2")]
    pub(super) method: String,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) path: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) value: Vec<u8>,
    #[prost(bool, tag = "5")]
    pub(super) is_dir: bool,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) prev_value: Vec<u8>,
    #[prost(uint64, tag = "7")]
    pub(super) prev_index: u64,
    #[prost(bool, tag = "8")]
    pub(super) prev_exists: bool,
    #[prost(bool, tag = "12")]
    pub(super) is_recursive: bool,
}

impl V2Request {
    /// `None` for any other entry. Only these requests have a method.
    pub(crate) fn of(entry: &RaftEntry) -> Option<V2Request> {
        V2Request::decode(entry.data.clone()).ok().filter(|request| entry.kind == 0 && !request.method.is_empty())
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HardState {
    #[prost(uint64, tag = "1")]
    pub(super) term: u64,
    #[prost(uint64, tag = "2")]
    pub(super) vote: u64,
    #[prost(uint64, tag = "3")]
    pub(super) commit: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ConfState {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    pub(super) voters: Vec<u64>,
    #[prost(uint64, repeated, packed = "false", tag = "2")]
    pub(super) learners: Vec<u64>,
}

/// The kinds of a `ConfChange`.
pub(super) const ADD_VOTER: i32 = 0;
pub(super) const REMOVE: i32 = 1;
pub(super) const UPDATE: i32 = 2;
pub(super) const ADD_LEARNER: i32 = 3;

/// The data of an entry that changes the members.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ConfChange {
    #[prost(int32, tag = "2")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "3")]
    pub(super) member: u64,
    /// An added or updated member, in JSON.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) row: Vec<u8>,
}

/// Says in the log that a snapshot stands for all entries up to this one.
#[derive(Clone, PartialEq, Message)]
pub(super) struct WalSnapshot {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(uint64, tag = "2")]
    pub(super) term: u64,
    #[prost(message, optional, tag = "3")]
    pub(super) members: Option<ConfState>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapFile {
    /// The CRC-32C of `snapshot`.
    #[prost(uint32, tag = "1")]
    pub(super) checksum: u32,
    /// A `RaftSnapshot`.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) snapshot: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RaftSnapshot {
    /// The store of etcd's API version 2, in JSON.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) store: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub(super) metadata: Option<SnapshotMetadata>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotMetadata {
    #[prost(message, optional, tag = "1")]
    pub(super) members: Option<ConfState>,
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
    #[prost(uint64, tag = "3")]
    pub(super) term: u64,
}

/// etcd's `InternalRaftRequest`, without the kinds that change nothing that an import keeps.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RaftRequest {
    #[prost(message, optional, tag = "100")]
    pub(crate) sender: Option<RequestSender>,
    #[prost(
        oneof = "RequestKind",
        tags = "4, 5, 6, 7, 8, 9, 10, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    pub(crate) kind: Option<RequestKind>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RequestSender {
    #[prost(string, tag = "2")]
    pub(crate) user: String,
    /// The revision of users and roles at which the user was admitted.
    #[prost(uint64, tag = "3")]
    pub(crate) access_revision: u64,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum RequestKind {
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compaction(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(pb::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(pb::AlarmRequest),
    #[prost(message, tag = "1000")]
    AuthEnable(pb::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    AuthDisable(pb::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    UserAdd(pb::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(pb::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    UserChangePassword(pb::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(pb::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(pb::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    RoleAdd(pb::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(pb::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest),
}
