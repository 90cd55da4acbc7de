//! When a member admits a watch stream, and when it ends one.
//!
//! A member *stalls* when it cannot log or apply writes. That ends its open streams, so that their clients can resume
//! at another member. A stream that is opened during the stall stays open, because its client may have no other
//! endpoint. If that client resumed only after the member had caught up, its revision might already be compacted.
//!
//! Only a long stall ends a stream with an auth token: resuming it needs a login, which a stalled member refuses.

use cluster::guards::health::Stall;
use rpc_wire::status;
use tokio::time::timeout;
use tonic::Status;

use super::membership::Membership;

/// How many election timeouts a stall must last before it ends the watch stream of a client with an auth token.
const TOKEN_PATIENCE_ELECTIONS: u32 = 30;

impl Membership {
    /// Refuses a new stream if this member will never deliver another event, or lacks the leader that the client needs.
    pub(super) fn admit_watch(&self, needs_leader: bool) -> Result<(), Status> {
        if let Some(loss) = self.keyspace.server().directory_loss() {
            return Err(status::stalled(&loss));
        }
        if needs_leader { self.check_leader_for_watch() } else { Ok(()) }
    }

    /// Waits until this member must end a watch stream, and returns the error for the client. A stall ends the stream,
    /// but only a long one if `has_token`. If `needs_leader`, so does a lasting loss of the leader.
    pub(super) async fn end_of_watches(&self, needs_leader: bool, has_token: bool) -> Status {
        tokio::select! {
            refusal = self.loss_of_leader(), if needs_leader => refusal,
            stall = self.next_stall(), if !has_token => self.stall_refusal(stall),
            stall = self.next_long_stall(), if has_token => self.stall_refusal(stall),
        }
    }

    /// Refuses a watch that requires a leader if there is none. A stalled member may not learn of a new leader, so it
    /// relies on its peers' health reports. A stalled member also never answers `no leader`: etcd's Go client cancels
    /// its watches after that error, but resumes them after a stall error.
    fn check_leader_for_watch(&self) -> Result<(), Status> {
        match self.stall() {
            Some(stall) if !self.can_reach_leader() => Err(self.stall_refusal(stall)),
            None if self.standing().leader.is_none() => Err(status::leaderless()),
            _ => Ok(()),
        }
    }

    async fn loss_of_leader(&self) -> Status {
        loop {
            // Three election timeouts are the longest time that etcd waits, and outlast one failed election.
            self.leaderless_for(3 * self.peers.settings.election).await;
            if let Err(refusal) = self.check_leader_for_watch() {
                return refusal;
            }
        }
    }

    async fn next_long_stall(&self) -> Stall {
        let patience = TOKEN_PATIENCE_ELECTIONS * self.peers.settings.election;
        loop {
            let stall = self.next_stall().await;
            let mut stalls = self.stall.subscribe();
            let is_lost = self.keyspace.server().directory_loss().is_some();
            if is_lost || timeout(patience, stalls.wait_for(Option::is_none)).await.is_err() {
                return stall;
            }
        }
    }

    /// Resolves when the next stall begins. Ignores a stall that has already begun, unless the data directory is lost.
    async fn next_stall(&self) -> Stall {
        let mut stalls = self.stall.subscribe();
        let is_lost = || self.keyspace.server().directory_loss().is_some();
        drop(stalls.wait_for(|stall| stall.is_none() || is_lost()).await);

        let found = stalls.wait_for(Option::is_some).await.ok().and_then(|stall| *stall);
        found.expect("`self` has the sender")
    }
}
