//! A log that several members share. raft-rs agrees on the order; this crate surrounds it.
//!
//! A position of the log is an index of raft, and each entry is one frame. Raft's records are the only log of a member:
//! a value is written there and to the database file, as on a single node. The crate has no socket and no clock. Its
//! user carries [`PeerMessage`]s, calls [`ClusterHandle::tick`], and fetches a state when the member is
//! [behind](Departure::Behind).

mod encoding;
#[doc(hidden)]
pub mod guards;
mod handle;
mod message;
mod node;
mod raft_logger;
mod reads;
mod records;
mod shared_log;
#[doc(hidden)]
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
pub use node::{ClusterView, Departure, NodeSettings, TICKS_PER_HEARTBEAT};
pub use records::LogPoint;
pub use shared_log::SharedLog;
pub use stopped_log::StoppedLog;
pub use store::RaftStore;
pub use table::{ChangeRefusal, LOG_VERSION, MemberChange, MemberRow, MemberTable, Publication};
pub use transfer::StateTransfer;
pub use verify::verify;
