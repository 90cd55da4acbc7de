//! The thread that runs a member's Raft, and the handle through which other threads reach it.
//!
//! Waking the thread takes longer than raft's work on a message. So while the thread is idle, the caller itself handles
//! any input that needs no disk: a read, a heartbeat, new entries, an append response. Likewise, the log's writer
//! thread locks the `RaftNode` itself to report a finished write.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::wal::{Colleagues, ReadIndex, Standing};
use storage::{Clock, Error, MemberId, Position};
use tokio::sync::{mpsc, oneshot, watch};

use crate::guards::reluctant::ReluctantMembers;
use crate::message::PeerMessage;
use crate::node::{
    AskedChange, ClusterView, Departure, NodeInput, NodeSettings, RaftNode, Surroundings, WriteBlockage,
};
use crate::store::{OldEntryReader, RaftStore};
use crate::table::{ChangeRefusal, MemberChange, MemberTable};
use crate::ticker::Ticker;

/// The capacity of the input queue. When it is full, the senders of messages and reads wait.
const INPUTS_MAX: usize = 16_384;
/// The thread that reads old log entries from the disk closes its files after this long without a request.
const READER_IDLE: Duration = Duration::from_secs(1);

/// A handle to a running member's Raft; clones share it. The Raft thread ends when the last clone is dropped.
#[derive(Clone)]
pub struct ClusterHandle {
    inputs: mpsc::Sender<NodeInput>,
    shared: Arc<SharedState>,
    cell: Arc<NodeCell>,
}

/// The Raft node behind its lock, with the inputs that it has yet to handle.
struct NodeCell {
    /// The Raft node, with its links to the network and the helper threads; `None` once the member has stopped.
    node: Mutex<Option<(RaftNode, ThreadSurroundings)>>,
    /// The number of queued inputs that the Raft thread has yet to handle. While it is not zero, `try_here` handles no
    /// input on a caller's thread.
    queued: AtomicUsize,
    /// Inputs that found the queue full and must not be lost. The thread takes them with its next batch.
    overflow: Mutex<Vec<NodeInput>>,
    /// The proposals that the Raft thread has yet to handle, in order. They wait outside the input queue so that
    /// `withdraw_proposals` can drop them: while the disk hangs, their clients may give up.
    proposals: Mutex<Vec<NodeInput>>,
    /// The timer that tells the Raft thread when to tick. It is weak because the future of `keep_time` owns it.
    ticker: Mutex<Weak<Mutex<Ticker>>>,
}

/// The state that the Raft thread shares with all handles, which use it without the Raft node's lock.
struct SharedState {
    store: RaftStore,
    view: watch::Sender<ClusterView>,
    departure: watch::Sender<Option<Departure>>,
    wake: OnceLock<Box<dyn Fn() + Send + Sync>>,
    broken_links: AtomicU64,
    lease_grace: Mutex<Duration>,
    newest_term: AtomicU64,
    write_blockage: Mutex<Option<WriteBlockage>>,
    reluctant: ReluctantMembers,
    absent: Arc<Mutex<BTreeSet<MemberId>>>,
}

struct ThreadSurroundings {
    shared: Arc<SharedState>,
    send: Box<dyn FnMut(MemberId, Vec<PeerMessage>) -> bool + Send>,
    committed: Position,
    /// Asks the reader thread for the old log entries from a given index on. That thread ends when this sender is
    /// dropped.
    orders: Sender<u64>,
    /// Asks the writer thread to write and fsync the queued entries. That thread ends when this sender is dropped.
    writes: Sender<()>,
}

impl Surroundings for ThreadSurroundings {
    fn send(&mut self, to: MemberId, messages: Vec<PeerMessage>) -> bool {
        (self.send)(to, messages)
    }

    fn write_beside(&mut self) {
        self.writes.send(()).expect("the writer ends after the node");
    }

    fn read_ahead(&mut self, first: u64) -> bool {
        self.orders.send(first).is_ok()
    }

