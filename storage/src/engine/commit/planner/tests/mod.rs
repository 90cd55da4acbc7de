//! The planner beside a store whose state the test sets. `apply` and the lease clock are the real ones.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

mod simulation;
mod tables;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::*;
use crate::db::{Db, DbReader, SmallTables};
use crate::engine::commit::value_spans::ValueLimits;
use crate::engine::commit::{decode, deletions, kept_values};
use crate::engine::lease_clock::LeaseClock;
use crate::engine::queue::WaitingCaller;
use crate::engine::space::{Admission, Shortage};
use crate::fs::{FileSystem, SimFs};
use crate::memtable::Memtable;
use crate::model::permit::ToTheEnd;
use crate::model::request::{Op, Put, PutValue, Txn};
use crate::model::types::{LeaseId, MemberId, RevisionPair, WriterId};
use crate::mvcc::apply::branches::Branches;
use crate::mvcc::apply::deferred_reads::Settled;
use crate::mvcc::apply::deletion_cost::{DeletionCost, DeletionCounter};
use crate::mvcc::apply::txn::{Effort, choose};
use crate::mvcc::apply::{Incoming, Reply, State};
use crate::mvcc::read::Sources;
use crate::mvcc::read::range::RangeReader;
use crate::wal::StoredFrame;
use crate::wal::frame::FrameBuffer;
use crate::{Key, PutLease, Revision};

const WAL: WalId = WalId(1);
const BATCH_BYTES: usize = 1000;

static EMPTY_DB: LazyLock<(Db, Arc<DbReader>)> = LazyLock::new(|| {
    let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
    let db = Db::create(&fs, Path::new("/base.redb"), 1 << 20).unwrap();
    let snapshot = db.reader().unwrap();
    (db, snapshot)
});

struct TestStore {
    status: StoreState,
    state: State,
    sources: Sources,
    lease_clock: LeaseClock,
    /// The page bytes that the bench's own commands may still add, and the answer beyond that.
    space: u64,
    without_space: Admission,
    space_request: Cell<SpaceRequest>,
    deletion_budget: DeletionBudget,
    has_deletion_space: bool,
    committed_frame_fits: bool,
    /// The disk fails the reads for the command of this name.
    unreadable: Option<&'static str>,
    /// The actions and refusals, as text; `None` in the simulation.
    trace: RefCell<Option<Vec<String>>>,
}

impl TestStore {
    fn record(&self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut *self.trace.borrow_mut() {
            trace.push(line());
        }
    }
}

impl Store for TestStore {
    fn status(&self) -> StoreState {
        StoreState { next_expiry: self.lease_clock.next_deadline(), ..self.status.clone() }
    }
    fn applied(&self) -> &State {
        &self.state
    }
    fn lease_clock(&self) -> &LeaseClock {
        &self.lease_clock
    }
    fn refuse(&self, queued: Queued, error: Error) {
        let kind = format!("{error:?}");
        self.record(|| format!("refuse {}: {}", name(&queued.command), kind.split(' ').next().unwrap()));
        queued.answer(Err(error));
    }
    fn admit_put(&self, bytes: u64, ahead: u64) -> Admission {
        if bytes + ahead <= self.space { Admission::Fits } else { self.without_space }
    }
    fn admit_deletion(&self) -> Admission {
        Admission::Fits
    }
    fn record_full(&self, _: u64, _: Option<Shortage>) -> Result<(), Error> {
        Ok(())
    }
    fn ask_for_space(&self, request: SpaceRequest) {
        self.space_request.set(request);
    }
    fn kept_bytes(&self, command: &Command) -> Result<usize, Error> {
        if self.unreadable.is_some_and(|unreadable| name(command) == unreadable) {
            return Err(Error::other_io("read", "the disk fails"));
        }
        kept_values::kept_bytes(&self.sources, command)
    }
    fn choose(&self, txn: &Txn, effort: &mut Effort) -> Result<Branches, Error> {
        let (sources, current) = (&self.sources, self.state.applied.revision);
        let at = RevisionPair::MAX;
        choose(&RangeReader { sources, at, current, counts: None, known: None, permit: &ToTheEnd }, txn, effort)
    }
    fn visit_lease_keys(&self, lease: LeaseId, visit: &mut dyn FnMut(Bytes) -> bool) -> Result<(), Error> {
        self.sources.visit_lease_keys(lease, &[], &mut |key| Ok(visit(key)))
    }
    fn deletion_budget(&self, _: &mut dyn Iterator<Item = &Command>) -> DeletionBudget {
        self.deletion_budget
    }
    fn count_deletions(&self, command: &Command, bytes_max: usize) -> Result<DeletionCost, Error> {
        DeletionCounter { sources: &self.sources, state: &self.state }.of_command(command, bytes_max)
    }
    fn has_space_for_deletions(&self, _: usize, _: FrameOrigin) -> bool {
        self.has_deletion_space
    }
    fn committed_frame_fits(&self) -> Result<bool, Error> {
        Ok(self.committed_frame_fits)
    }
    fn stage(&self, lease: LeaseId, start: &[u8]) -> Result<Stage, Error> {
        let DeletionBudget::Bytes(bytes_max) = self.deletion_budget else { panic!("stages need a budget") };
        deletions::stage(&self.sources, lease, start, bytes_max)
    }
}

