//! The way out to other members: one stream of raft's messages for each, and questions on a second connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use cluster::{ClusterHandle, Departure, MemberTable, PeerMessage, RaftStore};
use futures_util::{StreamExt, stream};
use storage::MemberId;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tracing::warn;

use super::cluster_clock::ClusterClock;
use super::connection_tasks::{EagerHandle, EagerTasks};
use super::dial;
use super::protocol::{LARGE_BYTES, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal};
use super::settings::MemberSettings;
use crate::metrics::Metrics;

/// Messages that may wait for one member; more are dropped. Raft limits the entries among them.
const WAITING_MAX: usize = 4096;
/// Messages that are sent as one piece.
const TOGETHER_MAX: usize = 16;
/// Raft writes messages with up to so many bytes of entries itself. Larger ones would delay its sync.
const EAGER_BYTES_MAX: usize = 16 << 10;

/// The stream of messages to one member.
struct PeerLink {
    queue: mpsc::Sender<PeerMessage>,
    connection: EagerHandle,
    task: JoinHandle<()>,
}

/// The other members.
#[derive(Debug)]
pub(super) struct Peers {
    pub(super) settings: MemberSettings,
    /// This member, without a receiver.
    pub(super) own: PeerGreeting,
    pub(super) store: RaftStore,
    pub(super) handle: OnceLock<ClusterHandle>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) clock: Arc<ClusterClock>,
    known: Mutex<BTreeMap<MemberId, KnownPeer>>,
}

/// The facts about a member that are not in the table.
#[derive(Debug, Default)]
pub(super) struct KnownPeer {
    /// The greeting of its last stream of messages.
    pub(super) greeting: Option<PeerGreeting>,
    /// The last failure that was logged.
    pub(super) failure: String,
    /// Each failed stream moves on to the member's next URL.
    failures: usize,
    questions: Option<(String, Channel)>,
}

impl MemberSettings {
    /// As `Peers::label`, for a member that has not started yet.
    pub(super) fn label(&self, table: &MemberTable, id: MemberId) -> String {
        let Some(row) = table.members.get(&id) else { return format!("{:x}", id.0) };
        let listed = || self.initial_cluster.iter().find(|(_, urls)| **urls == row.peer_urls).map(|(name, _)| name);
        let name = row.published.as_ref().map(|own| &own.name).or_else(listed).map_or("unstarted", String::as_str);
        format!("{:x} ({name} at {})", id.0, row.peer_urls.join(","))
    }
}

impl PeerRefusal {
    /// The end of this member, if the refusal is final.
    pub(super) fn departure(self) -> Option<Departure> {
        match self {
            PeerRefusal::Removed => Some(Departure::Removed),
            PeerRefusal::OtherDirectory => Some(Departure::Forgetful),
            PeerRefusal::OtherCluster | PeerRefusal::Stranger => None,
        }
    }
}

impl Peers {
    pub(super) fn new(
        settings: MemberSettings,
        own: PeerGreeting,
        store: RaftStore,
        metrics: Arc<Metrics>,
        clock: Arc<ClusterClock>,
    ) -> Peers {
        Peers { settings, own, store, handle: OnceLock::new(), metrics, clock, known: Mutex::default() }
    }

    /// A member for a line of the log: its id, its name if that is known, and its peer URLs.
    pub(super) fn label(&self, id: MemberId) -> String {
        self.settings.label(&self.store.table(), id)
    }

