//! A server with its addresses: it starts a node, serves it, and starts a member in place of a single node that grows.

use std::process::ExitCode;
use std::sync::{Arc, Once};
use std::time::Duration;

use cluster::Departure;
use rpc_net::edge::{self, Listener, TlsSettings};
use rpc_net::memory::Memory;
use rpc_node::members::{Growth, Inheritance, Node, StartError, StartProgress};
use rpc_node::metrics::{Metrics, Role};
use rpc_wire::notice;
use storage::{Environment, MemberDirectory};
use tracing::{error, warn};

use super::client_tls::ClientTls;
use super::lobby::Lobby;
use super::serving::{ServingNode, WiredNode};
use super::signals::{Signal, Signals};
use super::{announce, opening, ready, refuse, restart, root_user};
use crate::flags::Settings;

/// How often a damaged member asks whether the others can do without it.
const SPARING_INTERVAL: Duration = Duration::from_secs(5);

/// What outlives a node.
pub(super) struct BoundServer {
    settings: Settings,
    listeners: Vec<Listener>,
    tls: ClientTls,
    metrics: Arc<Metrics>,
    signals: Signals,
    /// The log stays silent until a start has succeeded or turns out slow, so that a refusal is one line.
    announced: Once,
}

/// Why a start gave no node.
enum NoStart {
    Signal(Signal),
    /// With the peer URLs that were heard meanwhile.
    Behind(Vec<String>),
    /// `--rejoin` is to replace the directory, for this reason.
    Unfit(String),
    /// One line.
    Refused(String),
}

impl BoundServer {
    /// Addresses come first, so that a second server started by mistake touches no data. The error is one line.
    pub(super) async fn bind(mut settings: Settings) -> Result<BoundServer, String> {
        let signals = Signals::install().map_err(|error| format!("cannot handle signals: {error}"))?;
        settings.tls.as_ref().map(TlsSettings::check).transpose()?;
        let listeners = edge::bind(&settings.listen).await?;
        settings.advertise_client_urls = announce::client_urls(&settings, listeners.iter().map(Listener::endpoint));
        settings.learn_directory(is_member(&settings));
        let metrics = Arc::new(Metrics::with_timing(Memory::beside(&settings.storage), settings.timing));
        let tls = ClientTls::new(settings.tls.clone());
        Ok(BoundServer { settings, listeners, tls, metrics, signals, announced: Once::new() })
    }

