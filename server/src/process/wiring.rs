//! Where the services meet the edge.

use std::sync::Arc;

use bytes::Bytes;
use compaction::{Policy, Progress};
use futures_util::future::BoxFuture;
use rpc_members::Node;
use rpc_net::edge::Grpc;
use rpc_services::config::ServiceConfig;
use rpc_services::http_endpoints::ServerView;
use rpc_services::{
    ActivityService, AuthService, BackupService, ClusterService, Context, HealthService, HistoryService, KvService,
    LeaseService, MaintenanceService, RecipeService, WatchService,
};
use rpc_state::metrics::Checks;
use rpc_state::state::ServerState;
use rpc_wire::codec::TxnLimit;
use rpc_wire::pb::etcdserverpb::auth_server::AuthServer;
use rpc_wire::pb::etcdserverpb::cluster_server::ClusterServer;
use rpc_wire::pb::etcdserverpb::kv_server::KvServer;
use rpc_wire::pb::etcdserverpb::lease_server::LeaseServer;
use rpc_wire::pb::etcdserverpb::maintenance_server::MaintenanceServer;
use rpc_wire::pb::etcdserverpb::watch_server::WatchServer;
use rpc_wire::pb::health::health_server::HealthServer;
use rpc_wire::pb::sternpost::v1::activity_server::ActivityServer;
use rpc_wire::pb::sternpost::v1::backup_server::BackupServer;
use rpc_wire::pb::sternpost::v1::history_server::HistoryServer;
use rpc_wire::pb::v3electionpb::election_server::ElectionServer;
use rpc_wire::pb::v3lockpb::lock_server::LockServer;
use rpc_wire::{METHODS, status};
use storage::upkeep::{EarlyCompaction, UpkeepSettings};
use storage::{AlarmKind, Content, Key, KeyRange, Keyspace, RangeRequest};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::service::Routes;

use super::logins::UserLogins;
use crate::flags::Settings;

/// The services over a keyspace; their streams end when `stop` turns true.
pub(crate) fn api(node: &Node, settings: &Settings, state: &Arc<ServerState>, stop: watch::Receiver<bool>) -> Grpc {
    let keyspace = node.keyspace();
    // A request may take a third more in the log than on the wire.
    keyspace.server().allow_commands_up_to(settings.max_request_bytes / 3 * 4);
    let tokens = Arc::clone(node.tokens());
    let logins = Arc::new(UserLogins { keyspace: keyspace.clone(), tokens: Arc::clone(&tokens) });
    let config = ServiceConfig {
        node: node.clone(),
        tokens,
        passwords: settings.passwords,
        max_request_bytes: settings.max_request_bytes,
        max_txn_ops: settings.max_txn_ops,
        min_lease_ttl_seconds: settings.min_lease_ttl_seconds,
        progress_interval: settings.progress_interval,
        quota_bytes: quota_bytes(settings),
        history_retention: settings.history.as_ref().map(|policy| policy.retention),
        always_keeps_history: settings.version_rule.keeps_other_values,
        compacts_automatically: settings.retention != Policy::KeepAll,
        state: Arc::clone(state),
        shutdown: stop,
    };
    Grpc {
        routes: routes(keyspace.clone(), config).prepare().into_axum_router(),
        admission: tools_replica::admission(node.admission(state), state.replica.get()),
        logins,
        methods: METHODS,
        message_bytes_max: settings.limits.message_bytes_max,
        calls: Arc::clone(&state.metrics.calls),
        memory: Arc::clone(&state.memory.requests),
    }
}

/// The settings of the compactor and the defragmenter.
pub(super) fn upkeep(settings: &Settings) -> UpkeepSettings {
    let early = match settings.retention {
        _ if !settings.compacts_early => EarlyCompaction::Never,
        Policy::KeepAll => EarlyCompaction::UnderApiserver,
        Policy::Age(_) | Policy::Revisions(_) => EarlyCompaction::Always,
    };
    UpkeepSettings {
        retention: settings.retention,
        spares_watches: false,
        early,
        timeout: std::time::Duration::from_secs(5),
        defragment_interval: settings.defragment_interval,
        segment_bytes: settings.storage.segment_bytes,
    }
}

/// The quota in bytes; negative means none.
pub(super) fn quota_bytes(settings: &Settings) -> i64 {
    settings.storage.quota_bytes.map_or(-1, |quota| i64::try_from(quota).unwrap_or(i64::MAX))
}

/// The view of the server that the HTTP routes report.
pub(crate) fn subject(
    node: &Node,
    settings: &Settings,
    state: &Arc<ServerState>,
    retention: watch::Receiver<Progress>,
) -> Arc<dyn ServerView> {
    let state = Arc::clone(state);
    Arc::new(Server {
        node: node.clone(),
        runtime: Handle::current(),
        state,
        quota_bytes: quota_bytes(settings),
        retention,
    })
}

#[derive(Debug)]
struct Server {
    node: Node,
    runtime: Handle,
    state: Arc<ServerState>,
    quota_bytes: i64,
    retention: watch::Receiver<Progress>,
}

