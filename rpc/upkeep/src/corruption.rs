//! Logs the verdict on the database file, and has a member heal.

use std::sync::Arc;
use std::time::Duration;

use rpc_net::threads::until_aligned_tick;
use rpc_state::state::ServerState;
use rpc_wire::advice::AFTER_CORRUPTION_WHILE_RUNNING;
use storage::Keyspace;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, info};

/// The pause between two polls of the verdict.
const INTERVAL: Duration = Duration::from_millis(500);

/// Logs each change of the verdict until `stop` turns true.
pub async fn run(keyspace: Keyspace, state: Arc<ServerState>, mut stop: watch::Receiver<bool>) {
    let mut logged = None;
    let mut is_stopped = false;
    loop {
        let verdict = keyspace.corruption();
        match &verdict {
            _ if verdict == logged => {}
            Some(error) => {
                let effect = if keyspace.server().is_read_only() {
                    "it takes no more writes, and reads of the damaged part fail"
                } else {
                    "reads and writes of the damaged rows fail"
                };
                error!(%error, "the database file is corrupt: {effect}. A member fetches a snapshot; on a single node, {AFTER_CORRUPTION_WHILE_RUNNING}");
                state.errors.record_corruption(error);
            }
            None => info!("the database file is sound again"),
        }
        logged = verdict;

        if is_stopped {
            return;
        }
        is_stopped = timeout(until_aligned_tick(INTERVAL), stop.wait_for(|stop| *stop)).await.is_ok();
    }
}
