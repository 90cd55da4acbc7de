//! `--rejoin` for an empty or unusable directory: asks the other servers until this one has a member id in a cluster.

use std::time::{Duration, Instant};

use cluster::guards::defect::Defect;
use futures_util::future::join_all;
use rpc_wire::advice::AFTER_CORRUPTION;
use storage::dir::{Contents, DirState, Entry, StartBan, remains_of_store};
use storage::{Error, MemberDirectory, MemberId};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tracing::{info, warn};

use super::choice::{Applicant, Choice, Neighbour};
use super::vacancy::VacantPort;
use crate::protocol::{ClusterReport, EntryChange, PeerGreeting, Vacancy};
use crate::settings::{MemberEntry, MemberSettings};
use crate::start::listed_etcd::check_joins_no_etcd;
use crate::start::opening::Opening;
use crate::start::progress::{StartProgress, StartStage};
use crate::start::remains;
use crate::start::restart_order::RestartOrder;
use crate::start_error::StartError;
use crate::transport::outsider::{Occupant, Outsider};
use rpc_state::metrics::Role;

/// A server with an unusable directory exits if no other member has reported a leader for this long. The next start
/// tries the directory again, which matters if the fault has passed and the cluster needs this member.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(300);
/// How often the log repeats why the server waits.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// Replaces the member of an unusable directory. Obtains a member entry (cluster id, member id and table of members)
/// for a new member at the same peer URLs, and only then moves the old files aside. Blocks the thread, which must have
/// entered a Tokio runtime.
pub(crate) fn replace(
    opening: &Opening,
    settings: &MemberSettings,
    state: &DirState,
) -> Result<MemberEntry, StartError> {
    let Opening { dir, environment, .. } = opening;
    let order = RestartOrder::of_this_process().filter(|order| order.defect.needs_new_id());
    let order = order.unwrap_or_else(|| RestartOrder::new(Defect::Unusable, corruption_of(state)));
    check_own_entry(settings)?;

    let lock = environment.fs.lock_unsigned(&Entry::Lock.path(dir), "a replacement by process");
    let _lock = lock.map_err(|error| Error::io(format!("lock {}", dir.display()), &error))?;

    // Write the file `never-vote` now, in case a full volume kept the previous process from doing so. It records the
    // divergence, so that `set_aside` moves the old files to `diverged/`, where they never expire.
    if order.has_diverged && !state.has_lost_log {
        StartBan::impose(environment.fs.as_ref(), dir, &order.reason)?;
    }

    let pause = order.pause(settings.election);
    warn!(?pause, "the data directory cannot go on, and the cluster is asked to replace it: {}", order.reason);
    opening.progress.enter(StartStage::Pausing);
    std::thread::sleep(pause);

    let (member_entry, _) = search(opening, settings, environment.entropy.next_u64(), Some(order.reason))?;
    remains::set_aside(environment.fs.as_ref(), dir)?;
    Ok(member_entry)
}

/// Obtains a member entry (cluster id, member id and table of members) for an empty directory, by joining a cluster or
/// bootstrapping one. Blocks the thread, which must have entered a Tokio runtime.
pub(crate) fn find_member_entry(opening: &Opening, settings: &MemberSettings) -> Result<MemberEntry, StartError> {
    let Opening { dir, environment, .. } = opening;
    check_own_entry(settings)?;

    // The member id is derived from the directory's random id. The directory keeps that id until it becomes a member's,
    // so a restart finds the same member entry.
    let directory = MemberDirectory::lock(dir, opening.options.clone(), environment)?;
    let (_, MemberId(seed)) = directory.ids();
    let (member_entry, bootstraps) = search(opening, settings, seed, None)?;
    match settings.bootstrap_refusal.clone().filter(|_| bootstraps) {
        Some(why) => Err(StartError::CannotJoin(why)),
        None => Ok(member_entry),
    }
}

fn corruption_of(state: &DirState) -> String {
    match &state.contents {
        Contents::Corrupt(error) => error.to_string(),
        Contents::Foreign { has_raft_log: true } => "its identity is missing".to_owned(),
        other => unreachable!("{other:?} is no reason for a replacement"),
    }
}

fn check_own_entry(settings: &MemberSettings) -> Result<(), StartError> {
    if settings.initial_cluster.get(&settings.name) == Some(&settings.peer_urls) {
        return Ok(());
    }
    Err(StartError::Refused(format!(
        "with --rejoin, --initial-cluster must spell this member as --name and --initial-advertise-peer-urls do: {}",
        settings.own_entries()
    )))
}

/// The member entry that was found, and a flag: true if this server bootstraps a new cluster, false if it joins one.
type SearchOutcome = (MemberEntry, bool);

/// Asks the other servers until this one has a member entry, and answers at its peer URLs meanwhile. The member id is
/// derived from `seed`. `unfit` is why the directory's data is unusable; `None` for an empty directory.
fn search(
    opening: &Opening,
    settings: &MemberSettings,
    seed: u64,
    unfit: Option<String>,
) -> Result<SearchOutcome, StartError> {
    opening.state.metrics.peers.begin_as_member();
    opening.state.metrics.peers.set_role(Role::Starting);
    opening.progress.enter(StartStage::Inquiring);
    let settings = settings.with_followed_tls(&opening.state.metrics.certificates).map_err(StartError::Refused)?;
    let objection = match &unfit {
        Some(reason) => Some(format!("it has a data directory that cannot go on: {reason}")),
        None if settings.joins => Some("it has --initial-cluster-state=existing".to_owned()),
        None => remains_of_store(opening.environment.fs.as_ref(), &opening.dir),
    };
    let own = Vacancy {
        name: settings.name.clone(),
        token: settings.token.clone(),
        initial_cluster: settings.initial_cluster.clone(),
        seed,
        objection,
    };
    let progress = opening.progress.clone();
    let task = tokio::spawn(async move {
        let port = VacantPort::open(&settings, own.clone()).await.map_err(StartError::Refused)?;
        let found = EntrySearch { settings: &settings, own, unfit, port: &port }.run(&progress).await;
        port.close().await;
        found
    });
    Handle::current().block_on(task).unwrap_or_else(|ended| Err(StartError::refused(ended.to_string())))
}