/// Executes the planner's actions, as the committer does.
struct Bench {
    planner: Planner,
    store: TestStore,
    queue: Vec<Queued>,
    /// The proposals that have not left the member.
    outbox: Vec<Bytes>,
    committed: VecDeque<Bytes>,
    /// The keys and revisions of the puts that have taken effect, in order.
    written: Vec<(Bytes, Revision)>,
    /// The names and outcomes of the range deletions and transactions, in order.
    outcomes: Vec<(String, crate::mvcc::apply::Outcome)>,
    awaited: Awaited,
    timeout: Option<Duration>,
    frozen: Option<Arc<Memtable>>,
}

impl Bench {
    fn single() -> Bench {
        let store = TestStore {
            status: StoreState { measurements_done: u64::MAX, ..StoreState::default() },
            state: State::new(SmallTables::default()),
            sources: Sources::of_db(Arc::clone(&EMPTY_DB.1)),
            lease_clock: LeaseClock::new(Arc::default()),
            space: u64::MAX / 2,
            without_space: Admission::Waits,
            space_request: Cell::default(),
            deletion_budget: DeletionBudget::Ample,
            has_deletion_space: true,
            committed_frame_fits: true,
            unreadable: None,
            trace: RefCell::new(Some(Vec::new())),
        };
        Bench {
            planner: planner(MemberId(1), 1, Duration::ZERO),
            store,
            queue: Vec::new(),
            outbox: Vec::new(),
            committed: VecDeque::new(),
            written: Vec::new(),
            outcomes: Vec::new(),
            awaited: Awaited::Commands,
            timeout: None,
            frozen: None,
        }
    }

    fn member(id: u64) -> Bench {
        let mut bench = Bench::single();
        bench.planner = planner(MemberId(id), 1, Duration::ZERO);
        bench.store.status.peers = Some(PeerState::default());
        bench
    }

    fn peers(&mut self) -> &mut PeerState {
        self.store.status.peers.as_mut().unwrap()
    }

    fn pass_ms(&mut self, ms: u64) {
        self.store.status.now += Duration::from_millis(ms);
    }

    fn send(&mut self, command: Command) -> oneshot::Receiver<Settled> {
        let (reply, outcome) = oneshot::channel();
        let bytes = command.bytes_within(usize::MAX).unwrap();
        let called = Some(WaitingCaller::new(self.store.status.now));
        self.queue.push(Queued { command, bytes, reply: Some(reply), called });
        outcome
    }

    /// Ends the last wait, and goes on to the next that would sleep. Returns the actions.
    fn run(&mut self) -> String {
        loop {
            let now = self.store.status.now;
            match self.awaited {
                Awaited::Commands => self.planner.take(std::mem::take(&mut self.queue), now),
                Awaited::DeletionSpace(FrameOrigin::Own) => {
                    self.planner.take_renewals(self.queue.extract_if(.., |queued| queued.is_renewal()).collect());
                }
                _ => {}
            }

            while self.action() {}
            if self.store.status.peers.is_some() && self.planner.is_late(now) {
                self.queue.retain(|queued| !queued.is_abandoned());
            }
            if self.awaited != Awaited::Commands || self.queue.is_empty() {
                let mut trace = self.store.trace.borrow_mut();
                return trace.as_mut().map(std::mem::take).unwrap_or_default().join(", ");
            }
        }
    }

    /// False at a wait, or at the end.
    fn action(&mut self) -> bool {
        self.store.status.has_queued = !self.queue.is_empty();
        self.store.status.frozen = self.frozen.as_ref().map(Arc::downgrade);
        if let Some(peers) = &mut self.store.status.peers {
            peers.has_committed_frame = !self.committed.is_empty();
        }

        match self.planner.next(&self.store).unwrap() {
            Action::Commit(frame) if frame.is_empty() => {}
            Action::Commit(frame) => self.commit(frame),
            Action::Propose(proposal) => {
                if proposal.replaces_earlier {
                    self.store.record(|| format!("replace {}", proposal.frames.len()));
                    self.outbox.clear();
                }
                self.outbox.extend(proposal.frames);
            }
            Action::Follow => {
                self.store.record(|| "follow".into());
                let bytes = self.committed.pop_front().unwrap();
                self.apply(bytes);
            }
            Action::Flush => {
                self.store.record(|| "flush".into());
                assert!(self.frozen.replace(Arc::default()).is_none());
            }
            Action::Wait(wait) => {
                (self.awaited, self.timeout) = (wait.awaited, wait.timeout);
                if wait.awaited != Awaited::Commands {
                    self.store.record(|| format!("await {:?}", wait.awaited));
                }
                return false;
            }
            other @ (Action::Rest | Action::Trim | Action::Stop(_)) => {
                self.store.record(|| format!("{other:?}").to_lowercase());
                return !matches!(other, Action::Stop(_));
            }
        }
        true
    }

