//! An open node: its services, its upkeep, and the ways in which it ends.

use std::mem::ManuallyDrop;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use cluster::Departure;
use compaction::Progress;
use rpc_members::{Node, RestartOrder};
use rpc_net::edge::{self, ServerRoutes, ServingEnds, Tls};
use rpc_net::threads::on_own_thread;
use rpc_services::http_endpoints;
use rpc_state::state::ServerState;
use rpc_upkeep::backup::RunningBackup;
use rpc_upkeep::{compactor, corruption, disk_stall, full_store, read_ahead, report, scrub};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{error, info, warn};

use super::signals::{Signal, Signals};
use super::startup_server::{ClientSockets, OpenServices, StartupConnections};
use super::{ready, refuse, restart, wiring};
use crate::flags::Settings;

/// How long requests may take to finish after a stop signal.
const DRAIN: Duration = Duration::from_secs(3);
/// The deadline of an orderly stop. Changes not flushed by then are safe in the log.
const STOP: Duration = Duration::from_millis(4_500);
/// How long clients may take to hear that the keyspace failed.
const DRAIN_AFTER_FAILURE: Duration = Duration::from_millis(500);

/// The permit for the thread that closes the keyspace.
static CLOSING: Semaphore = Semaphore::const_new(1);

/// A node with its services, which no address serves yet.
pub(crate) struct WiredNode {
    pub(crate) node: Node,
    pub(crate) services: OpenServices,
    stop: watch::Sender<bool>,
    retention: watch::Sender<Progress>,
}

impl WiredNode {
    pub(crate) fn new(node: Node, settings: &Settings, state: &Arc<ServerState>) -> WiredNode {
        let (stop, stopped) = watch::channel(false);
        let grpc = wiring::api(&node, settings, state, stopped);
        let (retention, retained) = watch::channel(Progress::default());
        let view = wiring::subject(&node, settings, state, retained);
        WiredNode { node, services: OpenServices { grpc, view }, stop, retention }
    }

    /// Begins the upkeep and serves the addresses. The `startup_connections` end with the others.
    pub(crate) fn serve(
        self,
        settings: &Settings,
        state: &Arc<ServerState>,
        sockets: ClientSockets,
        tls: Option<Arc<Tls>>,
        startup_connections: Option<StartupConnections>,
    ) -> ServingNode {
        let WiredNode { node, services: OpenServices { grpc, view }, stop, retention } = self;
        let keyspace = node.keyspace();
        let quota_bytes = wiring::quota_bytes(settings);
        state.metrics.state_log.log_changes(keyspace, quota_bytes);
        let kept_for = settings.history.as_ref().map(|policy| policy.retention).unwrap_or_default();
        tokio::spawn(report::run(
            keyspace.clone(),
            quota_bytes,
            kept_for,
            Arc::clone(&state.metrics),
            stop.subscribe(),
        ));
        tokio::spawn(disk_stall::run(node.clone(), Arc::clone(&state.metrics), stop.subscribe()));
        let upkeep = wiring::upkeep(settings);
        compactor::start(keyspace, upkeep, Arc::clone(&state.metrics), retention);
        tokio::spawn(full_store::run(keyspace.clone(), upkeep.early, Arc::clone(&state.metrics), stop.subscribe()));
        tokio::spawn(corruption::run(keyspace.clone(), Arc::clone(state), stop.subscribe()));
        read_ahead::start(storage::dir::Entry::Db.path(&settings.store_dir()), stop.subscribe());
        if let Some(interval) = settings.scrub_interval {
            tokio::spawn(scrub::run(keyspace.clone(), interval, Arc::clone(&state.metrics), stop.subscribe()));
        }
        state.backup.change(|backup| backup.has_served = true);
        super::stopped_backup::report(settings, state);
        if let Some(file) = settings.backup.as_ref().and_then(|backup| backup.ca_file.as_ref()) {
            state.metrics.certificates.add_backup_ca(file);
        }
        let backup =
            settings.backup.as_ref().map(|backup| RunningBackup::start(&node, backup, &settings.store_dir(), state));
        let ui =
            tools_web_ui::start(grpc.clone(), node.clone(), Arc::clone(state), settings.ui.clone(), stop.subscribe());
        let routes = ServerRoutes::new(
            grpc,
            http_endpoints::routes(Arc::clone(&view)),
            http_endpoints::probes(view),
            settings.web.clone(),
        );
        let routes = routes.with_ui(ui).within(sockets.budgets);
        let ends = ServingEnds::at_once(stop.subscribe());
        let later = edge::serve_shared(sockets.listeners, routes, tls, settings.limits.clone(), ends);
        let mut stopped = stop.subscribe();
        let early = async move {
            drop(stopped.wait_for(|stop| *stop).await);
            if let Some(startup_connections) = startup_connections {
                startup_connections.end().await;
            }
        };
        let connections = tokio::spawn(async move {
            tokio::join!(early, later);
        });
        ServingNode {
            node: ManuallyDrop::new(node),
            state: Arc::clone(state),
            stop,
            connections,
            backup,
            since: Instant::now(),
        }
    }
}