    fn changed(&mut self, view: &ClusterView) {
        let is_new = self.shared.view.send_if_modified(|old| std::mem::replace(old, view.clone()) != *view);
        let committed = self.shared.store.committed();
        if std::mem::replace(&mut self.committed, committed) != committed || is_new {
            self.shared.wake.get().iter().for_each(|wake| wake());
        }
    }
}

impl ClusterHandle {
    /// Starts the Raft thread and its writer and reader threads. `send` passes Raft messages to another member. It must
    /// not block, and returns false if it drops a message.
    pub fn start(
        settings: NodeSettings,
        store: RaftStore,
        send: impl FnMut(MemberId, Vec<PeerMessage>) -> bool + Send + 'static,
    ) -> Result<ClusterHandle, Departure> {
        let node = RaftNode::new(settings, store.clone())?;
        let view = watch::Sender::new(node.view.clone());
        let (inputs, received) = mpsc::channel(INPUTS_MAX);
        let (orders, ordered) = channel();
        let (writes, to_write) = channel();
        let reader = OldEntryReader::new(store.clone());
        let of_writer = store.clone();
        let shared = Arc::new(SharedState {
            store,
            view,
            departure: watch::Sender::new(None),
            wake: OnceLock::new(),
            broken_links: AtomicU64::new(0),
            lease_grace: Mutex::default(),
            newest_term: AtomicU64::new(node.raw.raft.term),
            write_blockage: Mutex::default(),
            reluctant: node.reluctant.clone(),
            absent: Arc::clone(&node.absent),
        });
        let around = ThreadSurroundings {
            shared: Arc::clone(&shared),
            send: Box::new(send),
            committed: Position(0),
            orders,
            writes,
        };
        let node = Mutex::new(Some((node, around)));
        let cell = Arc::new(NodeCell {
            node,
            queued: AtomicUsize::new(0),
            overflow: Mutex::default(),
            proposals: Mutex::default(),
            ticker: Mutex::default(),
        });
        let reports_to = Arc::downgrade(&cell);
        spawn("raft-writer", move || write_log(&of_writer, &to_write, &reports_to))?;

        let of_thread = Arc::clone(&cell);
        spawn("raft", move || run(&of_thread, received))?;

        let of_reader = Arc::downgrade(&cell);
        spawn("raft-reader", move || read_old_entries(reader, &ordered, &of_reader))?;
        Ok(ClusterHandle { inputs, shared, cell })
    }

    /// Returns this member's Raft log.
    pub fn store(&self) -> &RaftStore {
        &self.shared.store
    }

    /// Subscribes to this member's view of the cluster.
    pub fn view(&self) -> watch::Receiver<ClusterView> {
        self.shared.view.subscribe()
    }

    /// Waits until the member has to stop, and returns the reason. A disk write of entries that the member has not yet
    /// acknowledged may still be running when this returns.
    pub async fn departed(&self) -> Departure {
        let mut departure = self.shared.departure.subscribe();
        let found = departure.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        found.expect("`self` has the sender")
    }

    /// Stops this member's Raft without changing the membership. `departed` then returns `departure` as the reason.
    pub fn depart(&self, departure: Departure) {
        self.shared.departure.send_replace(Some(departure));
    }

    /// Advances Raft's clock by one tick.
    pub async fn tick(&self) {
        self.submit(NodeInput::Tick).await;
    }

    /// Makes the Raft thread tick by itself, once per `period`, until the future is dropped.
    pub async fn keep_time(self, clock: Arc<dyn Clock>, period: Duration) {
        let ticker = Arc::new(Mutex::new(Ticker::new(clock, period)));
        *self.cell.ticker.lock() = Arc::downgrade(&ticker);

        self.tick().await;
        std::future::pending::<()>().await;
    }

    /// Passes a Raft `message` received from the member `from` to this member's Raft.
    pub async fn deliver(&self, from: MemberId, message: PeerMessage) {
        self.submit(NodeInput::Message(from, message)).await;
    }

