//! A member's first start: it bootstraps a cluster, joins one, or turns a single node into a cluster of one.

use std::time::Duration;

use cluster::{Departure, MemberTable};
use storage::dir::{Contents, Entry, remains_of_store};
use storage::fs::RealFs;
use storage::{MemberId, Position};
use tokio::runtime::Handle;
use tracing::{info, warn};

use super::fetch::FETCH_TIMEOUT;
use super::inquiry::{PeerAddress, PeerReply};
use super::{Bootstrap, force_once};
use crate::marker_file::MarkerFile;
use crate::protocol::{ClusterReport, PeerAnswer, PeerQuestion, PeerRefusal};
use crate::settings::{MemberSettings, cluster_id};
use crate::start::listed_etcd::check_joins_no_etcd;
use crate::start::progress::StartStage;
use crate::start_error::StartError;
use crate::transport::dial_error::DialError;
use crate::transport::peer_probe::PeerProbe;
use rpc_net::edge::peer_urls::{self, LOOKUP_TIMEOUT};

/// Refuses to convert a single node if `--initial-cluster` lists several members.
pub(crate) fn check_alone(settings: &MemberSettings) -> Result<(), StartError> {
    if settings.initial_cluster.len() > 1 {
        return Err(StartError::refused(
            "it is the directory of a single node, but --initial-cluster lists several members; to serve this data, list \
             only this server there, and add others with `sternpost member add`; to join a cluster, use an empty --data-dir",
        ));
    }
    Ok(())
}

