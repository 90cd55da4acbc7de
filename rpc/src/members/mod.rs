//! A server as one member of several: its connections to the others, and the calls that need the leader.

mod compare;
mod dial;
mod door;
mod eager;
mod erasing;
mod gate;
mod joining;
mod membership;
mod peers;
mod protocol;
mod settings;

pub(crate) use erasing::erase_here;
pub(crate) use gate::MemberGate;
pub(crate) use joining::{FETCH_STATE, leave_cluster, start};
pub(crate) use membership::Membership;
pub(crate) use protocol::KeysHash;
pub(crate) use settings::{MemberSettings, PeerTrust};
