//! The recipe of locks and elections: one leased key per contender below a name. The oldest key leads.
//!
//! The keys are those of etcd's client-side recipes, so both kinds of contenders can share a name.

use std::sync::Arc;

use bytes::Bytes;
use rpc_net::memory::MemoryAccount;
use rpc_wire::status;
use storage::{
    Change, Compare, CompareResult, CompareTarget, DeleteRange, Filters, Key, KeyRange, KeyValue, LeaseId, Op, OpReply,
    Put, PutLease, PutValue, RangeRequest, Revision, SortOrder, SortTarget, StartAt, Txn, TxnReply, WatchMessage,
    WatchSpec, WatchStream,
};
use tonic::Status;

use crate::call::Call;

/// The TTL of the lease that a contender without one gets, in seconds.
const OWN_LEASE_SECONDS: i64 = 60;
/// The memory of a waiting call beside its keys, in bytes.
const WAITER_BYTES: usize = 4 << 10;

/// The steps of the recipe, on behalf of one caller.
#[derive(Clone)]
pub(super) struct Contender {
    pub(super) call: Call,
}

/// A contender's key.
#[derive(Clone)]
pub(super) struct QueueEntry {
    pub(super) key: Key,
    pub(super) created: i64,
    pub(super) lease: LeaseId,
}

/// Deletes a queue entry when its call fails or its client leaves.
struct LeaveOnDrop(Contender, Option<QueueEntry>);

/// The changes of some keys.
pub(super) struct KeyWatch {
    stream: Arc<WatchStream>,
    range: KeyRange,
    memory: MemoryAccount,
}

/// All keys of contenders for a name.
pub(crate) fn contenders_for(name: &[u8]) -> KeyRange {
    KeyRange::prefix(key_in(name, ""))
}

fn key_in(name: &[u8], rest: &str) -> Key {
    Key::new([name, b"/", rest.as_bytes()].concat()).expect("it has a slash")
}

