//! What members tell each other of etcd's log during an in-place migration.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use storage::MemberId;

/// An entry of etcd's log. The order is raft's: a log that ends with the greater id has every committed entry of the
/// other log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// How much of etcd's log a member has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdStanding {
    pub last: EntryId,
    /// Its `consistent_index`.
    pub applied_index: u64,
    /// Why it cannot supply the state.
    pub flaw: Option<String>,
    /// The members that have answered its last round of questions.
    pub reached: BTreeSet<MemberId>,
}

/// What a member answers to the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdoptionState {
    /// etcd could still start on its directory.
    Waiting(EtcdStanding),
    /// Its state began with etcd's log up to this entry.
    TakenOver(EntryId),
}
