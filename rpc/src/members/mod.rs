//! A server alone or as one member of several: its start, its connections to the others, and the calls that need the leader.

mod cluster_clock;
mod comparison;
mod connection_tasks;
mod dial;
mod erasure;
mod gate;
mod membership;
mod node;
mod peer_server;
mod peers;
mod protocol;
mod settings;
mod single;
mod start_error;
mod startup;

pub(crate) use gate::MemberGate;
pub(crate) use node::Node;
pub(crate) use protocol::KeysHash;
pub(crate) use settings::{MemberSettings, PeerTrust};
pub(crate) use single::SingleNode;
pub(crate) use start_error::StartError;
pub(crate) use startup::{FETCH_STATE, Opening, leave_cluster, start};