impl Bootstrap<'_> {
    /// Turns an empty or a single node's directory into a member's. `begin` chooses the cluster id and the member id,
    /// and writes the beginning of the Raft log.
    pub(super) fn become_member(
        &mut self,
        begin: impl FnOnce(&mut Self) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        assert!(!self.records.directory.is_member(), "a member has its ids");
        let found = if self.records.directory.is_new() { Contents::Empty } else { Contents::Single };
        begin(self)?;

        if self.settings.force_new_cluster {
            force_once(self.dir, &found)?;
        }
        self.records.directory.become_member(self.records.own.cluster, self.records.own.from)?;
        self.report_peers();
        Ok(())
    }

    pub(super) fn bootstrap_cluster(&mut self) -> Result<(), StartError> {
        let settings = self.settings;
        self.progress.enter(StartStage::Inquiring);
        let initial_members =
            settings.initial_cluster.values().map(|urls| (settings.initial_member_id(urls), urls.clone()));
        let table = MemberTable::founding(initial_members);
        self.records.own.cluster = cluster_id(table.voters());
        // Use the URLs as `--initial-cluster` spells them, because the others derive this member's id from that flag.
        self.records.own.from = settings.initial_member_id(listed_urls(settings)?);
        let mut is_running = false;
        let mut is_led = false;
        let mut strays = Vec::new();
        for other in self.inquiry().others(&table) {
            // A failed call is no error here, because that member may start later.
            let reply = self.inquiry().ask(&other, &PeerQuestion::Members, settings.election)?;
            if let Ok(PeerReply { first: PeerAnswer::Refused(PeerRefusal::OtherCluster), .. }) = reply {
                // `other` has another cluster id, because its flags differ. Go on with a warning only if `other` has no
                // data, and the remaining initial members still form a quorum.
                strays.push(other.id);
                if !table.majority(|id| !strays.contains(&id)) || !self.inquiry().is_founding_at(&other.url) {
                    return Err(self.other_cluster(&table, &other));
                }
                warn!(
                    member = settings.label(&table, other.id),
                    "a founder has another --initial-cluster or --initial-cluster-token; correct its flags, empty its \
                     data directory, and start it again"
                );
            }
            // The other member says that this one was removed. Stop without further proof, because a directory that has
            // never run has nothing to lose.
            if let Ok(PeerReply { first: PeerAnswer::Refused(PeerRefusal::BothRemoved), .. }) = reply {
                return Err(Departure::Removed.into());
            }
            is_running |= matches!(reply, Ok(PeerReply { first: PeerAnswer::Members(_), .. }));
            is_led |= matches!(
                reply,
                Ok(PeerReply { first: PeerAnswer::Members(ClusterReport { leader: Some(_), .. }), .. })
            );
            // If the call has failed, check whether `other` is an etcd. A timeout rules that out: etcd answers at once.
            let probe = || Handle::current().block_on(PeerProbe::of(&other.url, &settings.trust, settings.election));
            if reply.is_err_and(|why| why != DialError::TimedOut) && probe() == PeerProbe::Etcd {
                return Err(StartError::CannotJoin(format!(
                    "it holds no data, and an etcd runs as member {}; to take that cluster over, give --data-dir the \
                     directory of this member's etcd, and check that its volume is mounted; see \
                     docs/migrate/from-etcd.md",
                    settings.label(&table, other.id)
                )));
            }
        }
        // `bootstrap_refusal` is set if a backup or leftover files show an earlier store. If another initial member
        // runs, this one is merely late, and the backup may be their new cluster's. Leftover files cannot be from that
        // cluster. With them, this member starts only if the others have elected a leader without it.
        let is_late = if remains_of_store(&RealFs, self.dir).is_some() { is_led } else { is_running };
        if let Some(why) = settings.bootstrap_refusal.as_ref().filter(|_| !is_late) {
            return Err(StartError::CannotJoin(why.clone()));
        }
        Ok(self.records.store.found(Position(0), table)?)
    }

    fn other_cluster(&self, initial_members: &MemberTable, other: &PeerAddress) -> StartError {
        let label = self.settings.label(initial_members, other.id);
        let lists_this = self.inquiry().report_at(&other.url).is_ok_and(|report| self.own_id(&report.table).is_some());
        StartError::Refused(if lists_this {
            format!(
                "member {label} belongs to another cluster, which lists this member: to join that cluster, start with \
                 --initial-cluster-state=existing; to found one, give all the same --initial-cluster and its token"
            )
        } else {
            format!(
                "member {label} belongs to another cluster: compare --initial-cluster and --initial-cluster-token; \
                 to join that cluster, run `sternpost member add` and start with --initial-cluster-state=existing"
            )
        })
    }

    /// Adopts the cluster id, member id and table of members that `--rejoin` has found. In a new cluster this begins an
    /// empty Raft log; otherwise it fetches a snapshot.
    pub(super) fn take_member_entry(&mut self) -> Result<(), StartError> {
        let member_entry = self.settings.member_entry.clone().expect("an earlier step has found it");
        self.records.own.cluster = member_entry.cluster;
        self.records.own.from = member_entry.id;
        self.progress.set_has_peers(member_entry.table.members.len() > 1);
        if member_entry.is_in_new_cluster() {
            return Ok(self.records.store.found(Position(0), member_entry.table)?);
        }
        self.fetch(member_entry.table, &[], FETCH_TIMEOUT)
    }

    pub(super) fn convert(&self) -> Result<(), StartError> {
        check_alone(self.settings)?;
        let mut table = MemberTable::founding([(self.records.own.from, self.settings.peer_urls.clone())]);
        table.removed = MarkerFile(Entry::RemovedMembers).read_ids(self.dir)?;
        let flushed = self.records.directory.flushed()?.ok_or_else(|| StartError::refused("base.redb is missing"))?;
        info!("this single node becomes a cluster of one");
        Ok(self.records.store.found(flushed, table)?)
    }

    pub(super) fn join(&mut self) -> Result<(), StartError> {
        let settings = self.settings;
        let mut reasons = Vec::new();
        self.progress.enter(StartStage::Inquiring);
        for (name, url) in settings.listed_others() {
            let report = match self.inquiry().report_at(url) {
                Ok(report) => report,
                Err(why) => {
                    reasons.push(format!("{name} at {url}: {why}"));
                    continue;
                }
            };
            let never_served = report.leader.is_none() && report.table.edition == 0;
            if let Some(why) = remains_of_store(&RealFs, self.dir).filter(|_| never_served) {
                reasons.push(format!("the cluster of {name} has never had a leader, and {why}"));
                continue;
            }

            if let Some(id) = self.own_id(&report.table) {
                self.records.own.cluster = report.id;
                self.records.own.from = id;
                self.progress.set_has_peers(true);
                return self.fetch(report.table, &[], FETCH_TIMEOUT);
            }
            let own = settings.peer_urls.join(",");
            reasons.push(format!("the cluster has no member at {own}; add it with `sternpost member add`"));
        }

        Handle::current().block_on(check_joins_no_etcd(settings))?;
        reasons.dedup();
        if reasons.is_empty() {
            reasons.push("--initial-cluster names no other member; is the volume mounted?".to_owned());
        }
        let why = reasons.join("; ");
        Err(StartError::CannotJoin(format!(
            "it holds no keyspace, and --initial-cluster-state=existing cannot join: {why}"
        )))
    }

    /// Finds the member of `table` that has this server's peer URLs. If none spells them the same way, compares the
    /// resolved addresses.
    fn own_id(&self, table: &MemberTable) -> Option<MemberId> {
        let own = &self.settings.peer_urls;
        let listed = self.settings.initial_cluster.get(&self.settings.name);
        let spelt_alike = table.members.iter().find(|(_, row)| row.peer_urls == *own);
        let resolved = || {
            table.members.iter().find(|(_, row)| {
                // Wait for DNS only for this server's own row, because another member's name may not resolve.
                let time_limit = if Some(&row.peer_urls) == listed { LOOKUP_TIMEOUT } else { Duration::ZERO };
                peer_urls::are_same(&row.peer_urls, own, time_limit) == Ok(true)
            })
        };
        spelt_alike.or_else(resolved).map(|(id, _)| *id)
    }
}

/// This member's peer URLs as `--initial-cluster` spells them.
fn listed_urls(settings: &MemberSettings) -> Result<&[String], StartError> {
    let own = settings.own_entries();
    let rule = format!("--initial-cluster must name this member as --name and --initial-advertise-peer-urls do: {own}");
    let Some(listed) = settings.initial_cluster.get(&settings.name) else { return Err(StartError::Refused(rule)) };
    match peer_urls::are_same(listed, &settings.peer_urls, LOOKUP_TIMEOUT) {
        Ok(true) => Ok(listed),
        Ok(false) => Err(StartError::Refused(rule)),
        Err(why) => Err(StartError::Refused(format!("{rule}; {why}"))),
    }
}
