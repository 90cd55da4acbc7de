//! The start of a member: it founds a cluster, joins one, turns a single node into one, or goes on.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::{ClusterHandle, MemberTable, NodeSettings, RaftStore, SharedLog, TICKS_PER_HEARTBEAT};
use futures_util::stream;
use storage::log::Log;
use storage::{Environment, Error, Keyspace, LogId, MemberDirectory, MemberId, Options, Position};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use super::cluster_clock::ClusterClock;
use super::dial;
use super::membership::Membership;
use super::peer_server;
use super::peers::Peers;
use super::protocol::{KeysHash, LARGE_BYTES, PacketStream, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal};
use super::settings::{MemberSettings, cluster_id};
use super::start_error::StartError;
use crate::auth::{TokenSettings, Tokens};
use crate::edge::{self, Doors, Tls};
use crate::metrics::Metrics;

/// A member that is too far behind starts again with this variable.
pub(crate) const FETCH_STATE: &str = "STERNPOST_FETCH_STATE";
/// How long a member asks for the state before it gives up, and how long each piece may take.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// What a start needs beside the settings of a member.
pub(crate) struct Opening<'a> {
    pub(crate) dir: &'a Path,
    pub(crate) options: Options,
    pub(crate) environment: &'a Environment,
    pub(crate) tokens: TokenSettings,
    pub(crate) metrics: Arc<Metrics>,
    /// Hashes the keys at a revision. Blocks.
    pub(crate) hash: fn(&Keyspace, i64) -> Option<KeysHash>,
}

/// Opens the directory as a member's and serves the peer URLs until the process ends. Blocks; needs a runtime.
pub(crate) fn start(opening: Opening<'_>, mut settings: MemberSettings) -> Result<Arc<Membership>, StartError> {
    let Opening { dir, options, environment, tokens, metrics, hash } = opening;
    let tail_bytes = 2 * options.recent_bytes as u64;
    // The lock rewrites the directory of a single node, and a start that is refused must change nothing.
    if MemberDirectory::is_single_node(dir, environment)? {
        check_conversion(&settings)?;
    }
    let clock = Arc::new(ClusterClock::new(Arc::clone(&environment.clock)));
    let environment = &Environment { clock: clock.clone(), ..environment.clone() };
    let directory = MemberDirectory::lock(dir, options, environment)?;
    // A port in use must not leave a founded cluster or certificates behind. Others would wait at a port that is not served yet.
    drop(bind(&settings)?);
    let tls = load_tls(&settings).map_err(StartError::Refused)?;
    settings.trust.rules.clone_from(&tls);
    let MemberStart { directory, store, own, .. } = MemberStart::new(directory, &settings)?.prepare()?;
    let listeners = bind(&settings)?;
    let ticks = settings.election.as_micros() / (settings.heartbeat / TICKS_PER_HEARTBEAT).as_micros();
    let node = NodeSettings { id: own.from, election_ticks: usize::try_from(ticks).unwrap_or(usize::MAX), tail_bytes };
    let id = LogId(own.cluster);
    let peers = Arc::new(Peers::new(settings, own, store.clone(), metrics, clock));
    let handle = ClusterHandle::start(node, store.clone(), Arc::clone(&peers).sender())?;
    peers.handle.get_or_init(|| handle.clone());
    let keyspace = directory.open(Box::new(SharedLog { id, store, member: Some(handle.clone()) }))?;
    let tokens = Arc::new(Tokens::new(tokens, node.id));
    let limits = peers.settings.limits.clone();
    let member = Arc::new(Membership { keyspace, view: handle.view(), handle, tokens, peers, hash });
    for listener in &listeners {
        info!(address = %listener.endpoint(), member = format_args!("{:x}", node.id.0), "waiting for a majority of members");
    }
    let doors = Doors::for_members(peer_server::routes(Arc::clone(&member)));
    tokio::spawn(
        async move { edge::serve(listeners, doors, tls, limits, watch::Sender::new(false).subscribe()).await },
    );
    tokio::spawn(Arc::clone(&member).tick());
    tokio::spawn(Arc::clone(&member).report());
    if let Some(interval) = member.peers.settings.compare_interval {
        tokio::spawn(Arc::clone(&member).compare_every(interval));
    }
    Ok(member)
}

/// Every reason not to turn a single node into a member that can be known without its directory.
fn check_conversion(settings: &MemberSettings) -> Result<(), StartError> {
    check_alone(settings)?;
    if let Some(tls) = &settings.tls {
        tls.check().map_err(StartError::Refused)?;
        settings.trust.config().map_err(StartError::Refused)?;
    }
    bind(settings).map(drop)
}

fn bind(settings: &MemberSettings) -> Result<Vec<edge::Listener>, StartError> {
    Handle::current().block_on(edge::bind(&settings.listen)).map_err(StartError::Refused)
}

fn check_alone(settings: &MemberSettings) -> Result<(), StartError> {
    if settings.initial_cluster.len() > 1 {
        return Err(StartError::refused(
            "it is the directory of a single node: start it alone with --replicated, then add the other members, each with an empty directory",
        ));
    }
    Ok(())
}

