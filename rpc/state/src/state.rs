//! What the parts of one server share. It outlives a single node that becomes a member.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use compaction::Progress;
use rpc_net::memory::Memory;
use rpc_net::meters::CallTiming;
use rpc_wire::pb::sternpost::v1 as pb;
use storage::Keyspace;

use crate::backup::SharedBackupState;
use crate::errors::RequestErrors;
use crate::metrics::Metrics;
use crate::replica::Replica;
use crate::traffic::Traffic;

/// Code that only counts takes `metrics` alone.
#[derive(Debug)]
pub struct ServerState {
    /// The backup in a bucket.
    pub backup: SharedBackupState,
    /// The memory budgets of requests.
    pub memory: Memory,
    /// Requests and watches by key and client, for `top`.
    pub traffic: Traffic,
    /// Failed requests, and the corruption that they have found.
    pub errors: RequestErrors,
    pub metrics: Arc<Metrics>,
    /// The flags in which all members must agree, with their values.
    pub shared_flags: OnceLock<BTreeMap<String, String>>,
    /// Set before a server with `--replica-of` serves.
    pub replica: OnceLock<Arc<dyn Replica>>,
}

impl ServerState {
    pub fn new(memory: Memory, timing: CallTiming) -> ServerState {
        let metrics = Arc::new(Metrics::new(timing));
        ServerState {
            backup: SharedBackupState::default(),
            memory,
            traffic: Traffic::default(),
            errors: RequestErrors::default(),
            metrics,
            shared_flags: OnceLock::new(),
            replica: OnceLock::new(),
        }
    }

    /// `None` unless the server is a replica.
    pub fn replica_status(&self) -> Option<pb::Replica> {
        self.replica.get().map(|replica| replica.status())
    }

    /// The page for Prometheus; see [`Metrics::page`].
    pub fn metrics_page(&self, keyspace: &Keyspace, quota_bytes: i64, retention: &Progress) -> String {
        self.metrics.page(keyspace, quota_bytes, retention, &self.memory, &self.backup, self.replica_status().as_ref())
    }
}
