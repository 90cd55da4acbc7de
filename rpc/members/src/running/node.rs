//! The one seam between a single node and a member: every call that differs between the two.

use std::future::pending;
use std::sync::Arc;

use cluster::{Departure, MemberChange, MemberTable};
use rpc_net::edge::Admission;
use rpc_wire::status;
use storage::access::Caller;
use storage::wal::Standing;
use storage::{Error, Keyspace, LeaseId, MemberId, Pending, Position};
use tonic::Status;

use super::admission::MemberAdmission;
use super::erasure::{erase_here, kept_folders};
use super::growth::Growth;
use super::health::{VOLUME_SHORT, disk_trouble};
use super::membership::Membership;
use super::recovery::{finish_recovery, finish_single_recovery};
use super::single::SingleNode;
use crate::protocol::{PeerAnswer, PeerQuestion};
use crate::start_error::StartError;
use rpc_auth::{Authenticator, Tokens};
use rpc_state::errors::RequestErrors;
use rpc_state::state::ServerState;

/// An open server; clones share it.
///
/// On the paths of common calls a member's futures are boxed, so that their timers do not enlarge those of a single
/// node.
#[derive(Clone, Debug)]
pub enum Node {
    /// It decides alone, on its own log.
    Single(Arc<SingleNode>),
    /// It shares a log with others, or is ready to.
    Member(Arc<Membership>),
}

impl Node {
    pub fn keyspace(&self) -> &Keyspace {
        match self {
            Node::Single(single) => &single.keyspace,
            Node::Member(member) => &member.keyspace,
        }
    }

    pub fn tokens(&self) -> &Arc<Tokens> {
        match self {
            Node::Single(single) => &single.tokens,
            Node::Member(member) => &member.tokens,
        }
    }

    /// The admission that every call passes.
    pub fn admission(&self, state: &Arc<ServerState>) -> Arc<dyn Admission> {
        let admission = Authenticator { keyspace: self.keyspace().clone(), tokens: Arc::clone(self.tokens()) };
        match self {
            Node::Single(_) => Arc::new(admission),
            Node::Member(member) => Arc::new(MemberAdmission(admission, Arc::clone(member), Arc::clone(state))),
        }
    }

    /// Term and leader now.
    pub fn standing(&self) -> Standing {
        match self {
            Node::Single(single) => single.standing(),
            Node::Member(member) => member.shown_standing(),
        }
    }

    /// True for a member without a vote.
    pub fn is_learner(&self) -> bool {
        matches!(self, Node::Member(member) if member.is_learner())
    }

    /// The members, as far as this server knows.
    pub fn table(&self) -> MemberTable {
        match self {
            Node::Single(single) => single.table(),
            Node::Member(member) => member.handle.store().table(),
        }
    }

    /// The last committed position, given the last applied one.
    pub fn committed(&self, applied: Position) -> Position {
        match self {
            Node::Single(_) => applied,
            Node::Member(member) => member.handle.store().committed(),
        }
    }

    /// The size that `Status` reports. A member's log is left out, as etcd leaves its WAL out: it is kept for members
    /// that lag, so `defrag` cannot free it.
    pub fn db_size(&self, status: &storage::Status) -> u64 {
        match self {
            Node::Single(_) => status.size_bytes,
            // The bytes in use include changes that the file does not have yet.
            Node::Member(_) => status.db_bytes.max(status.used_bytes),
        }
    }

    /// Waits for work that may need a quorum. A write that times out may still happen.
    pub async fn in_time<T>(&self, work: Pending<T>) -> Result<T, Error> {
        match self {
            // Its keyspace times the write out, without a timer for each.
            Node::Single(_) => work.await,
            Node::Member(member) => Box::pin(member.in_time(work)).await?,
        }
    }

    /// Refuses a call that needs the log, if this is a stalled member and another one serves.
    pub fn check_not_stalled(&self) -> Result<(), Status> {
        if let Node::Member(member) = self { member.check_not_stalled() } else { Ok(()) }
    }

