//! Collects each member's request rates, by key range and client.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use rpc_net::threads::on_own_thread;
use storage::MemberId;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::node::Node;
use crate::protocol::{PeerAnswer, PeerQuestion};
use rpc_state::state::ServerState;
use rpc_state::traffic::{KeyTraffic, TrafficRates};

static REPORTING: Semaphore = Semaphore::const_new(1);
/// How long to wait for a peer's report. A slower peer is listed without traffic.
const REPORT_TIMEOUT: Duration = Duration::from_millis(1500);

/// One member's request rates, by key range and client.
#[derive(Debug)]
pub struct TrafficReport {
    pub id: MemberId,
    /// The member's name; empty if it has never started.
    pub name: String,
    /// The member's traffic; `None` if it does not answer. It is unfiltered: the asking member checks the user's
    /// permissions, because the others may not have the latest ones.
    pub traffic: Option<Vec<KeyTraffic>>,
}

pub(super) async fn own_traffic(state: &Arc<ServerState>) -> Option<Vec<KeyTraffic>> {
    let state = Arc::clone(state);
    on_own_thread(&REPORTING, move || state.traffic.report()).await.ok()
}

pub(super) fn answer_with_conflicts(traffic: Vec<KeyTraffic>) -> PeerAnswer {
    PeerAnswer::TrafficAndConflicts(traffic.into_iter().map(|row| (row.rates.conflicts, row)).collect())
}

fn traffic_in(answer: PeerAnswer) -> Option<Vec<KeyTraffic>> {
    let joined =
        |(conflicts, row): (f64, KeyTraffic)| KeyTraffic { rates: TrafficRates { conflicts, ..row.rates }, ..row };
    match answer {
        PeerAnswer::TrafficAndConflicts(rows) => Some(rows.into_iter().map(joined).collect()),
        _ => None,
    }
}

impl Node {
    /// Collects the traffic report of every member, asking all of them concurrently. It needs no leader.
    pub async fn traffic_reports(&self, state: &Arc<ServerState>) -> Vec<TrafficReport> {
        let table = &self.table();
        let reports = table.members.keys().map(|id| async move {
            let traffic = match self {
                Node::Member(member) if *id != member.id() => {
                    let answer = member.peers.ask(*id, &PeerQuestion::TrafficAndConflicts);
                    timeout(REPORT_TIMEOUT, answer).await.ok().and_then(traffic_in)
                }
                _ => own_traffic(state).await,
            };
            let name = table.published(*id).map(|own| own.name.clone()).unwrap_or_default();
            TrafficReport { id: *id, name, traffic }
        });
        join_all(reports).await
    }
}
