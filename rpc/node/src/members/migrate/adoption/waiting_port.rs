//! The peer URLs of a member that has not taken over etcd's directory yet.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use cluster::packet;
use rpc_net::edge;
use storage::MemberId;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::etcd_member::EtcdMember;
use crate::members::protocol::{
    AdoptionState, EtcdStanding, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal, PeerRequest,
};
use crate::members::settings::MemberSettings;
use crate::members::transport::listener::{PeerHandler, PeerListener};

/// The served peer URLs. Dropping it closes them.
pub(super) struct WaitingPort {
    listener: PeerListener,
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
        let listener = PeerListener::serve(listeners, settings.trust.rules.clone(), settings.limits.clone(), member);
        Ok(WaitingPort { listener, standing })
    }

    /// Tells later callers whom this member can call.
    pub(super) fn report_reached(&self, members: BTreeSet<MemberId>) {
        self.standing.send_modify(|standing| standing.reached = members);
    }

    /// Frees the ports.
    pub(super) async fn close(self) {
        self.listener.close().await;
    }
}

impl PeerHandler for WaitingMember {
    async fn handle(self: Arc<Self>, request: PeerRequest) -> Body {
        packet(&self.answer(&request.greeting, &request.question)).into()
    }
}

impl WaitingMember {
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
