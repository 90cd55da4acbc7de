//! `Node` hides whether a server is a single node or a Raft member. It has every call that differs between the two.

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
use crate::protocol::PeerQuestion;
use crate::start_error::StartError;
use rpc_auth::{Authenticator, Tokens};
use rpc_state::errors::RequestErrors;
use rpc_state::state::ServerState;

/// An open server; clones share it.
///
/// Frequent calls box the future of their `Member` branch, so that its timers do not enlarge the future that a single
/// node runs.
#[derive(Clone, Debug)]
pub enum Node {
    /// A single node, which commits to its own WAL without Raft.
    Single(Arc<SingleNode>),
    /// A member of a Raft cluster, which may be a cluster of one.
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

    /// Builds the checks that run before every client call: authentication, and on a member also leader and stall
    /// checks.
    pub fn admission(&self, state: &Arc<ServerState>) -> Arc<dyn Admission> {
        let admission = Authenticator { keyspace: self.keyspace().clone(), tokens: Arc::clone(self.tokens()) };
        match self {
            Node::Single(_) => Arc::new(admission),
            Node::Member(member) => Arc::new(MemberAdmission(admission, Arc::clone(member), Arc::clone(state))),
        }
    }

    /// Returns the current term and leader. A stalled leader reports no leader.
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

    /// Returns this server's local copy of the table of members, which may be stale.
    pub fn table(&self) -> MemberTable {
        match self {
            Node::Single(single) => single.table(),
            Node::Member(member) => member.handle.store().table(),
        }
    }

    /// Returns the last committed log position. On a single node that is `applied`, the last applied one.
    pub fn committed(&self, applied: Position) -> Position {
        match self {
            Node::Single(_) => applied,
            Node::Member(member) => member.handle.store().committed(),
        }
    }

    /// Returns the database size for the `Status` RPC. A member's Raft log is left out, as etcd leaves its WAL out: it
    /// is kept for members that lag, so `defrag` cannot free it.
    pub fn db_size(&self, status: &storage::Status) -> u64 {
        match self {
            Node::Single(_) => status.size_bytes,
            // `used_bytes` includes unflushed changes, so it can exceed the file's size, `db_bytes`.
            Node::Member(_) => status.db_bytes.max(status.used_bytes),
        }
    }

    /// Waits for work that may need a quorum. A write that times out may still happen.
    pub async fn in_time<T>(&self, work: Pending<T>) -> Result<T, Error> {
        match self {
            // A single node's keyspace enforces the timeout itself, so no timer is needed per write.
            Node::Single(_) => work.await,
            Node::Member(member) => Box::pin(member.in_time(work)).await?,
        }
    }

    /// Returns an error if this is a stalled member and another voter serves. Call it before work that needs the log.
    pub fn check_not_stalled(&self) -> Result<(), Status> {
        if let Node::Member(member) = self { member.check_not_stalled() } else { Ok(()) }
    }

    /// Waits until this server has applied every acknowledged write, as a linearizable read requires.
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

    /// Returns the seconds that the lease `id` has left; `None` if there is no such lease. A single node returns
    /// `counted_here`, the local count. A member asks the leader, because only the leader's count is right.
    pub async fn time_to_live(&self, id: LeaseId, counted_here: i64) -> Result<Option<i64>, Status> {
        match self {
            Node::Single(_) => Ok(Some(counted_here)),
            Node::Member(member) => member.seconds(PeerQuestion::TimeToLive(id)).await,
        }
    }

    /// Applies the membership `change` to the member `id`, and returns the new table of members.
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

