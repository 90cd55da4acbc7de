//! Decides from the other servers' answers how a server with `--rejoin` and without usable data becomes a member.
//!
//! It bootstraps, joins, replaces a member or waits. A member entry is a cluster id, member id and table of members.
//!
//! The server whose name sorts first bootstraps the cluster, unless a running cluster has called it. A server whose
//! `--initial-cluster` lists other members never joins the cluster of a caller that is not listed there.

use cluster::MemberTable;
use cluster::guards::identity::ServerIdentity;
use storage::MemberId;

use crate::member_ids::{IdSeed, Role, is_marked};
use crate::protocol::{ClusterReport, Vacancy};
use crate::settings::{MemberEntry, cluster_id};
use crate::transport::outsider::Occupant;

/// The answer of one other server.
pub(super) struct Neighbour {
    /// Its name in `--initial-cluster`; `None` if it is known only by its calls.
    pub(super) name: Option<String>,
    pub(super) occupant: Result<Occupant, String>,
}

#[derive(Debug)]
pub(super) enum Choice {
    /// Bootstrap a new cluster with the cluster id, member id and initial members in this entry.
    Bootstrap(MemberEntry),
    /// Join under the member id in this entry, without a membership change. Either the id is derived from this
    /// directory's random id, or it is that of a newly added second voter, without which the cluster has no quorum.
    Take(MemberEntry),
    /// `member add` has added the learner `old` at this server's peer URLs. Join as `old` if no other directory has run
    /// under that id; otherwise ask the leader to replace `old` with `new`.
    TakeIfUnheard { cluster: ClusterReport, old: MemberId, new: MemberId },
    /// Ask the leader to replace `old`, the member at this server's peer URLs, with the learner `new`.
    Swap { cluster: ClusterReport, old: MemberId, new: MemberId },
    /// Wait, for this one-line reason.
    Wait(String),
}

/// This server, while it has no row of its own in a cluster's table of members.
pub(super) struct Applicant<'a> {
    pub(super) own: &'a Vacancy,
    pub(super) peer_urls: &'a [String],
    /// True if `--initial-cluster-state=existing` is set.
    pub(super) joins: bool,
}

