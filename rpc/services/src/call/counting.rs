//! Counts the requests for keys as they arrive, so that refused and failing ones show in `top` too.

use bytes::Bytes;
use objects::keys::folder_of_key;
use rpc_auth::caller;
use rpc_net::edge::{ClientAddress, ClientName};
use rpc_net::meters::KeyPrefix;
use rpc_state::traffic::{KeySpan, SampledRequest, TrafficClient};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::request_op::Request as Operation;
use tonic::Request;

use crate::context::Context;

/// The most bytes of a key that the log shows.
const PREFIX_BYTES_MAX: usize = 128;

/// The sender of a call.
pub(crate) fn client_of<T>(call: &Request<T>) -> TrafficClient {
    let certificate = call.extensions().get::<ClientName>().map_or("", |name| &name.0);
    let caller = caller(call);
    let user = Some(caller.name()).filter(|name| !name.is_empty()).unwrap_or(certificate);
    let address = call.extensions().get::<ClientAddress>().map(|address| address.0.ip());
    let agent = call.metadata().get("user-agent").and_then(|agent| agent.to_str().ok());
    TrafficClient::new(user, address, agent.unwrap_or_default())
}

/// True if a branch has more than reads.
fn writes(branch: &[pb::RequestOp]) -> bool {
    branch.iter().any(|op| !matches!(op.request, None | Some(Operation::RequestRange(_))))
}

/// True if a branch has a put or a delete at any depth. The decoder has limited the nesting.
fn can_change_keys(branch: &[pb::RequestOp]) -> bool {
    branch.iter().any(|op| match &op.request {
        None | Some(Operation::RequestRange(_)) => false,
        Some(Operation::RequestPut(_) | Operation::RequestDeleteRange(_)) => true,
        Some(Operation::RequestTxn(nested)) => can_change_keys(&nested.success) || can_change_keys(&nested.failure),
    })
}

/// A transaction that writes only if its conditions hold. It counts for the keys of its first condition.
pub(crate) struct CompareAndSwap(SampledRequest);

impl CompareAndSwap {
    pub(crate) fn of(call: &Request<pb::TxnRequest>) -> Option<CompareAndSwap> {
        let txn = call.get_ref();
        let condition = txn.compare.first()?;
        if !can_change_keys(&txn.success) || can_change_keys(&txn.failure) {
            return None;
        }

        let keys = KeySpan::from_wire(&condition.key, &condition.range_end);
        Some(CompareAndSwap(SampledRequest { keys, client: client_of(call), bytes: 0 }))
    }

    pub(crate) fn count_conflict(self, context: &Context) {
        let state = &context.config.state;
        state.metrics.conflicts.count(&self.0.keys.bytes);
        state.traffic.conflicts.count(|| self.0);
    }
}

/// Counts the operations of one call.
pub(crate) struct CallCounter<'a, T> {
    context: &'a Context,
    call: &'a Request<T>,
}

impl<'a, T> CallCounter<'a, T> {
    pub(super) fn new(context: &'a Context, call: &'a Request<T>) -> CallCounter<'a, T> {
        CallCounter { context, call }
    }

    pub(crate) fn range(&self, range: &pb::RangeRequest) {
        self.name_prefix(&range.key);
        self.read(|| KeySpan::from_wire(&range.key, &range.range_end));
    }

    pub(crate) fn put(&self, put: &pb::PutRequest) {
        self.name_prefix(&put.key);
        self.write(|| KeySpan::key(&put.key), put.key.len() + put.value.len());
    }

    pub(crate) fn delete(&self, delete: &pb::DeleteRangeRequest) {
        self.name_prefix(&delete.key);
        self.write(|| KeySpan::from_wire(&delete.key, &delete.range_end), 0);
    }

    /// Counts the branch that the client hopes for: the first, unless only the second writes. The conditions count as
    /// reads if that branch is empty. The decoder has limited the nesting.
    pub(crate) fn txn(&self, txn: &pb::TxnRequest) {
        let takes_second = txn.success.is_empty() || !writes(&txn.success) && writes(&txn.failure);
        let branch = if takes_second { &txn.failure } else { &txn.success };
        for operation in branch.iter().filter_map(|op| op.request.as_ref()) {
            match operation {
                Operation::RequestRange(range) => self.range(range),
                Operation::RequestPut(put) => self.put(put),
                Operation::RequestDeleteRange(delete) => self.delete(delete),
                Operation::RequestTxn(nested) => self.txn(nested),
            }
        }

        if branch.is_empty() {
            for compare in &txn.compare {
                self.name_prefix(&compare.key);
                self.read(|| KeySpan::from_wire(&compare.key, &compare.range_end));
            }
        }
    }

    /// Two levels tell the type of a Kubernetes object, and no name.
    fn name_prefix(&self, key: &Bytes) {
        if let Some(KeyPrefix(prefix)) = self.call.extensions().get() {
            prefix.get_or_init(|| key.slice(..folder_of_key(key, 0, 2, b'/').len().min(PREFIX_BYTES_MAX)));
        }
    }

    pub(crate) fn read(&self, keys: impl FnOnce() -> KeySpan) {
        let describe = || SampledRequest { keys: keys(), client: client_of(self.call), bytes: 0 };
        self.context.config.state.traffic.reads.count(describe);
    }

    pub(crate) fn write(&self, keys: impl FnOnce() -> KeySpan, bytes: usize) {
        let describe = || SampledRequest { keys: keys(), client: client_of(self.call), bytes };
        self.context.config.state.traffic.writes.count(describe);
    }
}
