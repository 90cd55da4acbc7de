//! What members tell each other of etcd's log during an in-place migration.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use storage::MemberId;

/// The id of an entry in etcd's Raft log. Ids are ordered as in a Raft election: a log that ends with the greater id
/// has every committed entry of the other log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// How much of etcd's log a member has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdStanding {
    pub last: EntryId,
    /// etcd's `consistent_index`: the last entry that was applied to the member's database.
    pub applied_index: u64,
    /// Describes a defect of this member's etcd data; `None` if there is none. A member with a defect supplies the
    /// migrated state only if no other member can.
    pub flaw: Option<String>,
    /// The members that answered when this member last asked all of them for the state of their migration.
    pub reached: BTreeSet<MemberId>,
}

/// The state of a member's migration, as it reports it to the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdoptionState {
    /// The directory is unchanged, so etcd could still start on it.
    Waiting(EtcdStanding),
    /// The member has migrated, and its data includes etcd's log up to this entry.
    TakenOver(EntryId),
}
