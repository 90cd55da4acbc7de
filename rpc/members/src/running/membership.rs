//! A running Raft member, as the gRPC services use it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use cluster::guards::defect::store_departure;
use cluster::guards::health::Stall;
use cluster::guards::quorum::LeavePermits;
use cluster::guards::verdict::Verdict;
use cluster::{
    ChangeRefusal, ClusterHandle, ClusterView, Departure, LOG_VERSION, MemberChange, MemberTable, Publication,
};
use parking_lot::Mutex;
use rpc_wire::status;
use storage::fs::RealFs;
use storage::wal::Standing;
use storage::{Keyspace, MemberId};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::{error, info, warn};

use super::displacement::ServedKeyspace;
use super::lease_grace::GracePeriod;
use super::readiness::Readiness;
use crate::protocol::{KeysHash, PeerAnswer, PeerQuestion};
use crate::transport::peers::Peers;
use rpc_auth::Tokens;
use rpc_state::metrics::Role;
use rpc_state::state::ServerState;

/// A call waits for a quorum for this long plus two election timeouts, as in etcd.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest time that a stopping leader waits for a new leader. The rest of the shutdown time is needed for open
/// requests and the flush.
const STEP_DOWN_MAX: Duration = Duration::from_secs(1);

/// This server as a running Raft member: its keyspace, its Raft handle, its connections to the peers, and its health.
#[derive(Debug)]
pub struct Membership {
    pub keyspace: Keyspace,
    pub handle: ClusterHandle,
    pub tokens: Arc<Tokens>,
    pub(crate) view: watch::Receiver<ClusterView>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) server: Arc<ServerState>,
    pub(crate) dir: PathBuf,
    pub(crate) served: Arc<ServedKeyspace>,
    /// True if this member has fetched a snapshot because its state differed from a quorum's, and no quorum has
    /// confirmed the new state yet. If it differs again meanwhile, it leaves Raft.
    pub(crate) is_on_probation: AtomicBool,
    pub(crate) leave_permits: Mutex<LeavePermits>,
    /// The member that, as leader, answered the last lease renewal. The next renewal asks it first.
    pub(crate) last_renewer: Mutex<Option<MemberId>>,
    /// The time span in which this leader may renew leases without its quorum. `None` unless a ReadIndex request, with
    /// which it confirms its leadership, has been unanswered for a heartbeat interval.
    pub(crate) grace_period: watch::Sender<Option<GracePeriod>>,
    pub(crate) started: Instant,
    /// True if a NOSPACE alarm stays until an operator clears it.
    pub(crate) has_sticky_alarms: bool,
    pub(crate) stall: watch::Sender<Option<Stall>>,
    pub(crate) readiness: watch::Sender<Readiness>,
    /// Hashes all keys at the given revision, for a comparison between members; `None` if that fails. It blocks its
    /// thread while it reads all data, so do not call it from an async task.
    pub(crate) hash: fn(&Keyspace, i64) -> Option<KeysHash>,
}

impl Membership {
    pub(crate) fn id(&self) -> MemberId {
        self.peers.own.from
    }

    pub(crate) fn others(&self) -> Vec<MemberId> {
        self.view().table.members.keys().copied().filter(|id| *id != self.id()).collect()
    }

    /// Returns the current term, leader and table of members.
    pub fn view(&self) -> ClusterView {
        self.view.borrow().clone()
    }

    /// Returns the current term and leader.
    pub fn standing(&self) -> Standing {
        self.view.borrow().standing
    }

    pub fn leads(&self) -> bool {
        self.view.borrow().standing.leader == Some(self.id())
    }

    pub fn is_learner(&self) -> bool {
        self.view.borrow().table.members.get(&self.id()).is_some_and(|own| own.is_learner)
    }

    /// Waits until this member has left Raft, and returns the reason. If the reason must restrict later starts, it is
    /// first recorded in the data directory, which may fsync a file.
    pub(super) async fn departed(&self) -> Departure {
        let departure = self.handle.departed().await;
        if let Err(error) = store_departure(&departure, &self.peers.own, self.handle.store(), &RealFs, &self.dir) {
            error!(%error, "do not start this member again: it would vote without the entries that it has lost");
        }
        departure
    }

    /// Runs `work`, which may wait for a quorum, under the request timeout. A timeout gives `OutcomeUnknown`, because a
    /// write may still commit.
    pub async fn in_time<T>(&self, work: impl Future<Output = T>) -> Result<T, storage::Error> {
        timeout(REQUEST_TIMEOUT + 2 * self.peers.settings.election, work)
            .await
            .map_err(|_| storage::Error::OutcomeUnknown)
    }