    /// Serves until a signal or a final error.
    pub(super) async fn run(mut self) -> ExitCode {
        let mut started = self.start(None).await;
        loop {
            let mut serving = match started {
                Ok(serving) => serving,
                // Interrupting a start is as safe as a crash, so the exit does not wait for it.
                Err(NoStart::Signal(signal)) => return signal.exit_code(),
                Err(NoStart::Behind(heard)) => {
                    return self.signals.end_or(|| restart::start_again_behind(heard, Duration::ZERO));
                }
                Err(NoStart::Unfit(reason)) => {
                    return self.signals.end_or(|| restart::start_again_unfit(reason, Duration::ZERO));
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
        Err(tokio::select! {
            // A departure fails the keyspace too, and has the better words.
            biased;
            departure = node.departed() => {
                let_go();
                match self.settings.node.reason_to_rejoin(&self.settings.data_dir, &departure.clone().into()) {
                    Some(reason) => serving.end_to_rejoin(reason, &mut self.signals).await,
                    None => serving.end_after_departure(departure, &mut self.signals).await,
                }
            }
            signal = self.signals.next() => {
                let_go();
                serving.end_in_order(signal, &mut self.signals).await
            }
            error = node.keyspace().failed() => {
                let_go();
                match self.settings.node.reason_to_rejoin(&self.settings.data_dir, &error.clone().into()) {
                    Some(reason) => serving.end_to_rejoin(reason, &mut self.signals).await,
                    None => serving.end_after_failure(&error).await,
                }
            }
            reason = damage_to_replace(&node, &self.settings) => {
                let_go();
                serving.end_to_rejoin(reason, &mut self.signals).await
            }
            growth = node.growth() => return Ok(growth),
        })
    }

    /// Starts a member on the directory of the single node. If the directory is unchanged after a failure, the single
    /// node serves again.
    async fn grow(&mut self, growth: Growth) -> Result<ServingNode, NoStart> {
        match self.start(Some(growth.inheritance.clone())).await {
            Ok(serving) => {
                tokio::spawn(growth.complete(Node::clone(&serving.node)));
                Ok(serving)
            }
            Err(NoStart::Refused(why)) if !is_member(&self.settings) => {
                error!("no member is added, and this node stays single: {why}");
                growth.fail(&why);
                self.metrics.peers.set_role(Role::Leader);
                self.metrics.peers.count_leader_change();
                self.start(None).await
            }
            failed => failed,
        }
    }

    /// Everything before the first request, with the lobby answering meanwhile.
    async fn start(&mut self, inheritance: Option<Inheritance>) -> Result<ServingNode, NoStart> {
        let BoundServer { settings, listeners, tls, metrics, signals, announced } = self;
        let progress = StartProgress::default();
        let lobby = Lobby::open(listeners, settings, tls.clone(), metrics, &progress);
        let open = async {
            announce::older_formats(settings, announced).await;
            let opened = opening::open(settings, Environment::system(), metrics, &progress, inheritance).await;
            let node = opened.map_err(|error| NoStart::of(error, settings, Vec::new()))?;
            // A self-signed certificate is kept in the data directory, which is locked from here on.
            let tls = tls.load().map_err(NoStart::Refused)?;
            let wired = WiredNode::new(node, settings, metrics);
            lobby.learn(wired.services.clone());
            let arrived = wired.node.arrive(settings.advertise_client_urls.clone()).await;
            arrived.map_err(|error| NoStart::of(error, settings, wired.node.heard_urls()))?;
            if let Some(password) = &settings.root_password {
                root_user::provide(&wired.node, password, settings.passwords).await.map_err(NoStart::Refused)?;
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
                lobby.close().await;
                return Err(why);
            }
        };
        announced.call_once(|| announce::starting(settings));
        announce::opened(&settings.data_dir, wired.node.keyspace());
        let (entrance, early) = lobby.admit_all();
        let serving = wired.serve(settings, metrics, entrance, tls, Some(early));
        listeners.iter().map(Listener::endpoint).for_each(announce::listening);
        if let Err(error) = ready::tell("READY=1") {
            warn!(%error, "cannot tell the supervisor that the server is ready");
        }
        Ok(serving)
    }
}

impl NoStart {
    fn of(error: StartError, settings: &Settings, heard_urls: Vec<String>) -> NoStart {
        if let Some(reason) = settings.node.reason_to_rejoin(&settings.data_dir, &error) {
            return NoStart::Unfit(reason);
        }
        match error {
            StartError::Departed(Departure::Behind) => NoStart::Behind(heard_urls),
            other => NoStart::Refused(format!("cannot open {}: {other}", settings.data_dir.display())),
        }
    }
}

/// Waits until a request has met damage that `--rejoin` mends, and the others can do without this member. Until then
/// it serves its sound keys.
async fn damage_to_replace(node: &Node, settings: &Settings) -> String {
    let damage = notice::damage().await;
    let Some(reason) = settings.node.reason_to_rejoin(&settings.data_dir, &damage.into()) else {
        return std::future::pending().await;
    };
    while !node.can_be_spared().await {
        tokio::time::sleep(SPARING_INTERVAL).await;
    }
    reason
}

/// The open reports a directory that cannot be read.
fn is_member(settings: &Settings) -> bool {
    MemberDirectory::exists(&settings.data_dir, &Environment::system()).unwrap_or_default()
}