fn load_tls(settings: &MemberSettings) -> Result<Option<Arc<Tls>>, String> {
    if settings.listen.iter().any(|endpoint| !endpoint.tls) || settings.trust.authorities.is_none() {
        warn!("peer URLs without mutual TLS: everybody who reaches them can read and write everything");
    }
    let Some(tls) = settings.tls.clone() else { return Ok(None) };
    settings.trust.config()?;
    Tls::load(tls).map(|tls| Some(Arc::new(tls)))
}

/// Turns the last member of a cluster into a single node; with `force` any member. Blocks.
pub(crate) fn leave_cluster(opening: &Opening<'_>, force: bool) -> Result<(), StartError> {
    let directory = MemberDirectory::lock(opening.dir, opening.options.clone(), opening.environment)?;
    let store = RaftStore::open(directory.open_records()?)?;
    let (cluster, id) = directory.ids();
    if !force && !store.table().members.keys().eq([&id]) {
        return Err(StartError::refused("--replicated=false: the cluster has other members; remove them first"));
    }
    store.start_at(directory.flushed()?.ok_or_else(|| StartError::refused("base.redb is missing"))?)?;
    store.force_alone(id)?;
    directory.become_single(Box::new(SharedLog { id: LogId(cluster), store, member: None }))?;
    info!("this member is a single node from now on");
    Ok(())
}

struct MemberStart<'a> {
    settings: &'a MemberSettings,
    directory: MemberDirectory,
    store: RaftStore,
    own: PeerGreeting,
}

impl<'a> MemberStart<'a> {
    fn new(directory: MemberDirectory, settings: &'a MemberSettings) -> Result<Self, StartError> {
        let advice = |error| match error {
            Error::Corrupt { .. } => {
                StartError::refused(format!("{error}; remove the member, and add it again with an empty directory"))
            }
            other => other.into(),
        };
        let log = directory.open_records().map_err(advice)?;
        let (cluster, from) = directory.ids();
        let own = PeerGreeting { cluster, from, directory: log.id().0, ..PeerGreeting::default() };
        Ok(MemberStart { settings, directory, store: RaftStore::open(log).map_err(advice)?, own })
    }

    fn prepare(mut self) -> Result<Self, StartError> {
        let is_behind = std::env::var_os(FETCH_STATE).is_some();
        let can_go_on = self.directory.flushed()?.is_some_and(|flushed| flushed >= self.store.trimmed());
        if !self.directory.is_member() {
            match (self.directory.is_new(), self.settings.joins) {
                (true, false) => self.found()?,
                (true, true) => self.join()?,
                (false, _) => self.convert()?,
            }
            self.directory.become_member(self.own.cluster, self.own.from)?;
        } else if is_behind || !can_go_on {
            match self.fetch(self.store.table(), if can_go_on { Duration::ZERO } else { JOIN_TIMEOUT }) {
                // The others may need this member's vote. The leader will say again that it is behind.
                Err(StartError::Refused(why)) if self.directory.flushed()? >= Some(self.store.trimmed()) => {
                    warn!("{why}")
                }
                fetched => fetched?,
            }
        }
        self.store.start_at(self.directory.flushed()?.unwrap_or_default())?;
        if self.settings.force_new_cluster && !is_behind {
            let position = self.store.force_alone(self.own.from)?;
            warn!(%position, "--force-new-cluster: all other members are removed, and writes after this position are lost; drop the flag");
        }
        Ok(self)
    }

    fn found(&mut self) -> Result<(), StartError> {
        let settings = self.settings;
        if settings.initial_cluster.get(&settings.name) != Some(&settings.peer_urls) {
            let own =
                settings.peer_urls.iter().map(|url| format!("{}={url}", settings.name)).collect::<Vec<_>>().join(",");
            return Err(StartError::refused(format!(
                "--initial-cluster must name this member as --name and --initial-advertise-peer-urls do: {own}"
            )));
        }
        let table = MemberTable::founding(
            settings.initial_cluster.values().map(|urls| (settings.founder_id(urls), urls.clone())),
        );
        self.own.cluster = cluster_id(table.voters());
        self.own.from = settings.founder_id(&settings.peer_urls);
        for (to, url) in self.others(&table) {
            // The others may start later.
            drop(self.ask(to, &url, &PeerQuestion::Members, settings.election)?);
        }
        Ok(self.store.found(Position(0), table)?)
    }

    fn convert(&self) -> Result<(), StartError> {
        check_alone(self.settings)?;
        let table = MemberTable::founding([(self.own.from, self.settings.peer_urls.clone())]);
        info!(
            "this single node becomes a cluster of one; earlier releases open its directory only after a start with --replicated=false"
        );
        Ok(self
            .store
            .found(self.directory.flushed()?.ok_or_else(|| StartError::refused("base.redb is missing"))?, table)?)
    }

