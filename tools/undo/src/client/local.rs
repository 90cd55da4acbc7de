//! Reads the history (old versions included) of a keyspace that this process has opened, without a network call.

use std::sync::Arc;
use std::time::Duration;

use rpc_auth::{Passwords, TokenSettings};
use rpc_members::{Node, SingleNode};
use rpc_net::memory::Memory;
use rpc_net::meters::CallTiming;
use rpc_services::config::ServiceConfig;
use rpc_services::{Context, HistoryService};
use rpc_state::state::ServerState;
use rpc_wire::raw_reply;
use storage::{Keyspace, Options};
use tonic::body::Body;
use tower::ServiceExt;

use super::ApiClient;
use crate::pb::history_server::HistoryServer;

impl ApiClient {
    /// Builds an in-process client that serves only the History API of `keyspace`, so it cannot write. `options` must
    /// be those with which `keyspace` was opened.
    pub fn of_keyspace(keyspace: Keyspace, options: &Options) -> ApiClient {
        let tokens = TokenSettings { jwt: None, ttl: Duration::ZERO };
        let node = Node::Single(Arc::new(SingleNode::new(keyspace.clone(), tokens, cluster::MemberRow::default())));
        let config = ServiceConfig {
            tokens: Arc::clone(node.tokens()),
            node,
            max_request_bytes: 0,
            max_txn_ops: 0,
            min_lease_ttl_seconds: 0,
            progress_interval: Duration::ZERO,
            quota_bytes: -1,
            history_retention: None,
            always_keeps_history: false,
            compacts_automatically: false,
            state: Arc::new(ServerState::new(Memory::beside(options), CallTiming::STANDARD)),
            passwords: Passwords { cost: 0 },
            shutdown: tokio::sync::watch::channel(false).1,
        };
        let service = HistoryServer::new(HistoryService(Context::new(keyspace, config)));
        let unwrap_raw_reply =
            |reply: http::Response<Body>| raw_reply::unwrap(reply.map(axum::body::Body::new)).map(Body::new);
        ApiClient::new(ServiceExt::<http::Request<Body>>::map_response(service, unwrap_raw_reply))
    }
}
