//! A server alone or as one member of several: its start, its connections to the others, and the calls that need the leader.

mod absence_log;
mod bootstrap;
mod cluster_clock;
mod connection_tasks;
mod dial;
mod displacement;
mod erasure;
mod gate;
mod growth;
mod hash_comparison;
mod logins;
mod membership;
mod node;
mod notes;
mod opening;
mod peer_port;
mod peer_server;
mod peer_urls;
mod peers;
mod protocol;
mod pulse;
mod renewals;
mod settings;
mod single;
mod stall;
mod start_error;
mod start_progress;
mod startup;
mod state_comparison;
mod verdict;

pub(crate) use bootstrap::FetchOrder;
pub(crate) use gate::MemberGate;
pub(crate) use growth::{Growth, Inheritance};
pub(crate) use node::Node;
pub(crate) use opening::Opening;
pub(crate) use protocol::KeysHash;
pub(crate) use settings::{MemberSettings, NodeFlags, PeerTrust};
#[cfg(test)]
pub(crate) use single::SingleNode;
pub(crate) use start_error::StartError;
pub(crate) use start_progress::{StartProgress, StartReport, StartStage};
