//! Serves the peer URLs of a server with `--rejoin` that is not a member yet, and notices if a running cluster calls.
//!
//! The server tells callers its name, its flags, and the random number from which its member id is derived.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use cluster::guards::identity::{Kinship, ServerIdentity};
use cluster::packet;
use parking_lot::Mutex;
use rpc_net::edge;

use crate::protocol::{PeerAnswer, PeerQuestion, PeerRefusal, PeerRequest, RejoinAnswer, Vacancy};
use crate::settings::MemberSettings;
use crate::transport::listener::{PeerHandler, PeerListener};

/// The number of callers that are remembered. A further one displaces the oldest.
const CALLERS_MAX: usize = 8;

/// The peer listener of a server that is not a member yet.
pub(super) struct VacantPort {
    handler: Arc<VacantHandler>,
    listener: PeerListener,
    opened: Instant,
    /// A running cluster with a member at these URLs calls at least once in this time. Older calls no longer count.
    silence: Duration,
}

struct VacantHandler {
    own: Vacancy,
    identity: ServerIdentity,
    /// The peer URLs of running members, each with the time of its last call. The oldest is first.
    callers: Mutex<Vec<(Vec<String>, Instant)>>,
}

impl VacantPort {
    /// Binds and serves the peer URLs. The error is a one-line message.
    pub(super) async fn open(settings: &MemberSettings, own: Vacancy) -> Result<VacantPort, String> {
        let listeners = edge::bind(&settings.listen).await?;
        let handler = Arc::new(VacantHandler { own, identity: settings.identity(), callers: Mutex::default() });
        let listener = PeerListener::serve(listeners, settings, Arc::clone(&handler));
        Ok(VacantPort { handler, listener, opened: Instant::now(), silence: settings.call_wait() })
    }

    /// The peer URLs of the members that have called lately. `--initial-cluster` may lack them.
    pub(super) fn callers(&self) -> Vec<Vec<String>> {
        let callers = self.handler.callers.lock();
        callers.iter().filter(|(_, called)| called.elapsed() < self.silence).map(|(urls, _)| urls.clone()).collect()
    }

    /// Returns why this server must not bootstrap a cluster yet: a running cluster has called, or may still call.
    /// Returns `None` if it may bootstrap.
    pub(super) fn expectation(&self) -> Option<String> {
        match self.callers().first() {
            Some(urls) => Some(format!(
                "a member at {} calls, and expects a member of its cluster here",
                urls.join(",").escape_debug()
            )),
            None if self.opened.elapsed() < self.silence => Some("a running cluster may yet call".to_owned()),
            None => None,
        }
    }

    /// Frees the ports.
    pub(super) async fn close(self) {
        self.listener.close().await;
    }
}

impl PeerHandler for VacantHandler {
    async fn handle(self: Arc<Self>, PeerRequest { greeting, question, .. }: PeerRequest) -> Body {
        let answer = if greeting.cluster == 0 {
            PeerAnswer::Rejoin(RejoinAnswer::Vacant(self.own.clone()))
        } else {
            let kinship = self.identity.kinship(&greeting);
            let is_meant = kinship == Kinship::Own && greeting.incarnation.is_some();
            // Do not record a caller that asks for `Members`, because initial members without `--rejoin` do so before
            // their cluster exists. Such a call does not prove that a cluster runs.
            if !matches!(question, PeerQuestion::Members) && kinship != Kinship::Foreign {
                self.record_caller(greeting.peer_urls);
            }
            PeerAnswer::Refused(if is_meant { PeerRefusal::Vacant } else { PeerRefusal::Stranger })
        };
        packet(&answer).into()
    }
}

impl VacantHandler {
    fn record_caller(&self, peer_urls: Vec<String>) {
        let mut callers = self.callers.lock();
        callers.retain(|(known, _)| *known != peer_urls);
        if callers.len() == CALLERS_MAX {
            callers.remove(0);
        }
        callers.push((peer_urls, Instant::now()));
    }
}
