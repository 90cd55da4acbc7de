//! A server with its addresses: it starts a node, serves it, and starts a member in place of a single node that grows.

use std::process::ExitCode;
use std::sync::{Arc, Once};
use std::time::Duration;

use cluster::guards::defect::Defect;
use rpc_members::{Growth, Inheritance, Node, RestartOrder, StartError, StartProgress};
use rpc_net::edge::{self, Listener, LoadedCertificates, TlsSettings};
use rpc_net::memory::Memory;
use rpc_state::errors::RequestErrors;
use rpc_state::metrics::Role;
use rpc_state::state::ServerState;
use storage::{Environment, MemberDirectory};
use tools_replica::EtcdReplica;
use tracing::{error, warn};

use super::client_tls::ClientTls;
use super::last_copy::{self, KeyspaceEnd, unless_directory_is_lost};
use super::serving::{ServingNode, WiredNode};
use super::signals::{Signal, Signals};
use super::startup_server::StartupServer;
use super::{announce, logging, opening, ready, refuse, restart, root_user};
use crate::flags::Settings;

/// A member that has just stepped out for a corrupt row does so again only after this time: it may have got no snapshot.
const HEALING_INTERVAL: Duration = Duration::from_secs(600);

/// What outlives a node.
pub(super) struct BoundServer {
    settings: Settings,
    listeners: Vec<Listener>,
    tls: ClientTls,
    state: Arc<ServerState>,
    signals: Signals,
    /// The log stays silent until a start has succeeded or turns out slow, so that a refusal is one line.
    announced: Once,
    /// Set by the start of a server with `--replica-of`.
    replica: Option<Arc<EtcdReplica>>,
}

/// Why a start gave no node.
enum NoStart {
    Signal(Signal),
    Defective(RestartOrder),
    /// One line.
    Refused(String),
}

impl BoundServer {
    /// Addresses come first, so that a second server started by mistake touches no data. The error is one line.
    pub(super) async fn bind(mut settings: Settings) -> Result<BoundServer, String> {
        let signals = Signals::install().map_err(|error| format!("cannot handle signals: {error}"))?;
        settings.tls.as_ref().map(TlsSettings::check).transpose()?;
        if let Some(replica) = &settings.replica {
            replica.check_ports(&settings.listen).await?;
        }
        let listeners = edge::bind(&settings.listen).await?;
        settings.advertise_client_urls = announce::client_urls(&settings, listeners.iter().map(Listener::endpoint));
        settings.learn_directory(is_member(&settings));
        let state = Arc::new(ServerState::new(Memory::beside(&settings.storage), settings.timing));
        state.metrics.calls.audit.open(settings.audit.as_ref())?;
        logging::flush_at_exit(&state.metrics.calls.audit);
        tokio::spawn(LoadedCertificates::log_expiries(Arc::downgrade(&state.metrics.certificates)));
        let tls = ClientTls::new(settings.tls.clone(), &state.metrics.certificates);
        Ok(BoundServer { settings, listeners, tls, state, signals, announced: Once::new(), replica: None })
    }

    /// Serves until a signal or a final error.
    pub(super) async fn run(mut self) -> ExitCode {
        let mut started = self.start(None).await;
        loop {
            let mut serving = match started {
                Ok(serving) => serving,
                // Interrupting a start is as safe as a crash, so the exit does not wait for it.
                Err(NoStart::Signal(signal)) => return signal.exit_code(),
                Err(NoStart::Defective(order)) => {
                    return self.signals.end_or(|| restart::start_again(order, Duration::ZERO));
                }
                Err(NoStart::Refused(why)) => return refuse(why),
            };
            let growth = match self.serve(&mut serving).await {
                Ok(growth) => growth,
                Err(code) => return code,
            };
            if let Err(code) = serving.make_way().await {
                return code;
            }
            started = self.grow(growth).await;
        }
    }

    /// Returns when a single node is asked to grow, or with the exit code after the node has ended.
    async fn serve(&mut self, serving: &mut ServingNode) -> Result<Growth, ExitCode> {
        let node = Node::clone(&serving.node);
        // An address refuses connections, and a socket file is gone, once its last listener is dropped.
        let mut let_go = || self.listeners.clear();
        let remedy = |end: StartError| self.settings.node.remedy(&self.settings.store_dir(), &end, Some(&node));
        Err(tokio::select! {
            // A departure fails the keyspace too, and has the better words.
            biased;
            departure = unless_directory_is_lost(&node, node.departed()) => {
                let_go();
                match remedy(departure.clone().into()) {
                    Some(order) => serving.end_to_heal(order, &mut self.signals).await,
                    None => serving.end_after_departure(departure).await,
                }
            }
            signal = self.signals.next() => {
                let_go();
                serving.end_in_order(signal, &mut self.signals).await
            }
            end = last_copy::end_of_keyspace(&node, &self.state.errors) => {
                let_go();
                let KeyspaceEnd::Failed(error) = end else {
                    return Err(serving.end_to_reopen(&mut self.signals).await);
                };
                match remedy(error.clone().into()) {
                    Some(order) => serving.end_to_heal(order, &mut self.signals).await,
                    None => serving.end_after_failure(&error).await,
                }
            }
            order = unless_directory_is_lost(&node, corrupt_row_to_resync(&node, &self.state.errors)) => {
                let_go();
                serving.end_to_heal(order, &mut self.signals).await
            }
            () = unless_directory_is_lost(&node, snapshot_to_apply(self.replica.clone())) => {
                let_go();
                serving.end_to_apply_snapshot(&mut self.signals).await
            }
            growth = unless_directory_is_lost(&node, node.growth()) => return Ok(growth),
        })
    }

