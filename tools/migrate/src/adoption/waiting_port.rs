//! The peer URLs of a member that has not taken over etcd's directory yet.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Body;
use cluster::packet;
use parking_lot::Mutex;
use rpc_net::edge;
use storage::MemberId;
use tokio::runtime::Handle;

use super::etcd_member::EtcdMember;
use rpc_members::protocol::{
    AdoptionState, EtcdStanding, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal, PeerRequest,
};
use rpc_members::settings::MemberSettings;
use rpc_members::transport::listener::{PeerHandler, PeerListener};

/// The served peer URLs. Dropping it closes them.
pub(super) struct WaitingPort {
    listener: PeerListener,
    member: Arc<WaitingMember>,
}

struct WaitingMember {
    cluster: u64,
    id: MemberId,
    standing: Mutex<EtcdStanding>,
    is_silent: AtomicBool,
}

impl WaitingPort {
    /// Blocks; needs a runtime. The error is one line.
    pub(super) fn open(
        etcd: &EtcdMember,
        settings: &MemberSettings,
        flaw: Option<String>,
    ) -> Result<WaitingPort, String> {
        let listeners = Handle::current().block_on(edge::bind(&settings.listen))?;
        let standing = Mutex::new(etcd.standing(flaw));
        let member = Arc::new(WaitingMember {
            cluster: etcd.log.cluster,
            id: etcd.log.member,
            standing,
            is_silent: false.into(),
        });
        Ok(WaitingPort { listener: PeerListener::serve(listeners, settings, member.clone()), member })
    }

    /// Tells later callers whom this member can call.
    pub(super) fn report_reached(&self, members: BTreeSet<MemberId>) {
        self.member.standing.lock().reached = members;
    }

    /// Tells later callers why this member cannot supply the state.
    pub(super) fn report_flaw(&self, flaw: Option<String>) {
        self.member.standing.lock().flaw = flaw;
    }

    pub(super) fn standing(&self) -> EtcdStanding {
        self.member.standing.lock().clone()
    }

    /// While this member is silent, no other one can choose a supplier.
    pub(super) fn set_silent(&self, is_silent: bool) {
        self.member.is_silent.store(is_silent, Ordering::SeqCst);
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
            // An empty directory would bootstrap a cluster with etcd's ids, but without its data. The refusal ends that
            // start.
            PeerQuestion::Members if greeting.cluster != 0 => PeerAnswer::Refused(PeerRefusal::OtherCluster),
            PeerQuestion::Adoption if greeting.cluster != self.cluster => {
                PeerAnswer::Refused(PeerRefusal::OtherCluster)
            }
            PeerQuestion::Adoption if greeting.to != self.id => PeerAnswer::Refused(PeerRefusal::Stranger),
            PeerQuestion::Adoption if !self.is_silent.load(Ordering::SeqCst) => {
                PeerAnswer::Adoption(AdoptionState::Waiting(self.standing.lock().clone()))
            }
            _ => PeerAnswer::NotNow,
        }
    }
}
