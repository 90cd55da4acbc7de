//! The calls that several suites make. Replies are counted, and their values are not copied.

use prost::Message;
use tokio::task::JoinSet;
use tonic::Code;

use crate::Failure;
use crate::bench::server::Server;
use crate::calls::timer::{Outcome, ensure, expect_count};
use crate::connection::{Connection, Replies, Requests, code_of};
use crate::listed::{self, Listed, Part};
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::request_op::Request;
use crate::pb::etcdserverpb::watch_request::RequestUnion;
use crate::worker::{PUT, RANGE, TXN, WATCH, op};

pub(super) const DELETE: &str = "/etcdserverpb.KV/DeleteRange";
const COMPACT: &str = "/etcdserverpb.KV/Compact";

/// The calls in flight, where a row names no other number.
pub(super) const AT_ONCE: usize = 32;
pub(super) const PUTS_PER_TXN: usize = 100;

#[derive(Clone)]
pub(super) struct Client {
    pub(super) connection: Connection,
}

/// A `TxnResponse` without keys and values.
#[derive(Message)]
struct TxnCounts {
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<OperationCounts>,
}

#[derive(Message)]
struct OperationCounts {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeCounts>,
    #[prost(message, optional, tag = "3")]
    deletion: Option<pb::DeleteRangeResponse>,
}

#[derive(Message)]
struct RangeCounts {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<()>,
}

/// A `WatchResponse` without keys and values.
#[derive(Message)]
pub(super) struct WatchCounts {
    #[prost(bool, tag = "3")]
    pub(super) created: bool,
    #[prost(bool, tag = "4")]
    pub(super) canceled: bool,
    #[prost(message, repeated, tag = "11")]
    pub(super) events: Vec<EventCounts>,
}

#[derive(Message)]
pub(super) struct EventCounts {
    #[prost(message, optional, tag = "3")]
    prev_kv: Option<()>,
}

impl Client {
    pub(super) async fn connect(server: &Server) -> Result<Client, Failure> {
        let tls = server.tls.as_ref().map(|tls| tls.client.clone());
        Ok(Client { connection: Connection::open(&server.endpoint(), tls).await? })
    }

    pub(super) async fn call<R: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<R, Failure> {
        self.connection.clone().call(path, request).await
    }