    /// Starts a member on the directory of the single node. If the directory is unchanged after a failure, the single
    /// node serves again.
    async fn grow(&mut self, growth: Growth) -> Result<ServingNode, NoStart> {
        match self.start(Some(growth.inheritance.clone())).await {
            Ok(serving) => {
                tokio::spawn(growth.complete(Node::clone(&serving.node), Arc::clone(&self.state)));
                Ok(serving)
            }
            Err(NoStart::Refused(why)) if !is_member(&self.settings) => {
                error!("no member is added, and this node stays single: {why}");
                growth.fail(&why);
                self.state.metrics.peers.set_role(Role::Leader);
                self.state.metrics.peers.count_leader_change();
                self.start(None).await
            }
            failed => failed,
        }
    }

    /// Everything before the first request, with the startup server answering meanwhile.
    async fn start(&mut self, inheritance: Option<Inheritance>) -> Result<ServingNode, NoStart> {
        let BoundServer { settings, listeners, tls, state, signals, announced, replica } = self;
        let progress = StartProgress::default();
        // Reading the members from a log may take long, and clients must not settle here meanwhile.
        progress.set_has_peers(settings.node.lists_peers() || is_member(settings));
        let startup_server = StartupServer::open(listeners, settings, tls.clone(), state, &progress);
        let open = async {
            announce::before_upgrade(settings, announced).await;
            let opened = opening::open(settings, Environment::system(), state, &progress, inheritance).await;
            let node = opened.map_err(|error| NoStart::of(error, settings, None))?;
            let tls = tls.load().map_err(NoStart::Refused)?;
            if let Some(of_replica) = &settings.replica {
                let started = EtcdReplica::start(of_replica, &settings.store_dir(), node.keyspace()).await;
                let started = started.map_err(|why| NoStart::of(StartError::Refused(why), settings, None))?;
                state.replica.get_or_init(|| replica.insert(started).clone());
            }
            let wired = WiredNode::new(node, settings, state);
            let arrival = async {
                startup_server.learn(Node::clone(&wired.node), wired.services.clone());
                wired.node.arrive(settings.advertise_client_urls.clone()).await
            };
            let arrived = opening::check_backup_around(arrival, &wired.node, settings, state).await;
            arrived.map_err(|error| NoStart::of(error, settings, Some(&wired.node)))?;
            if let Some(password) = &settings.root_password {
                let provided =
                    root_user::provide(&wired.node, &settings.store_dir(), password, settings.passwords).await;
                provided.map_err(|why| NoStart::Refused(format!("cannot apply ETCD_ROOT_PASSWORD: {why}")))?;
            }
            Ok((wired, tls))
        };
        let opened = tokio::select! {
            never = opening::report_while_slow(settings, &progress, announced) => match never {},
            opened = open => opened,
            signal = signals.next() => Err(NoStart::Signal(signal)),
        };
        let (wired, tls) = match opened {
            Ok(opened) => opened,
            Err(why) => {
                startup_server.close().await;
                return Err(why);
            }
        };
        announced.call_once(|| announce::starting(settings));
        announce::opened(settings, wired.node.keyspace());
        let (sockets, early) = startup_server.admit_all();
        let serving = wired.serve(settings, state, sockets, tls, Some(early));
        replica.iter().for_each(|replica| replica.begin_serving());
        listeners.iter().map(Listener::endpoint).for_each(announce::listening);
        announce::ready();
        announce::debug_build();
        announce::first_steps(settings, listeners.iter().map(Listener::endpoint));
        if let Err(error) = ready::notify("READY=1") {
            warn!(%error, "cannot tell the supervisor that the server is ready");
        }
        Ok(serving)
    }
}

impl NoStart {
    fn of(error: StartError, settings: &Settings, node: Option<&Node>) -> NoStart {
        match settings.node.remedy(&settings.store_dir(), &error, node) {
            Some(order) => NoStart::Defective(order),
            None => NoStart::Refused(format!("cannot open {}: {error}", settings.data_dir.display())),
        }
    }
}

/// Waits until corruption was found, and the leader permits this member to leave for a resync. Until then the member
/// serves its intact keys.
async fn corrupt_row_to_resync(node: &Node, errors: &RequestErrors) -> RestartOrder {
    if RestartOrder::of_this_process().is_some_and(|order| order.defect == Defect::CorruptRows) {
        tokio::time::sleep(HEALING_INTERVAL).await;
    }

    let corruption = errors.corruption().await;
    node.await_leave().await;
    RestartOrder::new(Defect::CorruptRows, corruption)
}

/// Waits until a replica has fetched a snapshot that only a start can apply.
async fn snapshot_to_apply(replica: Option<Arc<EtcdReplica>>) {
    match replica {
        Some(replica) => replica.has_snapshot().await,
        None => std::future::pending().await,
    }
}

/// The open reports a directory that cannot be read.
fn is_member(settings: &Settings) -> bool {
    MemberDirectory::exists(&settings.data_dir, &Environment::system()).unwrap_or_default()
}