/// A node that serves. It ends in this order: requests, the keyspace, the process.
pub(crate) struct ServingNode {
    /// Never dropped at an exit: a destructor that waits for the disk must not delay it.
    pub(crate) node: ManuallyDrop<Node>,
    pub(crate) state: Arc<ServerState>,
    stop: watch::Sender<bool>,
    connections: JoinHandle<()>,
    backup: Option<RunningBackup>,
    since: Instant,
}

impl ServingNode {
    /// Finishes open requests, flushes, and returns 0; a second signal returns at once.
    pub(crate) async fn end_in_order(&mut self, signal: Signal, signals: &mut Signals) -> ExitCode {
        info!(%signal, "stopping");
        // A supervisor that misses this message still waits for the exit.
        let _ = ready::notify("STOPPING=1");
        let keyspace = self.node.keyspace().clone();
        tokio::select! {
            code = self.drain_and_close() => code,
            signal = signals.next() => {
                warn!(%signal, "stopping at once");
                signal.exit_code()
            }
            error = keyspace.failed() => self.end_after_failure(&error).await,
        }
    }

    pub(crate) async fn drain_and_close(&mut self) -> ExitCode {
        if let Some(backup) = &self.backup {
            backup.prepare_stop().await;
        }

        let mut end = Instant::now() + STOP;
        self.node.step_down().await;
        self.stop.send_replace(true);
        if timeout(DRAIN, &mut self.connections).await.is_err() {
            warn!(after = ?DRAIN, "requests cut off");
            self.connections.abort();
        }
        if let Some(backup) = &self.backup {
            end += RunningBackup::LAST_UPLOAD_TIMEOUT;
            backup.finish().await;
        }
        match timeout_at(end, self.close_keyspace()).await {
            Ok(Ok(())) => info!("stopped"),
            Ok(Err(code)) => return code,
            Err(_) => warn!("stopped without a complete flush; the next start replays the log"),
        }
        ExitCode::SUCCESS
    }

    async fn close_keyspace(&self) -> Result<(), ExitCode> {
        let keyspace = self.node.keyspace().clone();
        // Abandoned reads may still occupy all blocking threads of the runtime.
        let error = match on_own_thread(&CLOSING, move || keyspace.close()).await {
            // The clients of the puts that found no space have their answers.
            Ok(Ok(()) | Err(storage::Error::NoSpace)) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        error!(%error, "the keyspace could not be closed in order");
        Err(ExitCode::FAILURE)
    }

    /// Frees the directory and the peer URLs of a single node that is to become a member. Its connections end by
    /// themselves: one of them still waits for the answer to `MemberAdd`.
    pub(crate) async fn make_way(mut self) -> Result<(), ExitCode> {
        self.backup = None;
        info!("a member is being added; clients wait while this single node becomes a member");
        self.stop.send_replace(true);
        self.node.retire().await;
        self.close_keyspace().await?;
        drop(ManuallyDrop::into_inner(self.node));
        Ok(())
    }

    /// Restarts the process as it was first started.
    pub(crate) async fn end_to_reopen(&mut self, signals: &mut Signals) -> ExitCode {
        self.hang_up().await;
        signals.end_or(|| restart::replace_process(None))
    }

    /// Restarts a replica in order. No client may see the states between its last revision and the snapshot's.
    pub(crate) async fn end_to_apply_snapshot(&mut self, signals: &mut Signals) -> ExitCode {
        info!("starting again to apply a snapshot of etcd; clients wait");
        let code = self.drain_and_close().await;
        if code != ExitCode::SUCCESS {
            return code;
        }
        signals.end_or(|| restart::replace_process(None))
    }

    /// Tells clients and ends with 1. The keyspace is left as it is: nothing more must be written to a disk that
    /// failed.
    pub(crate) async fn end_after_failure(&mut self, error: &storage::Error) -> ExitCode {
        error!(%error, "the keyspace failed; the server ends");
        self.hang_up().await;
        ExitCode::FAILURE
    }

    /// A removed member ends with 0, so that its supervisor does not start it again.
    pub(crate) async fn end_after_departure(&mut self, departure: Departure) -> ExitCode {
        self.hang_up().await;
        match departure {
            Departure::Removed => {
                warn!("{departure}");
                ExitCode::SUCCESS
            }
            _ => refuse(departure),
        }
    }

    /// Starts again to heal a defect. Returns only after a failure.
    pub(crate) async fn end_to_heal(&mut self, order: RestartOrder, signals: &mut Signals) -> ExitCode {
        self.hang_up().await;
        signals.end_or(|| restart::start_again(order, self.since.elapsed()))
    }

    async fn hang_up(&mut self) {
        self.stop.send_replace(true);
        if !self.connections.is_finished() && timeout(DRAIN_AFTER_FAILURE, &mut self.connections).await.is_err() {
            self.connections.abort();
        }
    }
}