    /// Makes every acknowledged write visible here.
    pub async fn barrier(&self) -> Result<(), Error> {
        match self {
            Node::Single(single) => single.barrier(),
            Node::Member(member) => {
                member.peers.metrics.peers.catch_up(self.in_time(member.keyspace.replica().caught_up())).await
            }
        }
    }

    /// Renews a lease. Returns its TTL; `None` if there is no such lease.
    pub async fn renew(&self, id: LeaseId, errors: &RequestErrors) -> Result<Option<i64>, Status> {
        match self {
            Node::Single(single) => single.keyspace.lease_keep_alive(id).await.map_err(|error| errors.report(&error)),
            Node::Member(member) => Box::pin(member.seconds(PeerQuestion::Renew(id))).await,
        }
    }

    /// The seconds that a lease has left, given those that this server counts. Only a leader's count is right.
    pub async fn time_to_live(&self, id: LeaseId, counted_here: i64) -> Result<Option<i64>, Status> {
        match self {
            Node::Single(_) => Ok(Some(counted_here)),
            Node::Member(member) => member.seconds(PeerQuestion::TimeToLive(id)).await,
        }
    }

    /// Changes a member, and returns the new table.
    pub async fn change(
        &self,
        id: MemberId,
        change: MemberChange,
        errors: &RequestErrors,
    ) -> Result<MemberTable, Status> {
        match self {
            Node::Single(single) => single.change(id, change, errors).await,
            Node::Member(member) => member.change(id, change).await,
        }
    }