impl Applicant<'_> {
    pub(super) fn choose(&self, neighbours: &[Neighbour]) -> Choice {
        let mut clusters = ClusterReport::merge(neighbours.iter().flat_map(|neighbour| &neighbour.occupant));
        if clusters.is_empty() {
            return self.initial_members(neighbours).map_or_else(Choice::Wait, Choice::Bootstrap);
        }
        clusters.retain(|cluster| cluster.member_at(self.peer_urls).is_some());
        if clusters.iter().any(|cluster| cluster.leader.is_some()) {
            clusters.retain(|cluster| cluster.leader.is_some());
        }
        let urls = self.peer_urls.join(",");
        match clusters.as_slice() {
            [cluster] => self.choose_in(cluster.clone()),
            [] => Choice::Wait(format!("the cluster has no member at {urls}; add it with sternpost resize")),
            _ => Choice::Wait(format!("several clusters have a member at {urls}; stop those that are not wanted")),
        }
    }

    fn choose_in(&self, cluster: ClusterReport) -> Choice {
        let table = &cluster.table;
        let old = cluster.member_at(self.peer_urls).expect("the caller has looked");
        // The tokens are known to match, because a member with another token would have refused to answer.
        let identity = ServerIdentity { token: self.own.token.clone(), name: self.own.name.clone() };
        if let Err(mismatch) = identity.check_succeeds(old, table, &self.own.token) {
            return Choice::Wait(mismatch.to_string());
        }

        let role = Role::of(old, table);
        let seed = IdSeed(self.own.seed);
        let new = seed.id(role, table);
        let is_added_by_hand = !is_marked(old) && table.published(old).is_none();
        // Until a newly added second voter runs, the cluster has no quorum, so no leader can replace that voter's id.
        let is_second_voter = role == Role::Voter && table.voters().count() == 2 && table.edition > 0;
        let is_awaited = self.joins && is_added_by_hand && is_second_voter;
        match cluster.leader {
            _ if old == new => Choice::Take(MemberEntry { cluster: cluster.id, id: old, table: cluster.table }),
            None if is_awaited => Choice::Take(MemberEntry { cluster: cluster.id, id: old, table: cluster.table }),
            None if is_added_by_hand && is_second_voter => Choice::Wait(
                "the cluster has no leader until its second member runs; if this server has just been added, \
                 start it once with --initial-cluster-state=existing"
                    .to_owned(),
            ),
            None => Choice::Wait(
                "the cluster has no leader; start its other members, or if quorum is lost for good, \
                 start a survivor with --force-new-cluster"
                    .to_owned(),
            ),
            Some(_) if is_added_by_hand && role == Role::Learner => Choice::TakeIfUnheard { cluster, old, new },
            Some(_) => Choice::Swap { cluster, old, new },
        }
    }

    /// Builds this server's member entry (cluster id, member id and initial members) for a new cluster. The error says
    /// why this server must not bootstrap one now.
    fn initial_members(&self, neighbours: &[Neighbour]) -> Result<MemberEntry, String> {
        let id = IdSeed(self.own.seed).initial_member_id();
        let mut initial_members = vec![(id, self.peer_urls.to_vec())];
        let mut missing = Vec::new();
        for (name, urls) in self.own.initial_cluster.iter().filter(|(name, _)| **name != self.own.name) {
            match self.initial_member_id(name, neighbours) {
                Ok(id) => initial_members.push((id, urls.clone())),
                Err(why) => missing.push(format!("{name} at {}: {why}", urls.join(","))),
            }
        }
        if !missing.is_empty() {
            return Err(format!("no member answers, and not all are known to be empty: {}", missing.join("; ")));
        }
        if let Some(objection) = &self.own.objection {
            return Err(format!("no member answers, and this server bootstraps no cluster: {objection}"));
        }
        if let Some(first) = self.own.initial_cluster.keys().next().filter(|first| **first != self.own.name) {
            return Err(format!("all members are empty, and {first} is to found the cluster"));
        }
        let table = MemberTable::founding(initial_members);
        if table.members.len() < self.own.initial_cluster.len() {
            return Err("two empty data directories are copies of each other; delete one".to_owned());
        }
        Ok(MemberEntry { cluster: cluster_id(table.voters()), id, table })
    }

    fn initial_member_id(&self, name: &str, neighbours: &[Neighbour]) -> Result<MemberId, String> {
        let neighbour = neighbours.iter().find(|neighbour| neighbour.name.as_deref() == Some(name));
        let Occupant::Vacant(other) = neighbour.ok_or("it was not asked")?.occupant.clone()? else {
            return Err("it is a member".to_owned());
        };
        if other.name != name {
            return Err(format!("{} answers there", other.name.escape_debug()));
        }
        if other.initial_cluster != self.own.initial_cluster || other.token != self.own.token {
            return Err("its --initial-cluster or --initial-cluster-token differs".to_owned());
        }
        other.objection.map_or(Ok(IdSeed(other.seed).initial_member_id()), Err)
    }
}

#[cfg(test)]
mod tests {
    use cluster::Publication;

    use super::*;

    const NAMES: [&str; 3] = ["a", "b", "c"];

    fn urls(name: &str) -> Vec<String> {
        vec![format!("http://{name}:2380")]
    }

    fn empty(name: &str, seed: u64) -> Vacancy {
        let initial_cluster = NAMES.map(|name| (name.to_owned(), urls(name))).into();
        Vacancy { name: name.to_owned(), token: String::new(), initial_cluster, seed, objection: None }
    }

