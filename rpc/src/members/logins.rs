//! Simple tokens among members: a login at one member holds at all, also after that member has ended.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use storage::MemberId;
use storage::access::Caller;
use tokio::time::timeout;

use super::membership::Membership;
use super::protocol::{PeerAnswer, PeerQuestion};
use crate::auth::Tokens;

impl Membership {
    /// Tells the others of a new simple token. Waits until a majority has it, for an election timeout at most.
    pub(super) async fn share_token(self: &Arc<Self>, token: &str) {
        let Some(caller) = self.tokens.caller(token).filter(|_| Tokens::is_simple(token)) else { return };
        let question = PeerQuestion::NewToken(token.to_owned(), caller);
        // Tasks, so that the slower members get it too.
        let tell = |id| {
            let member = Arc::clone(self);
            let question = question.clone();
            tokio::spawn(async move {
                let answer = timeout(member.peers.settings.election, member.peers.ask(id, &question)).await;
                matches!(answer, Ok(PeerAnswer::Caller(Some(_)))).then_some(id)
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

    /// Keeps the token of a login at another member.
    pub(super) async fn keep_token(&self, token: &str, caller: Caller) -> Option<Caller> {
        // First, so that no call finds the token before its user is here.
        self.keyspace.caught_up().await.ok()?;
        self.tokens.adopt(token, caller.clone());
        Some(caller)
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

    fn others(&self) -> Vec<MemberId> {
        self.view().table.members.keys().copied().filter(|id| *id != self.id()).collect()
    }
}