    /// Hands the leadership to a member, and waits until it leads.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Status> {
        match self {
            Node::Single(single) if to == single.id => Ok(()),
            Node::Single(_) => Err(status::bad_transferee()),
            Node::Member(member) => member.move_leader(to).await,
        }
    }

    /// Erases forgotten versions from the files of every member. Returns a text for each file that may still have them.
    pub async fn erase(&self, state: &Arc<ServerState>) -> Vec<String> {
        match self {
            Node::Single(single) => {
                let kept = single.dir.as_deref().map(kept_folders).unwrap_or_default();
                [erase_here(&single.keyspace, state).await, kept].concat()
            }
            Node::Member(member) => member.erase_everywhere().await,
        }
    }

    /// The ids of the members that do not confirm that they can apply a bump of the revision. It would stop them.
    pub async fn members_without_bump(&self) -> Vec<u64> {
        let Node::Member(member) = self else { return Vec::new() };
        let mut unready = Vec::new();
        for id in member.handle.store().table().members.keys() {
            if !matches!(member.in_time(member.ask(*id, PeerQuestion::MayBump)).await, Ok(PeerAnswer::Applied(_))) {
                unready.push(id.0);
            }
        }
        unready
    }

    /// Resolves with the error that ends a stream, so that its client tries another member; `None` if that cannot
    /// happen.
    pub fn end_of_stream(
        &self,
        needs_leader: bool,
        has_token: bool,
    ) -> Option<impl Future<Output = Status> + Send + use<>> {
        let Node::Member(member) = self.clone() else { return None };
        Some(async move { member.end_of_watches(needs_leader, has_token).await })
    }

    /// The same for a keep-alive stream. A stall does not end it: its client may have no other endpoint. Without a
    /// leader it ends sooner, so that a client with another endpoint can still renew in time.
    pub fn end_of_renewals(&self, needs_leader: bool) -> Option<impl Future<Output = Status> + Send + use<>> {
        let Node::Member(member) = self.clone() else { return None };
        needs_leader.then_some(async move {
            loop {
                member.leaderless().await;
                while member.standing().leader.is_none() {
                    if !member.can_reach_leader() {
                        return status::leaderless();
                    }
                    tokio::time::sleep(member.peers.settings.heartbeat).await;
                }
            }
        })
    }

    /// The reason why this server is out of service, if it is.
    pub fn stall(&self) -> Option<String> {
        match self {
            Node::Single(single) => disk_trouble(&single.keyspace),
            Node::Member(member) => member.stall_reason(),
        }
    }

    /// The reason why a member that serves is not ready yet, if it is not.
    pub fn awaited_callers(&self) -> Option<String> {
        if let Node::Member(member) = self { member.awaited_callers() } else { None }
    }

    /// True if this member knows that no other member serves.
    pub fn is_quorum_missing(&self) -> bool {
        matches!(self, Node::Member(member) if member.is_quorum_missing())
    }

    /// The reason why a member refuses puts although no alarm is raised, if it does.
    pub fn volume_shortage(&self) -> Option<&'static str> {
        matches!(self, Node::Member(member) if member.keyspace.maintenance().is_volume_short()).then_some(VOLUME_SHORT)
    }

    /// Makes a new token valid at every member.
    pub async fn share_token(&self, token: &str) {
        if let Node::Member(member) = self
            && Tokens::is_simple(token)
            && let Some(caller) = member.tokens.caller(token)
        {
            member.share_token(token, caller).await;
        }
    }

    /// A token for a session of the web UI, in place of that of its login. No restart makes it valid after a logout.
    pub async fn session_token(&self, token: &str) -> Result<String, Status> {
        let session = self.tokens().revocable(token)?;
        if session != token {
            self.share_token(&session).await;
        }
        Ok(session)
    }

    /// Makes a valid token void, here and at the members that answer.
    pub async fn revoke_token(&self, token: &str) {
        if self.tokens().caller(token).is_none() {
            return;
        }

        self.tokens().adopt(token, Caller::Nobody);
        if let Node::Member(member) = self {
            member.share_token(token, Caller::Nobody).await;
        }
    }

    /// Renews a lease, and returns its TTL or 0. `authorized_here` does that on this server, with `barrier` and
    /// `renew`. A member avoids it, because a barrier may wait for the disk.
    pub async fn renew_as(
        &self,
        caller: impl FnOnce() -> Option<Caller>,
        id: LeaseId,
        authorized_here: impl Future<Output = Result<i64, Status>>,
    ) -> Result<i64, Status> {
        if let Node::Member(member) = self
            && let Some(caller) = caller()
        {
            let renewal = Box::pin(member.in_time(member.renew_anywhere(caller, id, authorized_here)));
            return renewal.await.map_err(|error| status::of(&error))?;
        }
        authorized_here.await
    }

    /// Resolves when a member has caught up with a quorum, so that no client sees it go back in time.
    /// After a recovery, any node has raised its revision by then.
    pub async fn arrive(&self, client_urls: Vec<String>) -> Result<(), StartError> {
        let member = match self {
            Node::Single(single) => return finish_single_recovery(single).await,
            Node::Member(member) => member,
        };
        tokio::select! {
            biased;
            departure = member.departed() => Err(departure.into()),
            arrived = async {
                member.arrive(client_urls).await.map_err(StartError::Refused)?;
                finish_recovery(&member.keyspace).await
            } => arrived,
        }?;
        member.become_ready().await;
        Ok(())
    }

    /// Resolves when a single node is asked to add a member.
    pub async fn growth(&self) -> Growth {
        match self {
            Node::Single(single) => single.growth().await,
            Node::Member(_) => pending().await,
        }
    }

    /// Prepares a single node for being opened again as a member.
    pub async fn retire(&self) {
        if let Node::Single(single) = self {
            single.retire().await;
        }
    }

    /// Resolves when the others can do without this server for a snapshot transfer. A single node waits for ever.
    pub async fn await_leave(&self) {
        match self {
            Node::Single(_) => pending().await,
            Node::Member(member) => member.await_leave().await,
        }
    }

    /// Hands the leadership on before a stop.
    pub async fn step_down(&self) {
        if let Node::Member(member) = self {
            member.step_down().await;
        }
    }

    /// Takes a member out of Raft, for good. It goes on answering from its own data.
    pub fn withdraw(&self, reason: &Error) {
        if let Node::Member(member) = self {
            member.handle.depart(reason.clone().into());
        }
    }

    /// Resolves when the server cannot go on as what it is.
    pub async fn departed(&self) -> Departure {
        match self {
            Node::Single(single) => Departure::Diverged(single.displaced().await),
            Node::Member(member) => member.departed().await,
        }
    }
}