    /// The occupants are those of the other names, in order.
    fn choose(own: &Vacancy, occupants: [Result<Occupant, String>; 2]) -> Choice {
        let names = NAMES.into_iter().filter(|name| *name != own.name).map(|name| Some(name.to_owned()));
        let neighbours: Vec<_> = names.zip(occupants).map(|(name, occupant)| Neighbour { name, occupant }).collect();
        Applicant { own, peer_urls: &urls(&own.name), joins: false }.choose(&neighbours)
    }

    fn vacant(vacancy: Vacancy) -> Result<Occupant, String> {
        Ok(Occupant::Vacant(vacancy))
    }

    fn silent() -> Result<Occupant, String> {
        Err("no answer".to_owned())
    }

    fn member(id: u64, has_leader: bool, table: &MemberTable) -> Result<Occupant, String> {
        let leader = table.voters().next().filter(|_| has_leader);
        Ok(Occupant::Member(ClusterReport { id, leader, table: table.clone() }))
    }

    fn bootstrapped() -> MemberTable {
        match choose(&empty("a", 1), [vacant(empty("b", 2)), vacant(empty("c", 3))]) {
            Choice::Bootstrap(member_entry) => member_entry.table,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn check_waits(choice: Choice, text: &str) {
        assert!(matches!(&choice, Choice::Wait(why) if why.contains(text)), "{choice:?}");
    }

    #[test]
    fn only_the_first_member_bootstraps_and_only_if_all_are_empty() {
        assert_eq!(bootstrapped().voters().count(), 3);
        check_waits(choose(&empty("b", 2), [vacant(empty("a", 1)), vacant(empty("c", 3))]), "a is to found");
        let objection = Some("its log is damaged".to_owned());
        for (third, text) in [
            (silent(), "c at http://c:2380: no answer"),
            (vacant(empty("b", 2)), "b answers there"),
            (vacant(empty("c", 2)), "copies of each other"),
            (vacant(Vacancy { token: "other".to_owned(), ..empty("c", 3) }), "differs"),
            (vacant(Vacancy { objection: objection.clone(), ..empty("c", 3) }), "damaged"),
            (member(7, false, &MemberTable::default()), "has no member at"),
        ] {
            check_waits(choose(&empty("a", 1), [vacant(empty("b", 2)), third]), text);
        }
        let corrupt = Vacancy { objection, ..empty("a", 1) };
        check_waits(choose(&corrupt, [vacant(empty("b", 2)), vacant(empty("c", 3))]), "damaged");
    }

    #[test]
    fn a_member_entry_is_taken_only_by_the_directory_that_it_was_made_for() {
        let mut table = bootstrapped();
        assert!(matches!(choose(&empty("b", 2), [member(7, false, &table), silent()]), Choice::Take(_)));
        check_waits(choose(&empty("b", 4), [member(7, false, &table), vacant(empty("c", 5))]), "no leader");
        assert!(matches!(choose(&empty("b", 4), [member(7, true, &table), silent()]), Choice::Swap { .. }));
        // A copy of the directory from before its first start has forgotten its votes too.
        table
            .members
            .values_mut()
            .for_each(|row| row.published = Some(Publication { name: "b".to_owned(), ..Publication::default() }));
        let choice = choose(&empty("b", 2), [member(7, true, &table), silent()]);
        assert!(matches!(choice, Choice::Swap { old, new, .. } if old != new && is_marked(new)), "{choice:?}");
        check_waits(choose(&empty("c", 6), [member(7, true, &table), silent()]), "member at these peer URLs is \"b\"");
    }

    #[test]
    fn the_newest_table_counts_and_two_clusters_get_no_member() {
        let table = bootstrapped();
        let mut newer = MemberTable { edition: 1, ..table.clone() };
        newer.members.retain(|_, row| row.peer_urls != urls("b"));
        check_waits(choose(&empty("b", 2), [member(7, true, &table), member(7, true, &newer)]), "has no member at");
        check_waits(choose(&empty("b", 4), [member(7, true, &table), member(8, true, &table)]), "several clusters");
    }
}
