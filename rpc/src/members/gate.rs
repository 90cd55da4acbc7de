//! The gate of a member: it knows the logins and grants of other members, and refuses calls that ask for a leader in vain.

use std::sync::Arc;

use axum::body::Body;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request};
use tonic::Status;

use super::membership::Membership;
use super::protocol::{PeerAnswer, PeerQuestion};
use crate::auth::{AccessGate, Credentials};
use crate::edge::Admission;
use crate::wire::status;

/// The gate of a member, around that of a single node.
#[derive(Debug)]
pub(crate) struct MemberGate(pub(crate) AccessGate, pub(crate) Arc<Membership>);

impl MemberGate {
    /// True if the client would rather look elsewhere than wait for an election.
    pub(crate) fn needs_leader(headers: &HeaderMap) -> bool {
        headers.get("hasleader").is_some_and(|value| value == "true")
    }
}

impl Admission for MemberGate {
    fn prepare(&self, request: &mut Request<Body>) -> Option<BoxFuture<'static, ()>> {
        let member = Arc::clone(&self.1);
        let unseen =
            Credentials::sent_with(request).token().filter(|token| !member.tokens.is_kept(token)).map(str::to_owned);
        if unseen.is_none() && self.0.admit(request).is_ok() {
            return None;
        }
        let patience = 2 * member.peers.settings.election;
        let learn = async move {
            // First, so that no other call finds the token before its user is here.
            drop(member.keyspace.caught_up().await);
            if let Some((issuer, token)) = unseen.and_then(|token| Some((member.tokens.other_issuer(&token)?, token)))
                && let PeerAnswer::Caller(Some(caller)) =
                    member.peers.ask(issuer, &PeerQuestion::Token(token.clone())).await
            {
                member.tokens.adopt(&token, caller);
            }
        };
        // Without an answer, the call is judged by the state here.
        Some(Box::pin(async move { drop(tokio::time::timeout(patience, learn).await) }))
    }

    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        if MemberGate::needs_leader(request.headers()) && self.1.view().standing.leader.is_none() {
            return Err(status::leaderless());
        }
        self.0.admit(request)
    }
}
