//! `sternpost resize`: changes a cluster's members to match a list, before servers with `--rejoin` start or stop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use rpc_net::edge::member_url::MemberUrl;
use rpc_net::edge::{host_name, is_unknown_host};
use storage::MemberId;
use tokio::time::sleep;

use crate::member_ids::Role;
use crate::protocol::{ClusterReport, EntryChange, Login};
use crate::settings::PeerTrust;
use crate::transport::outsider::{ChangeFailure, Occupant, Outsider};

/// The servers' default election timeout. Here it is only the unit of the requests' time limits.
const ELECTION: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(250);
/// A cluster counts as absent if none of its host names has resolved for this long.
const ABSENT_AFTER: Duration = Duration::from_secs(5);

/// One run of `sternpost resize`.
pub struct Resize {
    /// The sorted peer URLs of each wanted voter, by name.
    pub members: BTreeMap<String, Vec<String>>,
    pub trust: PeerTrust,
    /// The expected `--initial-cluster-token`. If set, a cluster with another token is not changed.
    pub token: Option<String>,
    pub login: Option<Login>,
    pub timeout: Duration,
    /// If true, the run succeeds without a change when none of the host names in `members` exists in DNS.
    pub allows_absence: bool,
}

/// The outcome of one attempt to bring the cluster closer to the list.
enum ResizeOutcome {
    Changed(String),
    Done(String),
    /// The list is wrong, so waiting does not help.
    Refused(String),
    /// These voters, each with its name, would be removed, and the user has not confirmed that yet.
    WouldRemove(BTreeMap<MemberId, String>),
}

