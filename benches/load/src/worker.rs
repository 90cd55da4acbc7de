//! One client: it makes one request after the other.

use std::collections::BTreeMap;

use crate::connection::Connection;
use crate::keys::{PREFIX, end, key, mix, scattered, value};
use crate::listed::{self, Listed, Part};
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::pb::etcdserverpb::request_op::Request;
use crate::pb::etcdserverpb::response_op::Response;
use crate::{Common, Failure, samples};

/// What to do.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    Put { batch: u64, order: Order },
    Cas,
    Get { serializable: bool },
    Pages { limit: i64 },
}

/// Which key comes next.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    /// The next one.
    Ascending,
    /// Each once, in an order without neighbours, before one comes twice.
    Scattered,
    /// Any: drawn at random.
    Drawn,
}

/// The calls.
pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Keys that a client of `Cas` updates in turn.
const OWN_KEYS: u64 = 16;

/// A client and where it is.
pub(crate) struct Worker {
    connection: Connection,
    work: Work,
    keys: u64,
    value_bytes: usize,
    pods: bool,
    /// The client's number: it updates keys that no other does.
    number: u64,
    /// The mod revisions of its own keys, as last seen.
    seen: Vec<i64>,
    /// Where the next page begins, and the revision of the first one.
    cursor: Option<(Vec<u8>, i64)>,
}

/// What a request came to.
pub(crate) struct Done {
    /// The keys it transferred.
    pub(crate) items: u64,
    /// What was asked for is complete; false for a page before the last one.
    pub(crate) complete: bool,
}

impl Worker {
    pub(crate) fn new(connection: Connection, work: Work, common: &Common, number: u64) -> Worker {
        let seen = vec![0; usize::try_from(OWN_KEYS).unwrap_or(0)];
        let Common { keys, value_bytes, pods, .. } = *common;
        Worker { connection, work, keys, value_bytes, pods, number, seen, cursor: None }
    }

    /// Reads the mod revisions of the clients' own keys. Otherwise the first update of each key would only be a get.
    pub(crate) async fn learn_revisions(workers: &mut [Worker]) -> Result<(), Failure> {
        let limit = i64::try_from(workers.len())? * i64::try_from(OWN_KEYS)?;
        let Some(first) = workers.first_mut() else { return Ok(()) };
        let request = pb::RangeRequest { keys_only: true, limit, ..everything() };
        let found: pb::RangeResponse = first.connection.call(RANGE, &request).await?;
        let found: BTreeMap<Vec<u8>, i64> = found.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)).collect();
        for worker in workers {
            worker.seen =
                (0..OWN_KEYS).map(|own| found.get(&key(worker.own_number(own))).copied().unwrap_or(0)).collect();
        }
        Ok(())
    }

    fn own_number(&self, own: u64) -> u64 {
        (self.number * OWN_KEYS + own) % self.keys
    }

    /// The value that a turn gives to the key with a number.
    fn value(&self, number: u64, turn: u64) -> Vec<u8> {
        if self.pods { samples::pod(number, turn) } else { value(turn, self.value_bytes) }
    }

    /// Makes the `turn`th request of all clients together.
    pub(crate) async fn once(&mut self, turn: u64) -> Result<Done, Failure> {
        let items = match self.work {
            Work::Put { batch: 1, order } => self.put(turn, order).await?,
            Work::Put { batch, order } => self.put_many(turn, batch, order).await?,
            Work::Cas => self.cas(turn).await?,
            Work::Get { serializable } => self.get(turn, serializable).await?,
            Work::Pages { limit } => {
                let items = self.page(limit).await?;
                return Ok(Done { items, complete: self.cursor.is_none() });
            }
        };
        Ok(Done { items, complete: true })
    }

    fn put_of(&self, turn: u64, order: Order) -> pb::PutRequest {
        let number = match order {
            Order::Ascending => turn % self.keys,
            Order::Scattered => scattered(turn, self.keys),
            Order::Drawn => mix(turn) % self.keys,
        };
        pb::PutRequest { key: key(number), value: self.value(number, turn), ..Default::default() }
    }

    async fn put(&mut self, turn: u64, order: Order) -> Result<u64, Failure> {
        let put = self.put_of(turn, order);
        self.connection.call::<pb::PutResponse>(PUT, &put).await?;
        Ok(1)
    }

    async fn put_many(&mut self, turn: u64, batch: u64, order: Order) -> Result<u64, Failure> {
        let turns = turn * batch..(turn + 1) * batch;
        // A transaction writes no key twice: what is drawn again replaces what was drawn first.
        let puts = turns.map(|turn| self.put_of(turn, order)).map(|put| (put.key.clone(), put));
        let puts: BTreeMap<Vec<u8>, pb::PutRequest> = puts.collect();
        let items = u64::try_from(puts.len())?;
        let success = puts.into_values().map(|put| op(Request::RequestPut(put))).collect();
        let txn = pb::TxnRequest { success, ..Default::default() };
        self.connection.call::<pb::TxnResponse>(TXN, &txn).await?;
        Ok(items)
    }

    /// One attempt; what it learns when the key has changed is for the next one.
    async fn cas(&mut self, turn: u64) -> Result<u64, Failure> {
        let own = mix(turn) % OWN_KEYS.min(self.keys);
        let key = key(self.own_number(own));
        let value = self.value(self.own_number(own), turn);
        let slot = self.seen.get_mut(usize::try_from(own)?).ok_or("no such key")?;
        let unchanged = pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(*slot)),
            ..Default::default()
        };
        let put = pb::PutRequest { key: key.clone(), value, ..Default::default() };
        let get = pb::RangeRequest { key, ..Default::default() };
        let txn = pb::TxnRequest {
            compare: vec![unchanged],
            success: vec![op(Request::RequestPut(put))],
            failure: vec![op(Request::RequestRange(get))],
        };
        let reply: pb::TxnResponse = self.connection.call(TXN, &txn).await?;
        let now = reply.header.map_or(0, |header| header.revision);
        *slot = match reply.responses.into_iter().next().and_then(|op| op.response) {
            Some(Response::ResponseRange(found)) => found.kvs.first().map_or(0, |kv| kv.mod_revision),
            _ => now,
        };
        Ok(1)
    }

    async fn get(&mut self, turn: u64, serializable: bool) -> Result<u64, Failure> {
        let key = key(mix(turn) % self.keys);
        Ok(self.range(&pb::RangeRequest { key, serializable, ..Default::default() }).await?.keys)
    }

    async fn page(&mut self, limit: i64) -> Result<u64, Failure> {
        let (key, revision) = self.cursor.take().unwrap_or((PREFIX.into(), 0));
        let page = self.range(&pb::RangeRequest { key, limit, revision, ..everything() }).await?;
        if page.more && page.keys > 0 {
            let pinned = if revision == 0 { page.revision } else { revision };
            self.cursor = Some(([page.last.as_slice(), &[0]].concat(), pinned));
        }
        Ok(page.keys)
    }

    async fn range(&mut self, request: &pb::RangeRequest) -> Result<Listed, Failure> {
        listed::fetch(&mut self.connection, RANGE, Part::RangeResponse, request).await
    }
}

pub(crate) fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn everything() -> pb::RangeRequest {
    pb::RangeRequest { key: PREFIX.into(), range_end: end(), ..Default::default() }
}
