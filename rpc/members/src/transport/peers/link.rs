//! Sends Raft's messages to one member over two connections, or *lanes*, so that no heartbeat waits behind log entries.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use cluster::PeerMessage;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use storage::MemberId;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tracing::warn;

use super::Peers;
use crate::protocol::Lane;
use crate::transport::dial_error::DialError;
use crate::transport::eager_task::{EagerHandle, EagerTask};
use crate::transport::lane_stream::{self, LaneTarget};

/// The most Raft messages that may be queued in one lane; more are dropped. Raft's own flow control limits the log
/// entries among them.
pub(super) const WAITING_MAX: usize = 4096;
/// The most messages that are sent as one chunk.
const TOGETHER_MAX: usize = 16;
/// The Raft thread itself sends messages with up to this many bytes of entries. Larger ones would delay its fsync.
const EAGER_BYTES_MAX: usize = 16 << 10;

/// The lanes to a member, and the task that runs them.
type Link = (Arc<Lanes>, JoinHandle<()>);

#[derive(Default)]
pub(super) struct OpenLinks(Mutex<BTreeMap<MemberId, Link>>);

impl fmt::Debug for OpenLinks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.lock().keys()).finish()
    }
}

/// Both lanes to a member. Both end when the lane for signals fails.
pub(super) struct Lanes {
    pub(super) signals: LaneEntrance,
    pub(super) entries: LaneEntrance,
}

/// The sending end of a lane's queue, into which Raft puts its messages for one member.
#[derive(Clone)]
pub(super) struct LaneEntrance {
    pub(super) queue: mpsc::Sender<PeerMessage>,
    pub(super) connection: EagerHandle,
}

/// The receiving end of a lane's queue, whose messages the connection's task writes to the socket.
struct LaneExit {
    lane: Lane,
    waiting: mpsc::Receiver<PeerMessage>,
    task: Arc<EagerTask>,
}

fn open_lane(lane: Lane, runtime: &Handle) -> (LaneEntrance, LaneExit) {
    let (queue, waiting) = mpsc::channel(WAITING_MAX);
    let task = EagerTask::new(runtime.clone());
    (LaneEntrance { queue, connection: task.handle() }, LaneExit { lane, waiting, task })
}

impl LaneEntrance {
    /// Queues the messages. Returns false if one was dropped.
    fn send(&self, messages: Vec<PeerMessage>) -> bool {
        if messages.is_empty() {
            return true;
        }
        let is_small = messages.iter().map(PeerMessage::entry_bytes).sum::<usize>() <= EAGER_BYTES_MAX;
        let queue = || messages.into_iter().all(|message| self.queue.try_send(message).is_ok());
        if is_small { self.connection.run_after(queue) } else { queue() }
    }
}

impl Peers {
    /// Returns the function through which Raft sends its messages to a member. That function returns false if it has
    /// dropped a message.
    pub(crate) fn sender(self: Arc<Self>) -> impl FnMut(MemberId, Vec<PeerMessage>) -> bool + Send + use<> {
        let runtime = Handle::current();
        move |to, messages| {
            let link = self.return_path(to).map_or_else(|| self.link_to(to, &runtime), Arc::new);
            let (entries, signals): (Vec<_>, _) = messages.into_iter().partition(PeerMessage::belongs_with_entries);
            // Drop log entries until a call has reached this process at its peer URLs. Until then it may be running on
            // a copy of the only voter's directory. It would elect itself, and overwrite the log of a learner.
            let has_sent_entries = if self.was_reached() { link.entries.send(entries) } else { entries.is_empty() };
            link.signals.send(signals) && has_sent_entries
        }
    }

    /// Returns the two lanes to the member `to`, and opens them if necessary. Each answered probe calls this too, so
    /// that the lanes are already open at an election, which then needs no handshake.
    pub(super) fn link_to(self: &Arc<Self>, to: MemberId, runtime: &Handle) -> Arc<Lanes> {
        let mut links = self.links.0.lock();
        links.retain(|_, (_, task)| !task.is_finished());
        Arc::clone(&links.entry(to).or_insert_with(|| self.open_link(to, runtime)).0)
    }

    fn open_link(self: &Arc<Self>, to: MemberId, runtime: &Handle) -> Link {
        let (signals, signals_exit) = open_lane(Lane::Signals, runtime);
        let (entries, entries_exit) = open_lane(Lane::Entries, runtime);
        (Arc::new(Lanes { signals, entries }), runtime.spawn(Arc::clone(self).run_link(to, signals_exit, entries_exit)))
    }

    async fn run_link(self: Arc<Self>, to: MemberId, signals: LaneExit, entries: LaneExit) {
        let turn = self.url_turn(to);
        let Err(why) = tokio::select! {
            biased;
            ended = self.run_lane(to, signals) => ended,
            never = self.keep_entries_lane(to, entries) => Ok(never),
        };
        self.pause_after_failure(to, turn, why).await;
    }

    /// Reconnects the lane for entries whenever it fails, and leaves the lane for signals open. On a path with a wrong
    /// MTU, only large packets are lost, so heartbeats still pass. A closed lane for signals could not reconnect there,
    /// because a post-quantum TLS handshake needs large packets too.
    async fn keep_entries_lane(&self, to: MemberId, mut exit: LaneExit) -> Infallible {
        loop {
            let turn = self.url_turn(to);
            let Err(why) = self.run_lane(to, exit).await;
            self.pause_after_failure(to, turn, why).await;

            let (entries, next) = open_lane(Lane::Entries, &Handle::current());
            if let Some((lanes, _)) = self.links.0.lock().get_mut(&to) {
                *lanes = Arc::new(Lanes { signals: lanes.signals.clone(), entries });
            }
            exit = next;
        }
    }

    /// Reports the failure of a lane, and waits until it may connect again.
    async fn pause_after_failure(&self, to: MemberId, turn: usize, why: DialError) {
        self.handle.get().inspect(|handle| handle.report_broken_link(to));
        self.metrics.peers.failed(to);
        self.try_next_url(to, turn);
        let is_news = {
            let mut known = self.known();
            let before = &mut known.entry(to).or_default().failure;
            let is_news = before.as_ref().is_none_or(|before| why.adds_to(before));
            if is_news {
                *before = Some(why.clone());
            }
            is_news
        };
        if is_news {
            warn!(member = %self.label(to), why = why.to_string(), "a member cannot be reached");
        }
        tokio::time::sleep(self.settings.heartbeat / 2).await;
    }

    async fn run_lane(
        &self,
        to: MemberId,
        LaneExit { lane, waiting, task }: LaneExit,
    ) -> Result<Infallible, DialError> {
        let (url, greeting) = self.address(to)?;
        let sent = self.metrics.peers.sent(to);
        let packets = stream::unfold(waiting, next_packets);
        let packets = packets.inspect(move |bytes| sent.inc_by(bytes.len() as u64));

        lane_stream::send_all(LaneTarget { url: &url, greeting, lane, settings: &self.settings }, &task, packets).await
    }
}

/// Waits for a message in `waiting`, and encodes it and those queued behind it, `TOGETHER_MAX` at most, as one chunk.
async fn next_packets(mut waiting: mpsc::Receiver<PeerMessage>) -> Option<(Vec<u8>, mpsc::Receiver<PeerMessage>)> {
    let mut bytes = cluster::packet(&waiting.recv().await?);
    for message in std::iter::from_fn(|| waiting.try_recv().ok()).take(TOGETHER_MAX - 1) {
        bytes.append(&mut cluster::packet(&message));
    }
    Some((bytes, waiting))
}