impl ServerView for Server {
    fn alarms(&self) -> Vec<AlarmKind> {
        let raised = self.node.keyspace().status().alarms.into_iter().map(|alarm| alarm.kind);
        // Probes treat a member that refuses puts by itself as one under the alarm.
        raised.chain(self.node.volume_shortage().map(|_| AlarmKind::NoSpace)).collect()
    }

    fn stall(&self) -> Option<String> {
        self.node.stall()
    }

    fn read(&self, serializable: bool) -> Result<(), String> {
        // A failed liveness probe would end the last copy, if the data directory is gone.
        if let Some(stall) = self.node.stall().filter(|_| !serializable) {
            return Err(stall);
        }
        if !serializable && !self.has_leader() {
            return Err(status::leaderless().message().to_owned());
        }
        if let Some(why) = self.node.awaited_callers().filter(|_| !serializable) {
            return Err(why);
        }
        if !serializable && let Some(replica) = self.state.replica.get() {
            self.runtime.block_on(replica.barrier()).map_err(|refusal| refusal.message().to_owned())?;
        }
        let read = || {
            if !serializable {
                self.runtime.block_on(self.node.barrier())?;
            }
            // One key, there or not: the cheapest read that touches all that reads need.
            let key = Key::new(Bytes::from_static(&[0]))?;
            let content = Content::KeysOnly;
            self.node.keyspace().range(&RangeRequest { content, ..RangeRequest::new(KeyRange::single(key)) })
        };
        read().map(drop).map_err(|error| self.state.errors.report(&error).message().to_owned())
    }

    fn corruption_advice(&self) -> Option<String> {
        self.state.errors.corruption_advice()
    }

    fn has_leader(&self) -> bool {
        self.node.standing().leader.is_some()
    }

    fn is_learner(&self) -> bool {
        self.node.is_learner()
    }

    fn refresh_metrics(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.state.metrics.keys.refresh(self.node.keyspace().clone()))
    }

    fn metrics(&self) -> String {
        let retention = self.retention.borrow().clone();
        self.state.metrics_page(self.node.keyspace(), self.quota_bytes, &retention)
    }

    fn checks(&self) -> &Checks {
        &self.state.metrics.checks
    }
}

/// The routes of every service over a keyspace.
///
/// Message sizes are not limited here: the edge measures a request before it is read.
pub(crate) fn routes(keyspace: Keyspace, config: ServiceConfig) -> Routes {
    /// Both directions without a limit of tonic's own.
    macro_rules! unlimited {
        ($server:expr) => {
            $server.max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX)
        };
    }
    let max_txn_ops = config.max_txn_ops;
    let health = HealthService { shutdown: config.shutdown.clone() };
    let context = Context::new(keyspace, config);
    let share = || Arc::clone(&context);
    let mut routes = Routes::builder();
    routes
        .add_service(TxnLimit::new(unlimited!(KvServer::new(KvService::new(share()))), max_txn_ops))
        .add_service(unlimited!(WatchServer::new(WatchService::new(share()))))
        .add_service(unlimited!(LeaseServer::new(LeaseService::new(share()))))
        .add_service(unlimited!(MaintenanceServer::new(MaintenanceService::new(share()))))
        .add_service(unlimited!(ClusterServer::new(ClusterService::new(share()))))
        .add_service(unlimited!(AuthServer::new(AuthService::new(share()))))
        .add_service(unlimited!(LockServer::new(RecipeService::new(share()))))
        .add_service(unlimited!(ElectionServer::new(RecipeService::new(share()))))
        .add_service(unlimited!(HistoryServer::new(HistoryService(share()))))
        .add_service(unlimited!(BackupServer::new(BackupService(share()))))
        .add_service(unlimited!(ActivityServer::new(ActivityService::new(share()))))
        .add_service(unlimited!(HealthServer::new(health)));
    rpc_services::reflection::add_to(&mut routes);
    routes.routes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::server::NamedService;

    #[test]
    fn every_routed_service_is_listed_with_its_methods() {
        let methods = |name: &str| METHODS.iter().find(|(known, _)| *known == name).map(|(_, methods)| methods.len());
        for (name, count) in [
            (KvServer::<KvService>::NAME, 6),
            (WatchServer::<WatchService>::NAME, 1),
            (LeaseServer::<LeaseService>::NAME, 5),
            (MaintenanceServer::<MaintenanceService>::NAME, 8),
            (ClusterServer::<ClusterService>::NAME, 5),
            (AuthServer::<AuthService>::NAME, 17),
            (LockServer::<RecipeService>::NAME, 2),
            (ElectionServer::<RecipeService>::NAME, 5),
            (HistoryServer::<HistoryService>::NAME, 7),
            (BackupServer::<BackupService>::NAME, 1),
            (ActivityServer::<ActivityService>::NAME, 2),
            ("grpc.health.v1.Health", 3),
            ("grpc.reflection.v1.ServerReflection", 1),
            ("grpc.reflection.v1alpha.ServerReflection", 1),
        ] {
            assert_eq!(methods(name), Some(count), "{name}");
        }
        assert_eq!(METHODS.len(), 14);
    }
}
