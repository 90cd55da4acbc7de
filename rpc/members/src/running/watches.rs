//! When a member admits a watch stream, and when it ends one.
//!
//! A stall ends the streams that are open when it begins, so that their clients can resume at another member. A stream
//! that is opened during the stall stays: its client may have no other endpoint, and must be watching again before the
//! member applies a compaction that it has missed.
//!
//! A client with a token logs in before it resumes, which it cannot do here. So its stream outlasts a short stall.

use cluster::guards::health::Stall;
use rpc_wire::status;
use tokio::time::timeout;
use tonic::Status;

use super::membership::Membership;

/// For so many election timeouts, a stall does not end the stream of a client with a token.
const TOKEN_PATIENCE_ELECTIONS: u32 = 30;

impl Membership {
    /// Refuses a new stream if this member will never deliver another event, or lacks the leader that the client needs.
    pub(super) fn admit_watch(&self, needs_leader: bool) -> Result<(), Status> {
        if let Some(loss) = self.keyspace.server().directory_loss() {
            return Err(status::stalled(&loss));
        }
        if needs_leader { self.check_leader_for_watch() } else { Ok(()) }
    }

    /// Resolves with the error that ends a stream.
    pub(super) async fn end_of_watches(&self, needs_leader: bool, has_token: bool) -> Status {
        tokio::select! {
            refusal = self.loss_of_leader(), if needs_leader => refusal,
            stall = self.next_stall(), if !has_token => self.stall_refusal(stall),
            stall = self.next_long_stall(), if has_token => self.stall_refusal(stall),
        }
    }

    /// A member with a hung disk learns of no new leader, so the word of the others counts. It never says `no leader`,
    /// after which etcd's Go client gives its watches up. After the refusal of a stalled member it resumes them.
    fn check_leader_for_watch(&self) -> Result<(), Status> {
        match self.stall() {
            Some(stall) if !self.can_reach_leader() => Err(self.stall_refusal(stall)),
            None if self.standing().leader.is_none() => Err(status::leaderless()),
            _ => Ok(()),
        }
    }

    async fn loss_of_leader(&self) -> Status {
        loop {
            // That is the longest time that etcd waits, and it outlasts one failed election.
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

    /// Resolves when a stall begins. A stall that has begun already counts only once the data directory is lost.
    async fn next_stall(&self) -> Stall {
        let mut stalls = self.stall.subscribe();
        let is_lost = || self.keyspace.server().directory_loss().is_some();
        drop(stalls.wait_for(|stall| stall.is_none() || is_lost()).await);

        let found = stalls.wait_for(Option::is_some).await.ok().and_then(|stall| *stall);
        found.expect("`self` has the sender")
    }
}