    /// Sends the leader `question`, which is `Renew` or `TimeToLive`, and returns the lease's TTL in seconds; `None` if
    /// there is no such lease.
    pub(super) async fn seconds(&self, question: PeerQuestion) -> Result<Option<i64>, Status> {
        let asked =
            self.ask_leader(question, |answer| if let PeerAnswer::Seconds(left) = answer { Some(left) } else { None });
        self.in_time(asked).await.map_err(|error| status::of(&error))
    }

    /// Asks the leader to apply the membership `change` to the member `id`, and returns the new table of members.
    pub async fn change(&self, id: MemberId, change: MemberChange) -> Result<MemberTable, Status> {
        self.in_time(self.change_whenever(id, change)).await.map_err(|error| status::of(&error))?
    }

    async fn change_whenever(&self, id: MemberId, change: MemberChange) -> Result<MemberTable, Status> {
        let pick = |answer| if let PeerAnswer::Changed(outcome) = answer { Some(outcome) } else { None };
        self.ask_leader(PeerQuestion::Change(id, change), pick).await.map_err(|refusal| self.explain(refusal))
    }

    /// Builds the gRPC error for a refused membership change. For `Unhealthy`, it names the unhealthy voters.
    fn explain(&self, refusal: ChangeRefusal) -> Status {
        let unwell: Vec<_> = self.with_health_table(|table| {
            table.members.voters().filter(|id| !table.is_healthy(*id)).map(|id| self.peers.label(id)).collect()
        });
        if refusal != ChangeRefusal::Unhealthy || unwell.is_empty() {
            return status_of(refusal);
        }

        let cause = format!("nothing was changed; first repair or remove the member {}", unwell.join(" and "));
        status::with_cause(status_of(refusal), &cause)
    }

    /// Like `Peers::ask`, but `to` may also be this member.
    pub(super) async fn ask(&self, to: MemberId, question: PeerQuestion) -> PeerAnswer {
        if to == self.id() { self.answer(question).await } else { self.peers.ask(to, &question).await }
    }

    /// Sends `question` to the current leader, and repeats it until `pick` accepts an answer. A request to a hanging
    /// leader is abandoned one heartbeat after the term or the leader changes.
    async fn ask_leader<T>(&self, question: PeerQuestion, pick: impl Fn(PeerAnswer) -> Option<T>) -> T {
        let mut view = self.view.clone();
        let heartbeat = self.peers.settings.heartbeat;
        loop {
            let standing = view.borrow().standing;
            let asked = async {
                match standing.leader {
                    Some(leader) => self.ask(leader, question.clone()).await,
                    None => PeerAnswer::NotNow,
                }
            };
            let answer = tokio::select! {
                answer = asked => pick(answer),
                () = async { drop(view.wait_for(|now| now.standing != standing).await); sleep(heartbeat).await } => None,
            };
            match answer {
                Some(answer) => return answer,
                None => sleep(heartbeat / 5).await,
            }
        }
    }

    /// Prepares this member to serve: catches up with the quorum, compares its state with the other members', and
    /// publishes its name and `client_urls` in the table of members. The error is a one-line message.
    pub async fn arrive(&self, client_urls: Vec<String>) -> Result<(), String> {
        let name = self.peers.settings.name.clone();
        let directory = self.peers.own.directory;
        let own = Publication { name, client_urls, directory, log_version: LOG_VERSION };
        // `arrival` gives `None` if the member leaves Raft. The keyspace then stops, and this function returns the
        // keyspace's error, which explains the cause better than the error of the failed catch-up.
        let arrival = async {
            self.keyspace.replica().caught_up().await.ok()?;
            if self.compare_state_at_start().await == Verdict::Outvoted {
                // A quorum has a different state, so this member is leaving Raft and must not serve.
                return None;
            }
            if self.handle.store().table().published(self.id()) == Some(&own) {
                return Some(Ok(()));
            }
            let published = self.change_whenever(self.id(), MemberChange::Publish(own)).await;
            self.keyspace.replica().caught_up().await.ok()?;
            Some(published.map(drop).map_err(|refusal| refusal.message().to_owned()))
        };
        match arrival.await {
            Some(outcome) => outcome,
            None => Err(self.keyspace.failed().await.to_string()),
        }
    }

