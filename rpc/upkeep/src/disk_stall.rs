//! Logs when the disk stalls or refuses the WAL, and when it returns. Sets the gauge of a single node that is out of service.

use std::sync::Arc;
use std::time::Duration;

use rpc_members::Node;
use rpc_net::threads::until_aligned_tick;
use rpc_state::metrics::Metrics;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, info};

/// The pause between two polls.
const INTERVAL: Duration = Duration::from_millis(500);

/// Runs until `stop` turns true. It takes no lock that another thread may hold while it waits for the disk.
pub async fn run(node: Node, metrics: Arc<Metrics>, mut stop: watch::Receiver<bool>) {
    let mut was_stalled = false;
    let mut was_refused = false;
    let mut was_out_of_service = false;
    while timeout(until_aligned_tick(INTERVAL), stop.wait_for(|stop| *stop)).await.is_err() {
        // A member has more reasons to stall, and sets the gauge itself.
        if matches!(node, Node::Single(_)) && node.stall().is_some() != was_out_of_service {
            was_out_of_service = !was_out_of_service;
            metrics.peers.set_stalled(was_out_of_service);
        }

        let refusal = node.keyspace().wal_refusal();
        if refusal.is_some() != was_refused {
            was_refused = refusal.is_some();
            match refusal {
                Some(refusal) => error!("this server is not ready, because {refusal}"),
                None => info!("the WAL can be written again"),
            }
        }

        let stall = node.keyspace().disk_stall();
        if stall.is_some() == was_stalled {
            continue;
        }

        was_stalled = stall.is_some();
        match stall {
            Some(wait) => error!("the disk is stalled, so writes time out and this server is not ready: {wait}"),
            None => info!("the disk answers again"),
        }
    }
}