struct EntrySearch<'a> {
    settings: &'a MemberSettings,
    own: Vacancy,
    unfit: Option<String>,
    port: &'a VacantPort,
}

impl EntrySearch<'_> {
    async fn run(self, progress: &StartProgress) -> Result<SearchOutcome, StartError> {
        let mut leader_seen = Instant::now();
        let mut logged = None::<(String, Instant)>;
        loop {
            let neighbours = self.ask_around().await;
            if neighbours.iter().any(knows_a_leader) {
                leader_seen = Instant::now();
            }
            let why = match self.act_on(&neighbours).await {
                Ok(found) => return Ok(found),
                Err(why) => why,
            };
            if let Some(reason) = self.unfit.as_ref().filter(|_| leader_seen.elapsed() > LEADERLESS_TIMEOUT) {
                return Err(StartError::Refused(format!(
                    "{reason}; no cluster replaces this member: {why}; if no member has sound data, {AFTER_CORRUPTION}"
                )));
            }
            if logged.as_ref().is_none_or(|(last, at)| *last != why || at.elapsed() > REMINDER_INTERVAL) {
                if neighbours.iter().all(|neighbour| neighbour.occupant.is_err()) {
                    check_joins_no_etcd(self.settings).await?;
                }
                info!("waiting to join the cluster: {why}");
                logged = Some((why.clone(), Instant::now()));
            }
            progress.enter(StartStage::AwaitingMemberEntry(why));
            sleep(self.settings.election / 4).await;
        }
    }

    /// Asks each other member in `--initial-cluster` which cluster it belongs to, if any. If that flag lists no other
    /// member, the cluster may have grown since it was set, so this asks the members that have called this server.
    async fn ask_around(&self) -> Vec<Neighbour> {
        let listed = &self.settings.initial_cluster;
        let mut questions = Vec::new();
        for (name, urls) in listed.iter().filter(|(name, _)| **name != self.settings.name) {
            questions.push(self.ask(Some(name.clone()), urls.clone()));
        }
        if questions.is_empty() {
            questions.extend(self.port.callers().into_iter().map(|urls| self.ask(None, urls)));
        }
        join_all(questions).await
    }

    async fn ask(&self, name: Option<String>, urls: Vec<String>) -> Neighbour {
        Neighbour { name, occupant: Outsider::new(self.settings).ask_who_is_at(&urls).await }
    }

    /// Takes or requests a member entry, given the others' answers. The error says why this server has to wait.
    async fn act_on(&self, neighbours: &[Neighbour]) -> Result<SearchOutcome, String> {
        let applicant = Applicant { own: &self.own, peer_urls: &self.settings.peer_urls, joins: self.settings.joins };
        let member_entry = match applicant.choose(neighbours) {
            Choice::Wait(why) => return Err(why),
            Choice::Bootstrap(member_entry) => {
                self.port.expectation().map_or(Ok(()), Err)?;
                info!(
                    members = member_entry.table.members.len(),
                    "all members are empty, and this one bootstraps the cluster"
                );
                return Ok((member_entry, true));
            }
            Choice::Take(member_entry) => member_entry,
            Choice::TakeIfUnheard { cluster, old, .. } if self.is_unheard(&cluster, old).await => {
                MemberEntry { cluster: cluster.id, id: old, table: cluster.table }
            }
            Choice::TakeIfUnheard { cluster, old, new } | Choice::Swap { cluster, old, new } => {
                let changed = Outsider::new(self.settings).change(&cluster, EntryChange::Swap { old, new }).await;
                let changed = changed.map_err(|failure| failure.to_string())?;
                let old = self.settings.label(&cluster.table, old);
                info!(old, new = format_args!("{:x}", new.0), "the leader has replaced a member with this server");
                MemberEntry { cluster: cluster.id, id: new, table: changed.table }
            }
        };
        Ok((member_entry, false))
    }

    /// True if the leader knows of no data directory that has run as the learner `id`. To find out, this calls the
    /// leader in the name of `id`: the leader would refuse that call if it knew such a directory.
    async fn is_unheard(&self, cluster: &ClusterReport, id: MemberId) -> bool {
        let Some(leader) = cluster.leader else { return false };
        let greeting = PeerGreeting { cluster: cluster.id, from: id, to: leader, ..PeerGreeting::default() };
        let answer = Outsider::new(self.settings).ask_who_is_at_as(greeting, cluster.urls_of(leader)).await;
        let Ok(Occupant::Member(report)) = answer else { return false };
        report.leader == Some(leader) && report.table.members.get(&id).is_some_and(|row| row.is_learner)
    }
}

fn knows_a_leader(neighbour: &Neighbour) -> bool {
    matches!(&neighbour.occupant, Ok(Occupant::Member(report)) if report.leader.is_some())
}