    /// Transfers the leadership to the voter `to`, and waits until `to` leads.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Status> {
        if !self.leads() {
            return Err(status::change_needs_leader());
        }
        self.view().table.voters().find(|id| *id == to).ok_or_else(status::bad_transferee)?;
        self.handle.hand_over(Some(to)).await;
        self.in_time(self.until(|view| view.standing.leader == Some(to))).await.map_err(|error| status::of(&error))
    }

    /// Transfers the leadership before a shutdown, so that the others need not wait for an election timeout.
    pub async fn step_down(&self) {
        if self.leads() && self.view().table.voters().count() > 1 {
            self.handle.hand_over(None).await;
            let succeeded = self.until(|view| view.standing.leader.is_some_and(|leader| leader != self.id()));
            drop(timeout(self.peers.settings.election.min(STEP_DOWN_MAX), succeeded).await);
        }

        // A stopping member still runs until its open client requests end, and must not become leader meanwhile.
        if !self.leads() {
            self.handle.reluctant().set(self.id(), true);
        }
    }

    /// Resolves when this member has known no leader for two election timeouts. That is about three timeouts after the
    /// leader has failed, because a follower takes about one to notice the failure.
    pub async fn leaderless(&self) {
        self.leaderless_for(2 * self.peers.settings.election).await;
    }

    /// Resolves when this member has known no leader for `length` without interruption.
    pub(super) async fn leaderless_for(&self, length: Duration) {
        loop {
            self.until(|view| view.standing.leader.is_none()).await;
            if timeout(length, self.until(|view| view.standing.leader.is_some())).await.is_err() {
                return;
            }
        }
    }

    pub(super) async fn until(&self, condition: impl FnMut(&ClusterView) -> bool) {
        // The wait cannot fail, because `self.handle` has the sender.
        drop(self.view.clone().wait_for(condition).await);
    }

    /// Returns this member's role for the metrics, given the current `leader`.
    pub(crate) fn role(&self, leader: Option<MemberId>) -> Role {
        match leader {
            Some(leader) if leader == self.id() => Role::Leader,
            _ if self.is_learner() => Role::Learner { has_leader: leader.is_some() },
            _ => Role::Follower { has_leader: leader.is_some() },
        }
    }

    /// Logs the cause if the cluster has no quorum because its second voter was added and has never started.
    pub(super) fn explain_missing_voter(&self) {
        let table = self.view().table;
        let others: Vec<_> = table.voters().filter(|id| *id != self.id()).collect();
        if let [added] = others[..]
            && table.edition > 0
            && table.published(added).is_none()
        {
            error!(
                member = self.peers.label(added),
                "a second voter was added and has not joined yet, so there is no quorum; start it, or restart this \
                 member once with --force-new-cluster, which removes it; next time, add it with --learner"
            );
        }
    }

    /// Logs and counts leader changes, and warns when the number of voters becomes even. Never returns.
    pub(crate) async fn report(self: Arc<Self>) {
        let mut before = ClusterView::default();
        loop {
            let now = self.view();
            let elected = now.standing.leader.filter(|_| now.standing != before.standing);
            self.peers.metrics.peers.set_role(self.role(self.shown_standing().leader));
            if elected.is_some() {
                self.peers.metrics.peers.count_leader_change();
            }
            match elected {
                Some(leader) => info!(
                    leader = self.peers.label(leader),
                    term = now.standing.term,
                    here = self.leads(),
                    "a leader is elected"
                ),
                None if now.standing.leader.is_none() && before.standing.leader.is_some() => info!("no leader"),
                None => {}
            }
            let voters = now.table.voters().count();
            if voters.is_multiple_of(2) && voters != before.table.voters().count() {
                warn!(voters, "an even number of voters survives no more losses than one voter less");
            }
            before = now;
            self.until(|view| *view != before).await;
        }
    }
}

fn status_of(refusal: ChangeRefusal) -> Status {
    match refusal {
        ChangeRefusal::NotNow => status::change_needs_leader(),
        ChangeRefusal::NotFound => status::member_not_found(),
        ChangeRefusal::UrlsTaken => status::peer_urls_taken(),
        ChangeRefusal::NameTaken => status::member_name_taken(),
        ChangeRefusal::NoLearner => status::not_a_learner(),
        ChangeRefusal::LearnerBehind => status::learner_behind(),
        ChangeRefusal::TooFewStarted => status::too_few_started(),
        ChangeRefusal::Unhealthy => status::unhealthy_cluster(),
    }
}