    pub(super) fn known(&self) -> MutexGuard<'_, BTreeMap<MemberId, KnownPeer>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The function by which raft sends. It opens a stream to a member that has none.
    pub(super) fn sender(self: Arc<Self>) -> impl FnMut(MemberId, Vec<PeerMessage>) -> bool + Send + use<> {
        let runtime = Handle::current();
        let mut links = BTreeMap::<_, PeerLink>::new();
        move |to, messages| {
            links.retain(|_, link| !link.task.is_finished());
            let link = links.entry(to).or_insert_with(|| {
                let (queue, waiting) = mpsc::channel(WAITING_MAX);
                let tasks = EagerTasks::new(runtime.clone());
                let connection = tasks.handle();
                PeerLink { queue, connection, task: runtime.spawn(Arc::clone(&self).link(to, waiting, tasks)) }
            });
            let is_small = messages.iter().map(PeerMessage::entry_bytes).sum::<usize>() <= EAGER_BYTES_MAX;
            let queue = || messages.into_iter().all(|message| link.queue.try_send(message).is_ok());
            if is_small { link.connection.run_after(queue) } else { queue() }
        }
    }

    async fn link(self: Arc<Self>, to: MemberId, waiting: mpsc::Receiver<PeerMessage>, tasks: Arc<EagerTasks>) {
        let Err(why) = tokio::select! {
            ended = self.send_all(to, waiting, tasks.handle()) => ended,
            never = tasks.drive() => Ok(never),
        };
        drop(tasks);
        self.metrics.peers.failed(to);
        {
            let mut known = self.known();
            let known = known.entry(to).or_default();
            known.failures += 1;
            if std::mem::replace(&mut known.failure, why.clone()) != why {
                warn!(member = format_args!("{:x}", to.0), why, "a member cannot be reached");
            }
        }
        tokio::time::sleep(self.settings.heartbeat / 2).await;
    }

    async fn send_all(
        &self,
        to: MemberId,
        waiting: mpsc::Receiver<PeerMessage>,
        tasks: EagerHandle,
    ) -> Result<std::convert::Infallible, String> {
        let (url, greeting) = self.address(to)?;
        let sent = self.metrics.peers.sent(to);
        let packets = ReceiverStream::new(waiting).ready_chunks(TOGETHER_MAX).filter_map(move |messages| {
            let bytes = messages.iter().map(cluster::packet).reduce(|mut all, mut next| {
                all.append(&mut next);
                all
            });
            std::future::ready(bytes.inspect(|bytes| sent.inc_by(bytes.len() as u64)))
        });
        let mut answers =
            dial::call(dial::channel_on(tasks, &url, &self.settings)?, greeting, &PeerQuestion::Messages, packets)
                .await?;
        let PeerAnswer::Refused(refusal) = answers.next(LARGE_BYTES).await? else {
            return Err("it ended the stream".into());
        };
        if let Some((handle, departure)) = self.handle.get().zip(refusal.departure()) {
            handle.depart(departure);
        }
        Err(format!("it refuses this member: {refusal}"))
    }

    /// The answer of a member; `NotNow` if it cannot be reached.
    pub(super) async fn ask(&self, to: MemberId, question: &PeerQuestion) -> PeerAnswer {
        let asked = async {
            let (url, greeting) = self.address(to)?;
            let channel = match &mut self.known().entry(to).or_default().questions {
                Some((connected, channel)) if *connected == url => channel.clone(),
                other => other.insert((url.clone(), dial::channel(&url, &self.settings)?)).1.clone(),
            };
            dial::call(channel, greeting, question, stream::empty()).await?.next(LARGE_BYTES).await
        };
        asked.await.unwrap_or(PeerAnswer::NotNow)
    }

    /// A URL of a member, and the greeting for it.
    fn address(&self, to: MemberId) -> Result<(String, PeerGreeting), String> {
        let table = self.store.table();
        let known = self.known();
        let listed = |id| table.members.get(&id).map(|row| row.peer_urls.clone()).unwrap_or_default();
        let newer =
            known.get(&to).and_then(|known| known.greeting.as_ref()).filter(|told| told.edition > table.edition);
        let urls = newer.map_or_else(|| listed(to), |told| told.peer_urls.clone());
        let url =
            urls.get(known.get(&to).map_or(0, |known| known.failures) % urls.len().max(1)).ok_or("it has no URL")?;
        Ok((
            url.clone(),
            PeerGreeting { to, edition: table.edition, peer_urls: listed(self.own.from), ..self.own.clone() },
        ))
    }
}