impl Contender {
    /// Joins the queue and waits until all older keys are gone. Returns the entry, and the revisions of joining and of
    /// leading. `None` leaves the value of an existing key as it is.
    pub(super) async fn lead(
        &self,
        name: Bytes,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<(QueueEntry, Revision, Revision), Status> {
        let queue = contenders_for(&name);
        self.call.audit(|facts| facts.range("put", &queue));
        let lease = self.lease(lease).await?;
        self.call.check(|rights| rights.check_read(&queue))?;
        let key = key_in(&name, &format!("{}{:x}", if lease.0 < 0 { "-" } else { "" }, lease.0.unsigned_abs()));
        let admitted = Contender { call: self.call.admitted() };
        // In a task: a client may leave while the put is queued, and the key must go then too.
        let joining = tokio::spawn(admitted.clone().join(QueueEntry { key, created: 0, lease }, value));
        let (entry, joined, mut leaving) = joining.await.map_err(|_| status::stopped())??;
        let older = Filters { max_create_revision: entry.created - 1, ..Filters::default() };
        while let (revision, Some(ahead)) = admitted.first(&queue, SortOrder::Descend, older).await? {
            let watch = admitted.watch(single(ahead.key)?, revision)?;
            while admitted
                .changes(&watch)
                .await?
                .is_some_and(|changes| !changes.iter().any(|change| change.is_tombstone()))
            {}
        }
        let (leading, first) = admitted.leader(&queue).await?;
        leaving.1 = None;
        first.filter(|first| first.create_revision == entry.created).ok_or_else(status::session_expired)?;
        Ok((entry, joined, leading))
    }

    async fn join(
        self,
        mut entry: QueueEntry,
        value: Option<Bytes>,
    ) -> Result<(QueueEntry, Revision, LeaveOnDrop), Status> {
        let read = Op::Range(RangeRequest::new(KeyRange::single(entry.key.clone())));
        let mut reply = self.run(Txn { failure: vec![read], ..entry.put(value.clone().unwrap_or_default()) }).await?;
        let old = if let Some(OpReply::Range(mut read)) = reply.responses.pop() { read.kvs.pop() } else { None };
        entry.created = old.as_ref().map_or(reply.revision.0, |old| old.create_revision);
        // A key that was there before may lead already, or belong to another waiting call.
        let leaving = LeaveOnDrop(self.clone(), old.is_none().then(|| entry.clone()));
        if let Some(value) = value.filter(|value| old.is_some_and(|old| old.value != value)) {
            self.proclaim(&entry, value).await?;
        }
        Ok((entry, reply.revision, leaving))
    }

    /// The lease with this id, or a new one for 0.
    pub(super) async fn lease(&self, id: i64) -> Result<LeaseId, Status> {
        if id != 0 {
            return Ok(LeaseId(id));
        }
        Ok(self.call.commit(|keyspace| keyspace.lease_grant(None, OWN_LEASE_SECONDS)).await?.id)
    }

    /// Changes the value of an entry that still exists.
    pub(super) async fn proclaim(&self, entry: &QueueEntry, value: Bytes) -> Result<Revision, Status> {
        let reply = self.run(entry.put(value)).await?;
        reply.succeeded.then_some(reply.revision).ok_or_else(status::not_leader)
    }

    pub(super) async fn run(&self, txn: Txn) -> Result<TxnReply, Status> {
        self.call.write_small_txn(txn).await
    }

    /// The store's revision and the oldest key of a queue.
    pub(super) async fn leader(&self, queue: &KeyRange) -> Result<(Revision, Option<KeyValue>), Status> {
        self.first(queue, SortOrder::Ascend, Filters::default()).await
    }

    async fn first(
        &self,
        queue: &KeyRange,
        order: SortOrder,
        filters: Filters,
    ) -> Result<(Revision, Option<KeyValue>), Status> {
        let request =
            RangeRequest { limit: 1, order, target: SortTarget::Create, filters, ..RangeRequest::new(queue.clone()) };
        self.call.context().barrier().await?;
        let read = self
            .call
            .context()
            .read_blocking(move |context, permit| Ok(context.keyspace.server().range_with(&request, permit)?));
        let mut reply = self.call.read(|rights| rights.check_read(queue), read).await?;
        Ok((reply.revision, reply.kvs.pop()))
    }

    pub(super) fn watch(&self, range: KeyRange, after: Revision) -> Result<KeyWatch, Status> {
        let memory = self.call.context().config.state.memory.watches.open();
        memory.take(WAITER_BYTES + 4 * range.start.bytes().len()).map_err(|_| status::no_memory())?;
        let stream = Arc::new(self.call.context().keyspace.server().watch_stream());
        stream.create(WatchSpec { start: StartAt::Revision(after.0 + 1), ..WatchSpec::new(range.clone()) });
        Ok(KeyWatch { stream, range, memory })
    }

    /// The next changes; `None` if compaction overtook the watch, so that the keys must be read again.
    pub(super) async fn changes(&self, watch: &KeyWatch) -> Result<Option<Vec<Arc<Change>>>, Status> {
        loop {
            let mut changes = Vec::new();
            for message in watch.stream.take() {
                match message {
                    WatchMessage::Events { events, .. } => {
                        changes.extend(events.iter().map(|event| Arc::clone(&event.change)))
                    }
                    WatchMessage::Compacted { .. } => return Ok(None),
                    WatchMessage::Ended => return Err(status::stopped()),
                    _ => {}
                }
            }
            let access = self.call.context().keyspace.server().access();
            self.call.check(|rights| rights.check_read(&watch.range))?;
            if !changes.is_empty() {
                return Ok(Some(changes));
            }
            if watch.stream.is_behind() {
                let stream = Arc::clone(&watch.stream);
                self.call.context().read_blocking(move |_, _| Ok(stream.catch_up()?)).await?;
                continue;
            }
            tokio::select! {
                () = watch.stream.changed() => {}
                () = self.call.context().keyspace.server().access_changed(&access) => {}
                () = std::future::poll_fn(|task| watch.memory.poll_reclaimed(task)) => return Err(status::no_memory()),
                () = self.call.context().stopping() => return Err(status::stopped()),
            }
        }
    }
}

/// The range of one key. Errors: the key is empty.
pub(super) fn single(key: Bytes) -> Result<KeyRange, Status> {
    Key::new(key).map(KeyRange::single).map_err(|error| status::of(&error))
}

impl QueueEntry {
    /// Deletes the key if it is still this entry.
    pub(super) fn leave(&self) -> Txn {
        self.guarded(Op::DeleteRange(DeleteRange { range: KeyRange::single(self.key.clone()), prev_kv: false }))
    }

    fn put(&self, value: Bytes) -> Txn {
        let value = PutValue::Set(value);
        let lease = PutLease::Attach(self.lease);
        self.guarded(Op::Put(Put { key: self.key.clone(), value, lease, prev_kv: false }))
    }

    fn guarded(&self, op: Op) -> Txn {
        let range = KeyRange::single(self.key.clone());
        let target = CompareTarget::Create(self.created);
        Txn {
            compares: vec![Compare { range, result: CompareResult::Equal, target }],
            success: vec![op],
            failure: Vec::new(),
        }
    }
}

impl Drop for LeaveOnDrop {
    fn drop(&mut self) {
        // The server takes its own put back, also for a caller who has lost the permission. If the keyspace refuses,
        // the key goes with its lease.
        if let Some(entry) = &self.1 {
            drop(self.0.call.context().keyspace.txn(entry.leave()));
        }
    }
}
