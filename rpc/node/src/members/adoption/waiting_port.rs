//! The peer URLs of a member that has not taken over etcd's directory yet.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use cluster::packet;
use http::Request;
use http::header::CONTENT_TYPE;
use rpc_net::edge::{self, Doors};
use storage::MemberId;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::etcd_member::EtcdMember;
use super::rule::{AdoptionState, EtcdStanding};
use crate::members::protocol::{MEDIA_TYPE, PATH, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal, PeerRequest};
use crate::members::settings::MemberSettings;

/// How long closing waits for connections. The ports are free at its beginning.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The served peer URLs. Dropping it closes them.
pub(super) struct WaitingPort {
    stop: watch::Sender<bool>,
    standing: watch::Sender<EtcdStanding>,
}

struct WaitingMember {
    cluster: u64,
    id: MemberId,
    standing: watch::Receiver<EtcdStanding>,
}

impl WaitingPort {
    /// Blocks; needs a runtime. The error is one line.
    pub(super) fn open(etcd: &EtcdMember, settings: &MemberSettings) -> Result<WaitingPort, String> {
        let listeners = Handle::current().block_on(edge::bind(&settings.listen))?;
        let standing = watch::Sender::new(etcd.standing());
        let member =
            Arc::new(WaitingMember { cluster: etcd.log.cluster, id: etcd.log.member, standing: standing.subscribe() });
        let routes = Router::new().route(PATH, axum::routing::post(move |request| Arc::clone(&member).serve(request)));
        let (stop, stopped) = watch::channel(false);
        let tls = settings.trust.rules.clone();
        tokio::spawn(edge::serve(listeners, Doors::for_members(routes), tls, settings.limits.clone(), stopped));
        Ok(WaitingPort { stop, standing })
    }

    /// Tells later callers whom this member can call.
    pub(super) fn report_reached(&self, members: BTreeSet<MemberId>) {
        self.standing.send_modify(|standing| standing.reached = members);
    }

    /// Frees the ports.
    pub(super) async fn close(self) {
        self.stop.send_replace(true);
        drop(timeout(CLOSE_TIMEOUT, self.stop.closed()).await);
    }
}

impl WaitingMember {
    async fn serve(self: Arc<Self>, request: Request<Body>) -> Response {
        match PeerRequest::read(request).await {
            Ok(PeerRequest { greeting, question, .. }) => {
                ([(CONTENT_TYPE, MEDIA_TYPE)], packet(&self.answer(&greeting, &question))).into_response()
            }
            Err(status) => status.into_response(),
        }
    }

    fn answer(&self, greeting: &PeerGreeting, question: &PeerQuestion) -> PeerAnswer {
        match question {
            // An empty directory would found a cluster with etcd's ids, but without its data. The refusal ends that start.
            PeerQuestion::Members if greeting.cluster != 0 => PeerAnswer::Refused(PeerRefusal::OtherCluster),
            PeerQuestion::Adoption if greeting.cluster != self.cluster => {
                PeerAnswer::Refused(PeerRefusal::OtherCluster)
            }
            PeerQuestion::Adoption if greeting.to != self.id => PeerAnswer::Refused(PeerRefusal::Stranger),
            PeerQuestion::Adoption => PeerAnswer::Adoption(AdoptionState::Waiting(self.standing.borrow().clone())),
            _ => PeerAnswer::NotNow,
        }
    }
}
