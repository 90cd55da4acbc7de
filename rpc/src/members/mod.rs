//! A server as one member of several: its connections to the others, and the calls that need the leader.

mod comparison;
mod connection_tasks;
mod dial;
mod erasure;
mod gate;
mod membership;
mod peer_server;
mod peers;
mod protocol;
mod settings;
mod startup;

pub(crate) use erasure::erase_here;
pub(crate) use gate::MemberGate;
pub(crate) use membership::Membership;
pub(crate) use protocol::KeysHash;
pub(crate) use settings::{MemberSettings, PeerTrust};
pub(crate) use startup::{FETCH_STATE, leave_cluster, start};
