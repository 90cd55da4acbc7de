//! The table of members: the cluster's membership. Each change is a Raft entry that contains the whole new table.

use std::collections::{BTreeMap, BTreeSet};

use raft::prelude::{ConfChange, ConfChangeType, ConfState};
use serde::{Deserialize, Serialize};
use storage::MemberId;

/// The newest log format version that this release can apply. A new kind of record needs a new version, and so does a
/// change in how an old kind is applied to the keyspace. A member may write a version only once all members support it,
/// as [`MemberTable::log_version`] shows.
pub const LOG_VERSION: u32 = storage::wal::LogVersion::NEWEST.0;

/// The members of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTable {
    /// The newest log format version that all members support. It never decreases.
    pub log_version: u32,
    /// The version number of this table. It rises by one with each change of the table, and by 2^32 with
    /// `--force-new-cluster`.
    pub edition: u64,
    /// Voters and learners.
    pub members: BTreeMap<MemberId, MemberRow>,
    /// The ids of removed members. Such an id can never be added again.
    pub removed: BTreeSet<MemberId>,
}

/// One member's row in the `MemberTable`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow {
    /// The URLs at which other members reach this member.
    pub peer_urls: Vec<String>,
    /// True for a learner, false for a voter.
    pub is_learner: bool,
    /// The name, client URLs, directory id and log version that the member has published; `None` until its first start.
    pub published: Option<Publication>,
}

/// The facts that a member publishes about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// The member's `--name`.
    pub name: String,
    /// The URLs at which clients reach the member.
    pub client_urls: Vec<String>,
    /// The random id of the member's data directory. If the member later runs on a directory with another id, it has
    /// lost the record of its Raft votes.
    pub directory: u64,
    /// The newest log format version that the member supports: the [`LOG_VERSION`] of its release.
    pub log_version: u32,
}

/// A membership change that concerns one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds the member with the given row.
    Add(MemberRow),
    /// Removes the member. Its id can never be used again.
    Remove,
    /// Gives a learner a vote.
    Promote,
    /// Replaces the member's peer URLs.
    Move(Vec<String>),
    /// Replaces the facts that the member publishes about itself: name, client URLs, directory id and log version.
    Publish(Publication),
}

/// Why a membership change was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeRefusal {
    /// This member does not lead, or another change is under way: ask the leader again.
    NotNow,
    /// The table has no member with the id, or the id to add is 0 or belongs to a removed member.
    NotFound,
    /// Another member has one of the peer URLs.
    UrlsTaken,
    /// Another member has the name.
    NameTaken,
    /// The member to promote is already a voter.
    NoLearner,
    /// The learner to promote has not caught up with the leader, or does not answer.
    LearnerBehind,
    /// After the change, the voters that have ever started would not form a quorum.
    TooFewStarted,
    /// Too few voters answer and have caught up. An addition needs all voters. A removal or a promotion needs a quorum
    /// of the new table.
    Unhealthy,
}

impl MemberTable {
    /// The table with which a cluster is bootstrapped: its initial members, all voters, with their peer URLs.
    pub fn founding(members: impl IntoIterator<Item = (MemberId, Vec<String>)>) -> MemberTable {
        let members = members.into_iter().map(|(id, peer_urls)| (id, MemberRow { peer_urls, ..MemberRow::default() }));
        MemberTable { log_version: 1, members: members.collect(), ..MemberTable::default() }
    }

    /// The members with a vote.
    pub fn voters(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().filter(|(_, row)| !row.is_learner).map(|(id, _)| *id)
    }

    /// True if the voters for which the condition holds are a quorum: more than half of all voters.
    pub fn majority(&self, condition: impl Fn(MemberId) -> bool) -> bool {
        2 * self.voters().filter(|id| condition(*id)).count() > self.voters().count()
    }

    /// Returns the facts that the member `id` has published about itself; `None` if it has never started, or is no
    /// member.
    pub fn published(&self, id: MemberId) -> Option<&Publication> {
        self.members.get(&id)?.published.as_ref()
    }

    /// True if this table may be `earlier` or a later version of it. A removal is permanent, so a table with a member
    /// that `earlier` has removed belongs to a diverged log, even if its version number (`edition`) is higher.
    pub fn may_follow(&self, earlier: &MemberTable) -> bool {
        self.edition >= earlier.edition && !self.members.keys().any(|id| earlier.removed.contains(id))
    }