    fn join(&mut self) -> Result<(), StartError> {
        let own = &self.settings.peer_urls;
        let mut reasons = Vec::new();
        self.own.cluster = 0;
        for url in self.settings.initial_cluster.values().flatten().filter(|url| !own.contains(url)) {
            let why = match self.ask(MemberId(0), url, &PeerQuestion::Members, 3 * self.settings.election)? {
                Ok((PeerAnswer::Members { cluster, table, .. }, _)) => {
                    match table.members.iter().find(|(_, row)| row.peer_urls == *own) {
                        Some((id, _)) => {
                            self.own.cluster = cluster;
                            self.own.from = *id;
                            return self.fetch(table, JOIN_TIMEOUT);
                        }
                        None => {
                            format!("the cluster has no member at {}; add it with etcdctl member add", own.join(","))
                        }
                    }
                }
                other => format!("{url}: {}", other.err().unwrap_or_default()),
            };
            reasons.push(why);
        }
        reasons.dedup();
        let why = if reasons.is_empty() {
            "--initial-cluster names no other member; is the volume mounted?".into()
        } else {
            reasons.join("; ")
        };
        Err(StartError::refused(format!(
            "it holds no keyspace, and --initial-cluster-state=existing cannot join: {why}"
        )))
    }

    /// Fetches the state, from the leader if it answers: only the leader can keep the log meanwhile.
    fn fetch(&self, mut table: MemberTable, patience: Duration) -> Result<(), StartError> {
        let begun = Instant::now();
        let mut why = "there is no other member".to_owned();
        loop {
            let mut first = None;
            for (to, url) in self.others(&table) {
                if let Ok((PeerAnswer::Members { leader, table: told, .. }, _)) =
                    self.ask(to, &url, &PeerQuestion::Members, self.settings.election)?
                    && told.edition >= table.edition
                {
                    first = leader.or(first);
                    table = told;
                }
            }
            let mut others = self.others(&table);
            others.sort_by_key(|(id, _)| Some(*id) != first);
            for (to, url) in &others {
                match self
                    .ask(*to, url, &PeerQuestion::State, JOIN_TIMEOUT)?
                    .and_then(|(first, rest)| self.receive(first, rest))
                {
                    Ok(()) => {
                        info!(from = url, position = %self.store.trimmed(), "fetched the state of another member");
                        return Ok(());
                    }
                    Err(failure) => why = format!("{url}: {failure}"),
                }
            }
            if others.is_empty() || begun.elapsed() >= patience {
                return Err(StartError::refused(format!("no member sends its state: {why}")));
            }
            std::thread::sleep(self.settings.election / 2);
        }
    }

    fn receive(&self, first: PeerAnswer, mut rest: PacketStream) -> Result<(), String> {
        let point = match first {
            PeerAnswer::Point(point)
                if point.index >= self.store.committed().0 && point.table.members.contains_key(&self.own.from) =>
            {
                point
            }
            _ => return Err("it has no newer state".to_owned()),
        };
        let pieces = std::iter::repeat_with(|| match within(JOIN_TIMEOUT, rest.next(LARGE_BYTES)) {
            Ok(PeerAnswer::Piece(piece)) => Ok(piece),
            other => Err(Error::Io { doing: "receiving".into(), reason: other.err().unwrap_or_default() }),
        });
        let arrived = |position: Position| match position.0 == point.index {
            true => self.store.go_on_from(point),
            false => {
                Err(Error::LogMismatch { position, reason: format!("the state was announced for {}", point.index) })
            }
        };
        self.directory.receive(pieces, arrived).map_err(|error| error.to_string())
    }

    fn others(&self, table: &MemberTable) -> Vec<(MemberId, String)> {
        let others = table.members.iter().filter(|(id, _)| **id != self.own.from);
        others.flat_map(|(id, row)| row.peer_urls.iter().map(|url| (*id, url.clone()))).collect()
    }

    /// The outer error ends the start; the inner one concerns this URL alone.
    fn ask(
        &self,
        to: MemberId,
        url: &str,
        question: &PeerQuestion,
        patience: Duration,
    ) -> Result<Result<(PeerAnswer, PacketStream), String>, StartError> {
        let answer = within(patience, async {
            let greeting = PeerGreeting { to, ..self.own.clone() };
            let mut answers =
                dial::call(dial::channel(url, self.settings)?, greeting, question, stream::empty()).await?;
            Ok((answers.next(LARGE_BYTES).await?, answers))
        });
        match answer {
            Ok((PeerAnswer::Refused(PeerRefusal::OtherCluster), _)) if !self.directory.is_member() => {
                Err(StartError::refused(format!(
                    "{url} belongs to another cluster: compare --initial-cluster and --initial-cluster-token"
                )))
            }
            Ok((PeerAnswer::Refused(refusal), _)) => refusal
                .departure()
                .map(StartError::from)
                .map_or(Ok(Err(format!("it refuses this member: {refusal}"))), Err),
            other => Ok(other),
        }
    }
}

fn within<T>(patience: Duration, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    Handle::current().block_on(timeout(patience, work)).map_err(|_| "no answer in time")?
}
