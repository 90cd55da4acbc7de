//! The Raft log that the members of a cluster share. raft-rs provides consensus; this crate adds the rest.
//!
//! The crate stores Raft's records and the table of members, and decides how a member starts and recovers. It opens no
//! socket and reads no system clock. Its user transports [`PeerMessage`]s, and fetches a snapshot when the member is
//! [behind](Departure::Behind). The user also calls [`ClusterHandle::tick`], or gives the Raft thread a clock by which
//! it times its own ticks (`ticker.rs`). In the server, that user is the crate `rpc-members`.
//!
//! # A write
//!
//! Raft's log replaces a single node's WAL, so a value is logged once. A WAL position is a Raft index, and each entry
//! holds one *frame*: a batch of commands. The *committer* is the thread of `storage` that builds and applies frames.
//! It runs `engine/commit/local_wal.rs` on a single node, and `engine/commit/shared_log.rs` on a member.
//!
//! - Each member proposes its own frames, and its committer applies the frames of all members in Raft's order.
//! - `apply` skips a frame that arrives twice or out of order. It evaluates a frame's conditions again if another frame
//!   was applied after the proposer had evaluated them.
//! - If a commit takes 3 ms or more, a member has up to eight frames in flight (`engine/commit/planner/in_flight.rs` in
//!   `storage`). Range deletions, compactions, expiries and large frames wait until the earlier frames are applied.
//! - A separate thread fsyncs new frames while Raft goes on (`node/syncs.rs`, `store/queue.rs`). For a term, a vote, a
//!   replaced entry or a table of members, Raft waits for the fsync.
//! - The database file can point to values inside segments of Raft's log, the *value files*.
//!   [`storage::MemberDirectory`] protects those segments from deletion before Raft can trim the log.
//! - All members must apply a record alike. To change how `apply` treats an existing kind of record, raise
//!   [`LOG_VERSION`].
//!
//! # A read
//!
//! A linearizable read first waits until the member has applied the leader's commit index (`reads.rs`).
//! `node/short_reads.rs` decides when the leader can name that index without a round of heartbeats.
//!
//! # Modules
//!
//! - `handle.rs`: the Raft thread, and the [`ClusterHandle`] through which everybody reaches it.
//! - `node/`: one member's Raft, with one file for each rule around it.
//! - `store/` and `records.rs`: the log on the disk, and its index in memory.
//! - `shared_log.rs`: the committed entries as the log of a keyspace.
//! - `table.rs`: the table of members.
//! - `start/`: chooses each step of a start, without I/O.
//! - `guards/`: the checks that keep an automatic remedy from doing harm.
//!
//! The crate documentation of `rpc-members` lists the faults of one member, each with its remedy.

mod encoding;
pub mod guards;
mod handle;
mod message;
mod node;
mod raft_logger;
mod reads;
mod records;
mod shared_log;
pub mod start;
mod stopped_log;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod ticker;
mod transfer;
mod verify;

pub use encoding::{PacketReader, packet};
pub use handle::ClusterHandle;
pub use message::PeerMessage;
pub use node::WriteBlockage;
pub use node::{ClusterView, Departure, NodeSettings, TICKS_PER_HEARTBEAT};
pub use records::LogPoint;
pub use shared_log::SharedLog;
pub use stopped_log::StoppedLog;
pub use store::RaftStore;
pub use table::{ChangeRefusal, LOG_VERSION, MemberChange, MemberRow, MemberTable, Publication};
pub use transfer::StateTransfer;
pub use verify::verify;