    /// Returns a new table in which `change` is applied to the member `id`, or the reason to refuse the change.
    pub(crate) fn changed(&self, id: MemberId, change: &MemberChange) -> Result<MemberTable, ChangeRefusal> {
        let mut next = MemberTable { edition: self.edition + 1, ..self.clone() };
        let mut row = match (next.members.remove(&id), change) {
            // If an `Add` is repeated, the member already has a row. That row is kept, and the one in the `Add` is
            // ignored.
            (Some(row), _) => row,
            (None, MemberChange::Add(row)) if id.0 != 0 && !self.removed.contains(&id) => row.clone(),
            (None, _) => return Err(ChangeRefusal::NotFound),
        };
        let mut names = next.members.values().flat_map(|other| &other.published).map(|other| &other.name);
        match change {
            MemberChange::Add(_) => {}
            MemberChange::Remove => drop(next.removed.insert(id)),
            MemberChange::Promote if !row.is_learner => return Err(ChangeRefusal::NoLearner),
            MemberChange::Promote => row.is_learner = false,
            MemberChange::Move(urls) => row.peer_urls.clone_from(urls),
            MemberChange::Publish(own) if names.any(|name| *name == own.name) => return Err(ChangeRefusal::NameTaken),
            MemberChange::Publish(own) => row.published = Some(own.clone()),
        }
        if next.members.values().flat_map(|other| &other.peer_urls).any(|url| row.peer_urls.contains(url)) {
            return Err(ChangeRefusal::UrlsTaken);
        }
        next.members.extend((*change != MemberChange::Remove).then_some((id, row)));
        let known = next.members.keys().map(|id| next.published(*id).map_or(0, |own| own.log_version)).min();
        next.log_version = self.log_version.max(known.unwrap_or(0));
        Ok(next)
    }

    /// Returns a new table in which the learner `new` replaces the member `old` and has its peer URLs. Raft allows that
    /// as a single membership change, because the set of voters changes by at most one.
    pub(crate) fn swapped(&self, old: MemberId, new: MemberId) -> Result<MemberTable, ChangeRefusal> {
        let row = self.members.get(&old).filter(|_| !self.members.contains_key(&new)).ok_or(ChangeRefusal::NotFound)?;
        let learner = MemberRow { peer_urls: row.peer_urls.clone(), is_learner: true, published: None };
        self.changed(old, &MemberChange::Remove)?.changed(new, &MemberChange::Add(learner))
    }

    /// Builds the table for `--force-new-cluster`: `id` is the only voter, and all other members are removed.
    /// `peer_urls` is used only if `id` has no row. The table's version number (`edition`) rises by 2^32, so that it
    /// stays above any that the old cluster can reach.
    pub(crate) fn cut_down_to(&self, id: MemberId, peer_urls: &[String]) -> MemberTable {
        let mut next = MemberTable { edition: self.edition + (1 << 32), ..self.clone() };
        let of_flags = || MemberRow { peer_urls: peer_urls.to_vec(), ..MemberRow::default() };
        let row = MemberRow { is_learner: false, ..next.members.remove(&id).unwrap_or_else(of_flags) };
        next.removed.extend(std::mem::replace(&mut next.members, [(id, row)].into()).into_keys());
        next.removed.remove(&id);
        next
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        let ids = |learners| self.members.iter().filter(move |(_, row)| row.is_learner == learners).map(|(id, _)| id.0);
        ConfState::from((ids(false), ids(true)))
    }

    /// Returns the raft-rs configuration changes that turn this table's voters and learners into those of `next`.
    pub(crate) fn conf_changes_to(&self, next: &MemberTable) -> Vec<ConfChange> {
        let role = |table: &MemberTable, id| match table.members.get(id) {
            None => ConfChangeType::RemoveNode,
            Some(row) if row.is_learner => ConfChangeType::AddLearnerNode,
            Some(_) => ConfChangeType::AddNode,
        };
        let changed = next.members.keys().chain(&next.removed).filter(|id| role(self, *id) != role(next, *id));
        changed.map(|id| ConfChange { change_type: role(next, id), node_id: id.0, ..ConfChange::default() }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_table_with_a_removed_member_follows_the_removal() {
        let three = MemberTable::founding((1..=3).map(|id| (MemberId(id), Vec::new())));
        let two = three.changed(MemberId(3), &MemberChange::Remove).expect("it is a member");
        assert!(two.may_follow(&three) && two.may_follow(&two));
        assert!(!three.may_follow(&two));

        // Each migration from etcd begins with the same edition.
        assert!(!MemberTable { edition: two.edition, ..three }.may_follow(&two));
    }
}