    /// Reports that the connection to the member `to` has broken. If `to` is the leader, a write that awaits its commit
    /// is proposed again at once. Otherwise, nothing happens.
    pub fn report_broken_link(&self, to: MemberId) {
        if self.standing().leader == Some(to) {
            self.submit_without_waiting(NodeInput::LinkBroken);
            self.shared.broken_links.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Sets [`Colleagues::lease_grace`]: the time by which a new leader extends every lease, because the previous
    /// leader may still be renewing it.
    pub fn set_lease_grace(&self, grace: Duration) {
        *self.shared.lease_grace.lock() = grace;
    }

    /// Returns the highest Raft term that this member has heard of. It can be ahead of the term in `view`, which shows
    /// a term only after that term is fsynced.
    pub fn newest_term(&self) -> u64 {
        self.shared.newest_term.load(Ordering::SeqCst)
    }

    /// Why this member's writes do not commit although it knows a leader; `None` if nothing blocks them.
    pub fn write_blockage(&self) -> Option<WriteBlockage> {
        *self.shared.write_blockage.lock()
    }

    /// The members that avoid the leadership. Add this member to the set to make it reluctant.
    pub fn reluctant(&self) -> &ReluctantMembers {
        &self.shared.reluctant
    }

    /// Records the `members` that this member cannot reach. From them, a follower works out whether it reaches a quorum
    /// that excludes the leader, and tells the leader. A leader whose writes do not commit steps down only if some
    /// follower reaches such a quorum, and so could replace it.
    pub fn set_absent(&self, members: BTreeSet<MemberId>) {
        *self.shared.absent.lock() = members;
    }

    /// Proposes `change` for the member `id`, and returns the new table of members once it is committed. Fails with
    /// `NotNow` if this member is not the leader.
    pub async fn change(&self, id: MemberId, change: MemberChange) -> Result<MemberTable, ChangeRefusal> {
        self.ask_for(AskedChange { id, change, successor: None }).await
    }

    /// Removes the member `old` and adds the learner `new` with the peer URLs of `old`, in one membership change, if
    /// this member leads. Returns the committed table. Errors: those of a removal; `UrlsTaken` while `old` still sends
    /// messages.
    pub async fn swap(&self, old: MemberId, new: MemberId) -> Result<MemberTable, ChangeRefusal> {
        self.ask_for(AskedChange { id: old, change: MemberChange::Remove, successor: Some(new) }).await
    }

    async fn ask_for(&self, asked: AskedChange) -> Result<MemberTable, ChangeRefusal> {
        let (reply, outcome) = oneshot::channel();
        self.submit(NodeInput::Change(asked, reply)).await;
        outcome.await.unwrap_or(Err(ChangeRefusal::NotNow))
    }

    /// Begins a leadership transfer to the member `to`. With `None`, it chooses the live voter with the longest log,
    /// but prefers one that keeps up and does not avoid the leadership. Does not wait: watch `view` for the new leader.
    pub async fn hand_over(&self, to: Option<MemberId>) {
        self.submit(NodeInput::HandOver(to)).await;
    }

    /// Begins a resync: durably marks the database file as differing from the quorum's, keeps log, term and vote, and
    /// stops the member with [`Departure::Behind`]. The mark survives restarts until a snapshot from another member
    /// replaces the file. A cluster's only voter stops with [`Departure::Failed`] instead.
    pub fn start_over(&self, reason: impl Into<String>) {
        self.submit_without_waiting(NodeInput::StartOver(reason.into()));
    }

    /// True while the volume has no space for the log. The view shows no leader meanwhile.
    pub fn is_out_of_room(&self) -> bool {
        self.shared.store.is_out_of_space()
    }

    /// Asks the Raft thread to drop the old entries that the log keeps only for other members, even for one that is
    /// fetching a snapshot. Call this when the volume has no space for the database file. Members that lag then need a
    /// snapshot. If the log itself runs out of space, it drops those entries without this call.
    pub fn shed_log(&self) {
        self.submit_without_waiting(NodeInput::ShedLog);
    }

    /// Queues `input` for the Raft thread, and never waits: if the queue is full, the input goes to `overflow`. For
    /// rare inputs only.
    pub(crate) fn submit_without_waiting(&self, input: NodeInput) {
        match self.inputs.try_reserve() {
            Ok(slot) => self.enqueue(slot, input),
            Err(_) => self.cell.overflow.lock().push(input),
        }
    }

    pub(crate) async fn submit(&self, input: NodeInput) {
        // An input for a thread that has ended is dropped. `departed` reports why it has ended.
        if let Some(input) = self.try_here(input)
            && let Ok(slot) = self.inputs.reserve().await
        {
            self.enqueue(slot, input);
        }
    }

    fn enqueue(&self, slot: mpsc::Permit<'_, NodeInput>, input: NodeInput) {
        self.cell.queued.fetch_add(1, Ordering::SeqCst);
        slot.send(input);
    }

    /// Handles `input` on the caller's thread and returns `None`, if the Raft node is idle and `input` needs no disk.
    /// Otherwise returns `input`, for the caller to queue.
    fn try_here(&self, input: NodeInput) -> Option<NodeInput> {
        let Some(mut running) = self.cell.node.try_lock() else { return Some(input) };
        let is_idle = self.cell.queued.load(Ordering::SeqCst) == 0;
        if !is_idle || !running.as_ref().is_some_and(|(node, _)| node.needs_no_disk(&input)) {
            return Some(input);
        }

        // First handle the ticks that have elapsed while the Raft thread slept. If they came after a leader's message,
        // they would advance the election timer as if the leader had been silent since then.
        let ticks = self.cell.ticker.lock().upgrade().map_or(0, |ticker| ticker.lock().take_early());
        work_on(&mut running, (0..ticks).map(|_| NodeInput::Tick).chain([input]));
        None
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    spawned.map(drop).map_err(|error| Error::io(format!("start the {name} thread"), &error))
}

/// The writer thread: fsyncs the log while Raft goes on. `cell` is weak, because dropping the node ends this thread.
fn write_log(store: &RaftStore, orders: &Receiver<()>, cell: &Weak<NodeCell>) {
    while orders.recv().is_ok() {
        store.write_ordered();

        let Some(cell) = cell.upgrade() else { return };
        work_on(&mut cell.node.lock(), [NodeInput::Written]);
    }
}

/// The reader thread: reads old entries from the disk. `cell` is weak, because dropping the node ends this thread.
fn read_old_entries(mut reader: OldEntryReader, orders: &Receiver<u64>, cell: &Weak<NodeCell>) {
    while let Ok(mut first) = orders.recv() {
        loop {
            reader.read(first);

            let Some(cell) = cell.upgrade() else { return };
            work_on(&mut cell.node.lock(), [NodeInput::EntriesRead]);
            drop(cell);

            let Ok(next) = orders.recv_timeout(READER_IDLE) else { break };
            first = next;
        }
        reader.rest();
    }
}

/// Passes `inputs` to the Raft node, and then lets it act on them. Sets `running` to `None` if the member has stopped.
fn work_on(running: &mut Option<(RaftNode, ThreadSurroundings)>, inputs: impl IntoIterator<Item = NodeInput>) {
    running.take_if(|(_, around)| around.shared.departure.borrow().is_some());
    let Some((node, around)) = running else { return };

    let handled = inputs.into_iter().try_for_each(|input| node.handle(input));
    around.shared.newest_term.fetch_max(node.raw.raft.term, Ordering::SeqCst);
    if let Err(departure) = handled.and_then(|()| node.advance(around)) {
        around.shared.departure.send_replace(Some(departure));
        *running = None;
        return;
    }
    *around.shared.write_blockage.lock() = node.write_blockage();
}

/// The Raft thread: handles the inputs that may wait for the disk, and those that found the node busy.
fn run(cell: &NodeCell, mut inputs: mpsc::Receiver<NodeInput>) {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut batch = Vec::new();
    loop {
        let mut running = cell.node.lock();
        cell.queued.fetch_sub(batch.len(), Ordering::SeqCst);
        // Keep at most one queued tick per batch. Ticks pile up while this member hangs, and Raft would take them for a
        // time in which the other members were silent.
        let mut ticked = false;
        batch.retain(|input| !matches!(input, NodeInput::Tick) || !std::mem::replace(&mut ticked, true));
        batch.append(&mut cell.overflow.lock());
        batch.append(&mut cell.proposals.lock());

        let ticker = cell.ticker.lock().upgrade();
        let ticks = ticker.as_ref().map_or(0, |ticker| ticker.lock().take_due());
        work_on(&mut running, (0..ticks).map(|_| NodeInput::Tick).chain(batch.drain(..)));
        let Some((node, _)) = &*running else { return };
        let timeout = ticker.map(|ticker| ticker.lock().plan(node.ticks_to_sleep()));
        drop(running);

        let mut receive = || inputs.poll_recv_many(&mut Context::from_waker(&waker), &mut batch, INPUTS_MAX);
        let mut received = receive();
        if received.is_pending() {
            timeout.map_or_else(std::thread::park, std::thread::park_timeout);
            received = receive();
        }
        if received == Poll::Ready(0) {
            return;
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Colleagues for ClusterHandle {
    fn standing(&self) -> Standing {
        self.shared.view.borrow().standing
    }

    fn starts(&self) -> u64 {
        self.shared.store.hard().starts
    }

    fn log_version(&self) -> storage::wal::LogVersion {
        storage::wal::LogVersion(self.shared.store.table().log_version)
    }

    fn started_version(&self) -> storage::wal::LogVersion {
        let table = self.shared.store.table();
        let known = table.members.values().flat_map(|row| &row.published).map(|own| own.log_version).min();
        storage::wal::LogVersion(table.log_version.max(known.unwrap_or(0)))
    }

    fn on_change(&self, wake: Box<dyn Fn() + Send + Sync>) {
        drop(self.shared.wake.set(wake));
    }

    fn propose(&self, frame: Bytes) {
        let Some(input) = self.try_here(NodeInput::Propose(frame)) else { return };
        self.cell.proposals.lock().push(input);
        // Wake the Raft thread to take the proposal. If the queue is full, the queued inputs wake it anyway.
        if let Ok(slot) = self.inputs.try_reserve() {
            self.enqueue(slot, NodeInput::Wake);
        }
    }

    fn withdraw_proposals(&self) {
        self.cell.proposals.lock().clear();
    }

    fn broken_links(&self) -> u64 {
        self.shared.broken_links.load(Ordering::SeqCst)
    }

    fn lease_grace(&self) -> Duration {
        *self.shared.lease_grace.lock()
    }

    fn read_index(&self) -> ReadIndex {
        let handle = self.clone();
        let (reply, index) = oneshot::channel();
        Box::pin(async move {
            handle.submit(NodeInput::Read(reply)).await;
            index.await.map_err(|_| Error::Stopped)
        })
    }
}

impl fmt::Debug for ClusterHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterHandle").field("standing", &self.standing()).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::tests::simulation::new_store;

    #[test]
    fn proposals_that_wait_for_the_disk_keep_their_order_unless_they_are_withdrawn() {
        let (_disk, store) = new_store();
        store.found(Position(0), MemberTable::founding([(MemberId(1), Vec::new())])).unwrap();
        let settings = NodeSettings { id: MemberId(1), election_ticks: 40, tail_bytes: 1 << 20 };
        let handle = ClusterHandle::start(settings, store.clone(), |_, _| true).unwrap();
        let (wake, woken) = std::sync::mpsc::channel();
        handle.on_change(Box::new(move || drop(wake.send(String::new()))));
        // The thread holds this lock while it waits for the disk.
        let hanging = handle.cell.node.lock();
        handle.propose("given up".into());
        handle.propose("given up too".into());
        handle.withdraw_proposals();
        handle.propose("first".into());
        handle.propose("second".into());
        drop(hanging);
        let frames =
            || store.read(1, store.committed().0 + 1, u64::MAX).unwrap().into_iter().map(|entry| entry.content);
        while !frames().any(|frame| frame == "second") {
            woken.recv().unwrap();
        }
        assert_eq!(frames().filter(|frame| !frame.is_empty()).collect::<Vec<_>>(), ["first", "second"]);
    }
}
