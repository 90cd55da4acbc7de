//! The messages that members exchange with the command `resize`, and with servers that wait to join with `--rejoin`.
//! Add new variants at the end of their enums, because a variant is encoded as its index.

use std::collections::BTreeMap;

use cluster::MemberTable;
use serde::{Deserialize, Serialize};
use storage::MemberId;

/// A request for a membership change, sent to the leader of one cluster. The sender is not a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RejoinQuestion {
    /// The id of the cluster to change. It is sent because the leader's address may have passed to a member of another
    /// cluster.
    pub(crate) cluster: u64,
    pub(crate) change: EntryChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum EntryChange {
    /// Replaces the member `old` with the learner `new`, which gets the same peer URLs.
    Swap {
        old: MemberId,
        new: MemberId,
    },
    /// Adds a learner at these peer URLs, for a server that is yet to start. It is promoted once it has caught up.
    Reserve(Vec<String>),
    Remove(MemberId),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RejoinAnswer {
    /// The answer to `PeerQuestion::Members` from a server that is not a member of any cluster yet.
    Vacant(Vacancy),
    Changed(ChangedCluster),
    /// The change is refused for now, with a one-line reason.
    Refused(String),
    /// The change is refused, and a retry will not help.
    Forbidden(String),
}

/// The table of members after a membership change, as the leader returns it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedCluster {
    pub(crate) table: MemberTable,
    /// The size of the snapshot that a new member fetches. It is unused, but release 0.9.0 expects it in the message.
    pub(crate) state_bytes: u64,
}

/// How a server with `--rejoin` describes itself while it has no row of its own in a cluster's table of members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Vacancy {
    pub(crate) name: String,
    pub(crate) token: String,
    pub(crate) initial_cluster: BTreeMap<String, Vec<String>>,
    /// The random number from which its member id is derived.
    pub(crate) seed: u64,
    /// Why this server must not be an initial member of a new cluster, such as old data in its directory. `None` if it
    /// may be one.
    pub(crate) objection: Option<String>,
}