    /// Transfers the leadership to the voter `to`, and waits until `to` leads.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Status> {
        match self {
            Node::Single(single) if to == single.id => Ok(()),
            Node::Single(_) => Err(status::bad_transferee()),
            Node::Member(member) => member.move_leader(to).await,
        }
    }

    /// Erases from every member's files the key versions that `sternpost forget` or a compaction has dropped. Returns
    /// messages naming the files that may still have them: one per file on a single node, one per member in a cluster.
    pub async fn erase(&self, state: &Arc<ServerState>) -> Vec<String> {
        match self {
            Node::Single(single) => {
                let kept = single.dir.as_deref().map(kept_folders).unwrap_or_default();
                [erase_here(&single.keyspace, state).await, kept].concat()
            }
            Node::Member(member) => member.erase_everywhere().await,
        }
    }

    /// Returns a future that resolves with the error that ends a watch stream, so that the client tries another member.
    /// A stall ends the stream, and so does a lasting loss of the leader if `needs_leader`. Returns `None` for a single
    /// node, which ends no stream for these reasons.
    pub fn end_of_stream(
        &self,
        needs_leader: bool,
        has_token: bool,
    ) -> Option<impl Future<Output = Status> + Send + use<>> {
        let Node::Member(member) = self.clone() else { return None };
        Some(async move { member.end_of_watches(needs_leader, has_token).await })
    }

    /// Like `end_of_stream`, for a lease keep-alive stream; also `None` unless `needs_leader`. A stall does not end the
    /// stream, because the client may have no other endpoint. Without a leader, it ends sooner than a watch stream, so
    /// that a client with another endpoint can still renew in time.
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

    /// Returns why this server cannot process writes, such as a stalled disk; `None` if there is no such fault.
    pub fn stall(&self) -> Option<String> {
        match self {
            Node::Single(single) => disk_trouble(&single.keyspace),
            Node::Member(member) => member.stall_reason(),
        }
    }

    /// While this member is not ready because some peers cannot connect to it yet, returns a message that names them.
    pub fn awaited_callers(&self) -> Option<String> {
        if let Node::Member(member) = self { member.awaited_callers() } else { None }
    }

    /// True if this member knows that too many voters are down or leaderless for a quorum. False for a single node.
    pub fn is_quorum_missing(&self) -> bool {
        matches!(self, Node::Member(member) if member.is_quorum_missing())
    }

    /// Returns a warning if this member refuses puts because its own volume is nearly full. No NOSPACE alarm reports
    /// that, and the other members go on. Returns `None` otherwise, and for a single node.
    pub fn volume_shortage(&self) -> Option<&'static str> {
        matches!(self, Node::Member(member) if member.keyspace.maintenance().is_volume_short()).then_some(VOLUME_SHORT)
    }

    /// Sends a new simple token to the other members, and waits until a quorum has it, for an election timeout at most.
    /// Does nothing for a JWT, or on a single node.
    pub async fn share_token(&self, token: &str) {
        if let Node::Member(member) = self
            && Tokens::is_simple(token)
            && let Some(caller) = member.tokens.caller(token)
        {
            member.share_token(token, caller).await;
        }
    }

    /// Exchanges the login `token` for the token of a web UI session. A JWT is replaced by a simple token, because a
    /// revoked JWT would be valid again after a restart. A simple token is returned unchanged.
    pub async fn session_token(&self, token: &str) -> Result<String, Status> {
        let session = self.tokens().revocable(token)?;
        if session != token {
            self.share_token(&session).await;
        }
        Ok(session)
    }

    /// Revokes the auth `token` on this server and on the members that answer. Ignores an invalid token.
    pub async fn revoke_token(&self, token: &str) {
        if self.tokens().caller(token).is_none() {
            return;
        }

        self.tokens().adopt(token, Caller::Nobody);
        if let Node::Member(member) = self {
            member.share_token(token, Caller::Nobody).await;
        }
    }

    /// Renews the lease `id`, and returns its TTL; 0 if there is no such lease. `caller` looks up the client's
    /// identity. If it finds one, a member asks the leader first, and runs `authorized_here` only as a fallback.
    /// Otherwise, and on a single node, only `authorized_here` runs. That future calls `barrier`, which may wait for
    /// the disk, then checks the client's permissions on this server, and calls `renew`.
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

    /// Waits until this server may serve clients. A member first catches up with a quorum, so that no client sees it go
    /// back in time. After a restore, a salvage or `--force-new-cluster`, this also raises the revision.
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

    /// Waits until a single node receives `MemberAdd`, and returns the pending calls. Never resolves on a member.
    pub async fn growth(&self) -> Growth {
        match self {
            Node::Single(single) => single.growth().await,
            Node::Member(_) => pending().await,
        }
    }

    /// Makes a single node refuse linearizable reads and close its peer ports, before it is reopened as a member.
    pub async fn retire(&self) {
        if let Node::Single(single) = self {
            single.retire().await;
        }
    }

    /// Waits until the leader permits this member to stop serving, so that a snapshot can replace its corrupt data. The
    /// leader permits one member at a time, to keep the quorum. Never resolves on a single node.
    pub async fn await_leave(&self) {
        match self {
            Node::Single(_) => pending().await,
            Node::Member(member) => member.await_leave().await,
        }
    }

    /// Transfers the leadership before a shutdown, if this member leads.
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

    /// Waits until this server must stop serving, and returns the reason: a member has left Raft, or a cluster expects
    /// one of its members at a single node's peer URLs.
    pub async fn departed(&self) -> Departure {
        match self {
            Node::Single(single) => Departure::Diverged(single.displaced().await),
            Node::Member(member) => member.departed().await,
        }
    }
}