impl Resize {
    /// Resizes the cluster, and calls `report` for each change. Before any change, `confirm` gets the names of the
    /// voters to remove, and may fail. Returns a one-line summary, or a one-line error.
    pub async fn run(
        &self,
        report: impl Fn(&str),
        confirm: impl AsyncFn(Vec<String>) -> Result<(), String>,
    ) -> Result<String, String> {
        if self.allows_absence && self.is_absent().await {
            return Ok("no host of the list exists, so there is no cluster to resize".to_owned());
        }
        if self.members.values().flatten().any(|url| MemberUrl::is_https(url)) {
            self.trust.config()?;
        }
        let mut begun = Instant::now();
        let mut confirmed = BTreeSet::new();
        loop {
            match self.step(&confirmed).await {
                Ok(ResizeOutcome::WouldRemove(voters)) => {
                    confirmed.extend(voters.keys());
                    let asked = Instant::now();
                    confirm(voters.into_values().collect()).await?;
                    begun += asked.elapsed();
                }
                Ok(ResizeOutcome::Done(line)) => return Ok(line),
                Ok(ResizeOutcome::Changed(line)) => report(&line),
                Ok(ResizeOutcome::Refused(why)) => return Err(format!("the cluster is not resized: {why}")),
                Err(why) if begun.elapsed() >= self.timeout => {
                    return Err(format!("the cluster is not resized: {why}"));
                }
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn is_absent(&self) -> bool {
        let begun = Instant::now();
        while begun.elapsed() < ABSENT_AFTER {
            for url in self.members.values().flatten().filter_map(|url| MemberUrl::parse(url)) {
                if !is_unknown_host(host_name(url.address)).await {
                    return false;
                }
            }
            sleep(PAUSE).await;
        }
        true
    }

    /// Asks the listed servers for the cluster's members, and makes at most one membership change. Removes a voter only
    /// if it is in `confirmed`. An error means that a retry may help.
    async fn step(&self, confirmed: &BTreeSet<MemberId>) -> Result<ResizeOutcome, String> {
        let outsider = Outsider {
            trust: &self.trust,
            election: ELECTION,
            token: self.token.as_deref(),
            login: self.login.as_ref(),
        };
        let occupants = join_all(self.members.values().map(|urls| outsider.ask_who_is_at(urls))).await;
        let cluster = self.cluster_among(&occupants)?;
        if let Some(why) = self.misspelling(&cluster).or_else(|| self.misnomer(&cluster)) {
            return Ok(ResizeOutcome::Refused(why));
        }
        let changes = self.changes_of(&cluster);
        let unconfirmed = |change: &EntryChange| match *change {
            EntryChange::Remove(id) if is_voter(&cluster, id) && !confirmed.contains(&id) => {
                let published = cluster.table.published(id);
                Some((id, published.map_or_else(|| cluster.urls_of(id).join(","), |own| own.name.clone())))
            }
            _ => None,
        };
        let voters: BTreeMap<_, _> = changes.iter().filter_map(unconfirmed).collect();
        if !voters.is_empty() {
            return Ok(ResizeOutcome::WouldRemove(voters));
        }

        let mut refusals = Vec::new();
        for change in changes {
            let outcome = match change {
                EntryChange::Remove(id) if is_voter(&cluster, id) && !self.can_stand_alone(&cluster, &occupants) => {
                    Err(ChangeFailure::NotNow(
                        "no voter is removed until a quorum of the listed members are voters and answer".to_owned(),
                    ))
                }
                _ => outsider.change(&cluster, change.clone()).await,
            };
            match outcome {
                Ok(_) => return Ok(ResizeOutcome::Changed(describe(&change, &cluster))),
                Err(ChangeFailure::Forbidden(why)) => return Ok(ResizeOutcome::Refused(why)),
                Err(ChangeFailure::NotNow(why)) => refusals.push(why),
            }
        }
        refusals.dedup();
        if !refusals.is_empty() {
            return Err(refusals.join("; "));
        }
        Ok(ResizeOutcome::Done(self.summary(&cluster)))
    }

    /// Returns an error message if a listed name belongs to a member with other peer URLs. Following the list would
    /// remove that member.
    fn misspelling(&self, cluster: &ClusterReport) -> Option<String> {
        cluster.table.members.keys().find_map(|id| {
            let name = &cluster.table.published(*id)?.name;
            let listed = self.members.get(name).filter(|urls| cluster.member_at(urls).is_none())?.join(",");
            let known = cluster.urls_of(*id).join(",");
            Some(format!(
                "{name} is the member at {known}, and the list says {listed}; `sternpost member update` moves it"
            ))
        })
    }

    /// Returns an error message if listed peer URLs belong to a member with another name. The list may be meant for
    /// another cluster.
    fn misnomer(&self, cluster: &ClusterReport) -> Option<String> {
        self.members.iter().find_map(|(listed, urls)| {
            let name = &cluster.table.published(cluster.member_at(urls)?)?.name;
            (name != listed).then(|| format!("the member at {} is {name}, and the list says {listed}", urls.join(",")))
        })
    }

    fn summary(&self, cluster: &ClusterReport) -> String {
        let describe = |(name, urls): (&String, &Vec<String>)| match cluster.member_at(urls) {
            Some(id) if is_voter(cluster, id) => name.clone(),
            _ => format!("{name} (no vote yet)"),
        };
        let names: Vec<_> = self.members.iter().map(describe).collect();
        format!("cluster {:x} has the members {}", cluster.id, names.join(", "))
    }

    /// Finds, among the clusters that `occupants` report, the one that has a member at listed peer URLs. Fails if there
    /// is none, or more than one.
    fn cluster_among(&self, occupants: &[Result<Occupant, String>]) -> Result<ClusterReport, String> {
        let mut clusters = ClusterReport::merge(occupants.iter().flatten());
        clusters.retain(|cluster| self.members.values().any(|urls| cluster.member_at(urls).is_some()));
        if clusters.len() > 1 {
            let describe = |cluster: &ClusterReport| {
                let listed = self.members.iter().zip(occupants).filter(
                    |(_, occupant)| matches!(occupant, Ok(Occupant::Member(report)) if report.id == cluster.id),
                );
                let names: Vec<_> = listed.map(|((name, _), _)| name.as_str()).collect();
                format!("{:x} ({})", cluster.id, names.join(", "))
            };
            let clusters: Vec<_> = clusters.iter().map(describe).collect();
            return Err(format!(
                "the listed members belong to several clusters: {}; empty the directories of all but one",
                clusters.join(", ")
            ));
        }
        clusters.pop().ok_or_else(|| {
            let state = |(name, occupant): (&String, &Result<Occupant, String>)| match occupant {
                Ok(Occupant::Member(_)) => format!("{name}: its cluster has no member with the listed URLs"),
                Ok(Occupant::Vacant(_)) => format!("{name}: it waits to join the cluster"),
                Err(why) => format!("{name}: {why}"),
            };
            let states: Vec<_> = self.members.keys().zip(occupants).map(state).collect();
            format!("no listed member answers: {}", states.join("; "))
        })
    }

    /// Lists the membership changes that make `cluster` match `self.members`, additions first. The leader is removed
    /// last, so that the leadership moves only once.
    fn changes_of(&self, cluster: &ClusterReport) -> Vec<EntryChange> {
        let missing = self.members.values().filter(|urls| cluster.member_at(urls).is_none());
        let is_wanted = |id: &MemberId| self.members.values().any(|urls| urls == cluster.urls_of(*id));
        let of_voters = cluster.table.members.keys().filter(|id| Role::of(**id, &cluster.table) == Role::Voter);
        let mut surplus: Vec<_> = of_voters.copied().filter(|id| !is_wanted(id)).collect();
        surplus.sort_by_key(|id| (is_voter(cluster, *id), cluster.leader == Some(*id)));
        missing.cloned().map(EntryChange::Reserve).chain(surplus.into_iter().map(EntryChange::Remove)).collect()
    }

    /// True if a majority of the listed members are voters of `cluster` and have answered. The cluster then keeps its
    /// quorum without the unlisted voters.
    fn can_stand_alone(&self, cluster: &ClusterReport, occupants: &[Result<Occupant, String>]) -> bool {
        let votes = self.members.values().zip(occupants).filter(|(urls, occupant)| {
            matches!(occupant, Ok(Occupant::Member(report)) if report.id == cluster.id)
                && cluster.member_at(urls).is_some_and(|id| is_voter(cluster, id))
        });
        2 * votes.count() > self.members.len()
    }
}

fn is_voter(cluster: &ClusterReport, id: MemberId) -> bool {
    cluster.table.voters().any(|voter| voter == id)
}

fn describe(change: &EntryChange, before: &ClusterReport) -> String {
    match change {
        EntryChange::Reserve(urls) => format!("added {}", urls.join(",")),
        EntryChange::Remove(id) | EntryChange::Swap { old: id, .. } => {
            format!("removed {}", before.urls_of(*id).join(","))
        }
    }
}