    fn commit(&mut self, mut frame: OwnFrame) {
        let expiries: Vec<_> = frame.expiries.iter().map(|due| Command::LeaseExpire(due.id, due.renewed_at)).collect();
        let commands = || frame.commands.iter().map(|queued| &queued.command).chain(&expiries);
        self.store.record(|| format!("[{}]", commands().map(name).collect::<Vec<_>>().join(" ")));

        let mut buffer = FrameBuffer::new(&self.planner.in_flight.next_header(&self.store.state.applied, 0));
        ValueLimits::new(4 << 20).fill(&mut buffer, commands());
        frame.times.decided = self.store.status.now;
        if self.store.status.peers.is_some() {
            return self.planner.in_flight.add_proposal(frame, buffer);
        }

        self.planner.in_flight.add(frame);
        self.apply(stamped(buffer));
    }

    fn apply(&mut self, bytes: Bytes) {
        let store = &mut self.store;
        let position = store.state.applied.position.next();
        let digest = store.state.applied.digest.chain(&bytes);
        let (frame, commands) = decode(&StoredFrame { position, bytes }).unwrap();
        let incoming = Incoming { header: &frame.header, position, digest, commands: &commands, len: 0 };
        let effects = store.state.apply(&store.sources, &incoming).unwrap();
        store.lease_clock.learn(&effects.leases, store.status.now, Duration::ZERO);
        for (command, outcome) in commands.iter().zip(&effects.outcomes) {
            if let (Command::Put(put), Ok(Reply::Put(reply))) = (command, outcome) {
                self.written.push((put.key.bytes().clone(), reply.revision));
            } else if matches!(command, Command::DeleteRange(_) | Command::Txn(..)) {
                self.outcomes.push((name(command).replace(['!', '?'], ""), outcome.clone()));
            }
        }

        let Some(own) = self.planner.on_applied(&frame.header, !effects.outcomes.is_empty(), store.status.now) else {
            return;
        };
        let added = own.commands.iter().map(|queued| parking::needed_bytes(store, queued)).sum();
        store.space = store.space.checked_sub(added).expect("the admitted commands fit");
        own.commands.into_iter().zip(effects.outcomes).for_each(|(queued, outcome)| queued.answer(outcome));
    }
}

/// The planner of a member's `start`th process.
fn planner(member: MemberId, start: u64, now: Duration) -> Planner {
    let writer = Writer { member, generation: start << 20, id: WriterId(start), number: 0 };
    Planner::new(WAL, writer, QueueLimits { commands: 1000, bytes: 8 << 20 }, BATCH_BYTES, now)
}

fn stamped(mut buffer: FrameBuffer) -> Bytes {
    buffer.stamp(WAL, Position(0));
    buffer.into_bytes()
}

fn term_frame(term: u64) -> Bytes {
    stamped(FrameBuffer::new(&FrameHeader::of_term(term)))
}

fn put_of(key: &str, len: usize) -> Put {
    let value = PutValue::Set(vec![7; len].into());
    Put { key: Key::new(key.to_owned()).unwrap(), value, lease: PutLease::Detach, prev_kv: false }
}

fn put(key: &str) -> Command {
    Command::Put(put_of(key, 0))
}

/// A put is its key. A transaction is the key of its first operation, with `!` if its branches are logged.
fn name(command: &Command) -> String {
    let text = |key: &Key| String::from_utf8_lossy(key.bytes()).into_owned();
    match command {
        Command::Put(put) => text(&put.key),
        Command::DeleteRange(delete) => format!("-{}", text(&delete.range.start)),
        Command::Txn(txn, branches) => match &txn.success[0] {
            Op::Put(put) => text(&put.key) + if branches.is_some() { "!" } else { "?" },
            _ => format!("stage{}", txn.success.len()),
        },
        Command::TimeTick => "time".into(),
        Command::LeaseBeginExpiry(lease, _) => format!("mark{}", lease.0),
        Command::LeaseExpire(lease, _) => format!("expire{}", lease.0),
        other => format!("{other:?}").split('(').next().unwrap().to_lowercase(),
    }
}
