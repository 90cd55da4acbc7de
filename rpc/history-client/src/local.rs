//! Reads the history of a keyspace that this process has opened.

use std::sync::Arc;
use std::time::Duration;

use storage::{Keyspace, Options};
use tonic::body::Body;
use tower::ServiceExt;

use super::pb::history_server::HistoryServer;
use super::{KubeRegistry, PastClient};
use crate::auth::{Passwords, TokenSettings};
use crate::members::{Node, SingleNode};
use crate::memory::Memory;
use crate::metrics::{CallTiming, Metrics};
use crate::services::config::ServiceConfig;
use crate::services::{Context, HistoryService};
use crate::wire::{API_VERSION, STORAGE_VERSION, raw_reply};

impl PastClient {
    /// A client that only reads. `options` are those of the keyspace.
    pub(crate) fn of_keyspace(keyspace: Keyspace, options: &Options) -> PastClient {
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
            version: API_VERSION,
            storage_version: STORAGE_VERSION,
            metrics: Arc::new(Metrics::with_timing(Memory::beside(options), CallTiming::STANDARD)),
            passwords: Passwords { cost: 0 },
            shutdown: tokio::sync::watch::channel(false).1,
        };
        let service = HistoryServer::new(HistoryService(Context::new(keyspace, config)));
        let with_pieces =
            |reply: http::Response<Body>| raw_reply::unwrap(reply.map(axum::body::Body::new)).map(Body::new);
        PastClient::new(ServiceExt::<http::Request<Body>>::map_response(service, with_pieces))
    }
}

impl KubeRegistry {
    /// True for an object of this namespace or of none. An undo of a namespace looks at no other.
    pub(crate) fn concerns_namespace(&self, key: &[u8], namespace: &str) -> bool {
        self.parse(key).is_some_and(|object| object.namespace.is_none_or(|own| own == namespace))
    }
}
