//! The settings of the services.

use std::sync::Arc;
use std::time::Duration;

use rpc_auth::{Passwords, Tokens};
use rpc_members::Node;
use rpc_state::state::ServerState;
use tokio::sync::watch;

/// Settings of the services; the flags and the edge fill them in.
#[derive(Clone, Debug)]
pub struct ServiceConfig {
    /// The single node or member that serves.
    pub node: Node,
    /// The largest change, in bytes of its envelope.
    pub max_request_bytes: usize,
    /// The longest list of a transaction, and the budget that nested ones share.
    pub max_txn_ops: usize,
    /// A shorter lease is raised to this.
    pub min_lease_ttl_seconds: i64,
    /// How often an idle watch that asked for it hears of the revision.
    pub progress_interval: Duration,
    /// The quota in bytes; negative means none.
    pub quota_bytes: i64,
    /// How long compacted versions are kept; `None` if they are not.
    pub history_retention: Option<Duration>,
    /// True if a client's compaction keeps history even if it is not routine.
    pub always_keeps_history: bool,
    /// `--auto-compaction-retention` is set.
    pub compacts_automatically: bool,
    /// Budgets, backup and metrics.
    pub state: Arc<ServerState>,
    /// Issues tokens and finds their callers.
    pub tokens: Arc<Tokens>,
    /// Hashes and checks passwords.
    pub passwords: Passwords,
    /// Turns true when the server stops; streams end then.
    pub shutdown: watch::Receiver<bool>,
}

impl ServiceConfig {
    /// What gRPC messages may exceed a change by, in bytes.
    pub(crate) const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;

    /// The largest gRPC message that is received, and the size from which watch responses are fragmented, in bytes.
    pub(crate) fn max_message_bytes(&self) -> usize {
        self.max_request_bytes.saturating_add(Self::MESSAGE_OVERHEAD_BYTES)
    }
}
