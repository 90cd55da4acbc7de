//! Shares simple tokens between members, so that a login is valid at all of them, even if its member stops.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use rpc_net::threads::until_aligned_tick;
use storage::MemberId;
use storage::access::Caller;
use tokio::time::{sleep, timeout};

use super::membership::Membership;
use crate::protocol::{PeerAnswer, PeerQuestion};
use rpc_auth::Tokens;

const SHARE_INTERVAL: Duration = Duration::from_secs(2);
/// The most tokens in one request to a peer. The request must fit into `SMALL_BYTES`.
const TOKENS_PER_QUESTION: usize = 100;

impl Membership {
    /// Sends a token and its user to the others. Waits until a quorum has it, for an election timeout at most.
    pub(super) async fn share_token(self: &Arc<Self>, token: &str, caller: Caller) {
        let question = PeerQuestion::Tokens(vec![(token.to_owned(), caller)]);
        // Spawn tasks, so that the slower members still get the token after this function has returned.
        let tell = |id| {
            let member = Arc::clone(self);
            let question = question.clone();
            tokio::spawn(async move {
                let answer = timeout(member.peers.settings.election, member.peers.ask(id, &question)).await;
                matches!(answer, Ok(PeerAnswer::TokensKept)).then_some(id)
            })
        };
        let mut told: FuturesUnordered<_> = self.others().into_iter().map(tell).collect();
        let table = self.view().table;
        let mut holders = vec![self.id()];
        while !table.majority(|id| holders.contains(&id))
            && let Some(holder) = told.next().await
        {
            holders.extend(holder.ok().flatten());
        }
    }

    /// Periodically sends the tokens in use to the others, where they would otherwise expire or be lost in a restart.
    pub(crate) async fn share_used_tokens(self: Arc<Self>) {
        loop {
            sleep(until_aligned_tick((self.tokens.ttl() / 3).max(self.peers.settings.heartbeat).min(SHARE_INTERVAL)))
                .await;
            let used = self.tokens.take_used();
            join_all(self.others().into_iter().map(|id| self.tell_of_tokens(id, &used))).await;
        }
    }

    async fn tell_of_tokens(&self, id: MemberId, tokens: &[(String, Caller)]) {
        for some in tokens.chunks(TOKENS_PER_QUESTION) {
            let question = PeerQuestion::Tokens(some.to_vec());
            if timeout(self.peers.settings.election, self.peers.ask(id, &question)).await.is_err() {
                return;
            }
        }
    }

    /// Stores the auth tokens that another member has sent. Returns `None`, and stores none, if catching up fails.
    pub(super) async fn keep_tokens(&self, tokens: Vec<(String, Caller)>) -> Option<()> {
        // Catch up first, so that no call finds a token whose user this member does not know yet.
        self.keyspace.replica().caught_up().await.ok()?;
        tokens.into_iter().for_each(|(token, caller)| self.tokens.adopt(&token, caller));
        Some(())
    }

    /// Asks the others for a simple token that this member has missed or forgotten.
    pub(super) async fn learn_token(&self, token: &str) {
        if !Tokens::is_simple(token) {
            return;
        }
        let question = PeerQuestion::Token(token.to_owned());
        let mut answers: FuturesUnordered<_> =
            self.others().into_iter().map(|id| self.peers.ask(id, &question)).collect();
        while let Some(answer) = answers.next().await {
            if let PeerAnswer::Caller(Some(caller)) = answer {
                return self.tokens.adopt(token, caller);
            }
        }
    }
}
