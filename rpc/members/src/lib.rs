//! A server alone or as one member of several: its start, its connections to the others, and the calls that need the leader.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

pub mod adoption_note;
pub mod etcd_member_row;
mod member_ids;
pub mod notes;
pub mod protocol;
mod running;
pub mod settings;
pub mod start;
pub mod start_error;
pub mod stored_row;
pub mod transport;

pub use notes::DirectoryNote;
pub use protocol::{KeysHash, Login, MemberCondition};
pub use running::gate::MemberGate;
pub use running::growth::{Growth, Inheritance};
pub use running::node::Node;
pub use running::roll_call::{Attendee, Presence};
pub use running::single::SingleNode;
pub use running::traffic_reports::{NoReport, TrafficReport};
pub use settings::{MemberSettings, NodeFlags, PeerTrust, Seat};
pub use start::opening::Opening;
pub use start::progress::{StartProgress, StartReport, StartStage};
pub use start::rejoin::Resize;
pub use start::restart_order::RestartOrder;
pub use start::steps::{BackupSource, Start};
pub use start_error::StartError;
pub use stored_row::StoredRow;
