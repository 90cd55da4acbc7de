//! Which counters a request moves, by what it asks and what it got.

use super::coverage::Coverage;
use super::op::{Outcome, Reply, Request};
use super::state::Model;
use crate::wire::*;

impl Coverage {
    /// Counts what a request exercised; `before` is the state that it met.
    pub fn count_request(&mut self, request: &Request, outcome: &Outcome, before: (i64, i64)) {
        let reply = match outcome {
            Err(refusal) => return self.count(refusal.counter()),
            Ok(reply) => reply,
        };
        match (request, reply) {
            (Request::Range(request), Reply::Range(reply)) => self.count_range(request, reply, before.1),
            (Request::RangeStream(_), _) => self.count("range: streamed"),
            (Request::Put(request), Reply::Put(reply)) => self.count_put(request, reply),
            (Request::DeleteRange(request), Reply::DeleteRange(reply)) => self.count_delete(request, reply),
            (Request::Txn(request), Reply::Txn(reply)) => self.count_txn(request, reply, before.0),
            (Request::Compact(request), _) => {
                self.count("compaction");
                self.count_if(request.revision == before.0, "compaction: at the current revision");
            }
            (Request::Grant(request), _) => {
                self.count(if request.id == 0 { "lease: granted by the store" } else { "lease: granted by id" });
                self.count_if(request.ttl < Model::MIN_TTL, "lease: short TTL raised");
            }
            (Request::Revoke(_), Reply::Done(revision)) => {
                let deleted = *revision > before.0;
                self.count(if deleted { "lease: revoked with keys" } else { "lease: revoked without keys" });
            }
            (_, Reply::KeepAlive(reply)) => {
                self.count(if reply.ttl > 0 { "lease: kept alive" } else { "lease: keep-alive unknown" })
            }
            (_, Reply::TimeToLive(reply)) => {
                self.count_if(reply.ttl == -1, "lease: time unknown");
                self.count_if(!reply.keys.is_empty(), "lease: time with keys");
            }
            (_, Reply::Leases(_)) => self.count("lease: list"),
            _ => {}
        }
    }

    fn count_range(&mut self, request: &RangeRequest, reply: &RangeResponse, compacted: i64) {
        let end = request.range_end.as_slice();
        self.count(match end {
            [] => "range: one key",
            [0] if request.key == [0] => "range: everything",
            [0] => "range: from a key on",
            _ if end <= request.key.as_slice() => "range: empty interval",
            _ => "range: interval",
        });
        self.count_if(request.revision > 0, "range: at a revision");
        self.count_if(request.revision > 0 && request.revision == compacted, "range: at the floor");
        self.count_if(request.revision < 0, "range: negative revision");
        self.count_if(request.limit > 0, "range: limit");
        self.count_if(reply.more, "range: limit cuts");
        self.count_if(request.keys_only, "range: keys only");
        self.count_if(
            request.keys_only && request.sort_target == 4 && !reply.kvs.is_empty(),
            "range: keys only by value",
        );
        self.count_if(request.count_only, "range: count only");
        self.count_if(request.serializable, "range: serializable");
        self.count_if(request.min_mod_revision > 0, "range: min mod");
        self.count_if(request.max_mod_revision > 0, "range: max mod");
        self.count_if(request.min_create_revision > 0, "range: min create");
        self.count_if(request.max_create_revision > 0, "range: max create");
        if reply.kvs.len() > 1 {
            self.count(match request.sort_order {
                0 => "order: none",
                1 => "order: ascending",
                _ => "order: descending",
            });
            let targets = ["target: key", "target: version", "target: create", "target: mod", "target: value"];
            self.count(targets[request.sort_target as usize]);
        }
    }

    fn count_put(&mut self, request: &PutRequest, reply: &PutResponse) {
        self.count_if(request.lease != 0, "put: lease");
        self.count_if(request.prev_kv, "put: previous");
        self.count_if(reply.prev_kv.is_some(), "put: previous there");
        match (request.ignore_value, request.ignore_lease) {
            (true, true) => self.count("put: keep both"),
            (true, false) => self.count("put: keep value"),
            (false, true) => self.count("put: keep lease"),
            (false, false) => {}
        }
    }

    fn count_delete(&mut self, request: &DeleteRangeRequest, reply: &DeleteRangeResponse) {
        self.count(match request.range_end.as_slice() {
            [] => "delete: one key",
            [0] => "delete: from a key on",
            _ => "delete: interval",
        });
        self.count_if(!reply.prev_kvs.is_empty(), "delete: previous");
        self.count_if(reply.deleted == 0, "delete: nothing there");
    }

    fn count_txn(&mut self, request: &TxnRequest, reply: &TxnResponse, before: i64) {
        let nested = |op: &RequestOp| matches!(op.request, Some(TxnOp::RequestTxn(_)));
        let reads = |op: &RequestOp| matches!(op.request, Some(TxnOp::RequestRange(_)));
        let all = || request.success.iter().chain(&request.failure);
        self.count(if reply.succeeded { "txn: succeeded" } else { "txn: failed" });
        self.count_if(all().any(nested), "txn: nested");
        self.count_if(all().count() > 0 && all().all(reads), "txn: reads only");
        self.count_if(all().count() == 0, "txn: empty");
        let unchanged = reply.header.as_ref().is_some_and(|header| header.revision == before);
        self.count_if(unchanged && !all().all(reads), "txn: changes nothing");
        let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
        self.count_if(longest == Model::MAX_TXN_OPS, "txn: list at the limit");
        for op in all() {
            if let Some(TxnOp::RequestRange(range)) = &op.request {
                self.count_if(range.revision > 0, "txn: range at a revision");
                self.count_if(range.revision < 0, "txn: negative revision");
            }
        }
        request.compare.iter().for_each(|compare| self.count_compare(compare));
    }

    fn count_compare(&mut self, compare: &Compare) {
        let targets = ["compare: version", "compare: create", "compare: mod", "compare: value", "compare: lease"];
        self.count(targets.get(compare.target as usize).copied().unwrap_or("compare: unknown target"));
        let results = ["compare: equal", "compare: greater", "compare: less", "compare: not equal"];
        self.count(results.get(compare.result as usize).copied().unwrap_or("compare: unknown result"));
        self.count_if(!compare.range_end.is_empty(), "compare: range");
        let kind = match &compare.target_union {
            None => return self.count("compare: no union"),
            Some(TargetUnion::Version(_)) => 0,
            Some(TargetUnion::CreateRevision(_)) => 1,
            Some(TargetUnion::ModRevision(_)) => 2,
            Some(TargetUnion::Value(_)) => 3,
            Some(TargetUnion::Lease(_)) => 4,
        };
        self.count_if(kind != compare.target, "compare: other union");
    }
}