    /// Makes the calls, `at_once` at a time, and checks each reply.
    pub(super) async fn call_each<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        path: &'static str,
        at_once: usize,
        requests: impl Iterator<Item = Q>,
        check: impl Fn(R) -> Outcome,
    ) -> Outcome {
        let mut running: JoinSet<Result<R, Failure>> = JoinSet::new();
        for request in requests {
            if running.len() >= at_once
                && let Some(reply) = running.join_next().await
            {
                check(reply??)?;
            }
            let mut connection = self.connection.clone();
            running.spawn(async move { connection.call(path, &request).await });
        }

        while let Some(reply) = running.join_next().await {
            check(reply??)?;
        }
        Ok(())
    }

    pub(super) async fn range(&self, request: &pb::RangeRequest) -> Result<Listed, Failure> {
        listed::fetch(&mut self.connection.clone(), RANGE, Part::RangeResponse, request).await
    }

    /// Repeats a range. Errors: a reply has not `keys` keys.
    pub(super) async fn expect_range(&self, request: &pb::RangeRequest, times: u32, keys: u64) -> Outcome {
        for _ in 0..times {
            expect_count("keys", self.range(request).await?.keys, keys)?;
        }
        Ok(())
    }

    pub(super) async fn count(&self, prefix: &str) -> Result<u64, Failure> {
        Ok(self.range(&pb::RangeRequest { count_only: true, ..range_of(prefix) }).await?.count)
    }

    pub(super) async fn expect_keys(&self, prefix: &str, keys: u64) -> Outcome {
        expect_count("stored keys", self.count(prefix).await?, keys)
    }

    pub(super) async fn revision(&self) -> Result<i64, Failure> {
        Ok(self.range(&get("none")).await?.revision)
    }

    pub(super) async fn put(&self, key: &str, value: &str) -> Outcome {
        self.call(PUT, &put(key, value)).await
    }

    /// One revision for each put.
    pub(super) async fn put_each(&self, at_once: usize, puts: impl Iterator<Item = pb::PutRequest>) -> Outcome {
        self.call_each(PUT, at_once, puts, |reply: pb::PutResponse| ensure(reply.header.is_some(), "no header")).await
    }

    /// One transaction after the other.
    pub(super) async fn put_in_txns(&self, mut puts: impl Iterator<Item = pb::PutRequest>) -> Outcome {
        loop {
            let batch = txn(puts.by_ref().take(PUTS_PER_TXN).map(Request::RequestPut));
            if batch.success.is_empty() {
                return Ok(());
            }
            self.expect_txn(&batch, 0).await?;
        }
    }

    /// Errors: a compare has failed; the operations have not read or deleted `keys` keys in all.
    pub(super) async fn expect_txn(&self, request: &pb::TxnRequest, keys: u64) -> Outcome {
        let mut replies = self.connection.clone().begin(TXN, request).await?;
        let (reply, _) = replies.message::<TxnCounts>().await?;
        while replies.next().await?.is_some() {}

        ensure(reply.succeeded, "a compare has failed")?;
        expect_count("responses", reply.responses.len(), request.success.len() as u64)?;
        let read: usize = reply.responses.iter().flat_map(|one| &one.range).map(|range| range.kvs.len()).sum();
        let deleted: i64 = reply.responses.iter().flat_map(|one| &one.deletion).map(|reply| reply.deleted).sum();
        expect_count("keys", i64::try_from(read)? + deleted, keys)
    }

    /// Errors: the prefix had not `keys` keys.
    pub(super) async fn delete_prefix(&self, prefix: &str, keys: u64) -> Outcome {
        let reply: pb::DeleteRangeResponse = self.call(DELETE, &deletion_of(prefix)).await?;
        expect_count("deleted keys", reply.deleted, keys)
    }

    /// Compacts up to the current revision, and waits for the end. Errors: an earlier revision can still be read.
    pub(super) async fn compact(&self) -> Outcome {
        let revision = self.revision().await?;
        self.call::<()>(COMPACT, &pb::CompactionRequest { revision, physical: true }).await?;
        let earlier = self.range(&pb::RangeRequest { revision: revision - 1, ..get("none") }).await;
        ensure(earlier.is_err_and(|failure| code_of(&failure) == Some(Code::OutOfRange)), "nothing was compacted")
    }

    /// Opens a stream, and asks for these watches.
    pub(super) async fn watch(
        &self,
        watches: impl IntoIterator<Item = pb::WatchCreateRequest>,
    ) -> Result<WatchStream, Failure> {
        let mut creations = watches.into_iter().map(RequestUnion::CreateRequest);
        let first = pb::WatchRequest { request_union: creations.next() };
        let (requests, replies) = self.connection.clone().converse(WATCH, &first).await?;

        let mut stream = WatchStream { requests, replies };
        creations.try_for_each(|creation| stream.send(creation))?;
        Ok(stream)
    }
}

pub(super) struct WatchStream {
    requests: Requests,
    replies: Replies,
}

impl WatchStream {
    pub(super) fn send(&mut self, request: RequestUnion) -> Outcome {
        self.requests.send(&pb::WatchRequest { request_union: Some(request) })
    }

    pub(super) async fn next(&mut self) -> Result<WatchCounts, Failure> {
        Ok(self.replies.message().await?.0)
    }

    /// Reads this many events, and answers how many had a previous value. Errors: a watch ends; there are more.
    pub(super) async fn expect_events(&mut self, expected: u64) -> Result<u64, Failure> {
        let mut events = 0;
        let mut with_previous = 0;
        while events < expected {
            let reply = self.next().await?;
            ensure(!reply.canceled, "a watch was canceled")?;
            events += reply.events.len() as u64;
            with_previous += reply.events.iter().filter(|event| event.prev_kv.is_some()).count() as u64;
        }
        expect_count("events", events, expected)?;
        Ok(with_previous)
    }
}

/// The first key behind all that begin with `prefix`.
pub(super) fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = Vec::from(prefix);
    *end.last_mut().expect("no suite has an empty prefix") += 1;
    end
}

pub(super) fn get(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), ..Default::default() }
}

pub(super) fn range_of(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest { range_end: end_of(prefix), ..get(prefix) }
}

pub(super) fn put(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

pub(super) fn deletion(key: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: key.into(), ..Default::default() }
}

pub(super) fn deletion_of(prefix: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { range_end: end_of(prefix), ..deletion(prefix) }
}

pub(super) fn txn(operations: impl IntoIterator<Item = Request>) -> pb::TxnRequest {
    pb::TxnRequest { success: operations.into_iter().map(op).collect(), ..Default::default() }
}

/// A start of 0 is the next revision.
pub(super) fn key_watch(key: &str, start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key.into(), start_revision, ..Default::default() }
}

pub(super) fn prefix_watch(prefix: &str, start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { range_end: end_of(prefix), ..key_watch(prefix, start_revision) }
}

/// For the `check` of `call_each`.
pub(super) fn has_one_key(reply: pb::RangeResponse) -> Outcome {
    expect_count("keys", reply.kvs.len(), 1)
}
