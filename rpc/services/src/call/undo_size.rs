//! The size of a transaction for `--max-request-bytes`, which lets an undo restore every value that a put could store.

use rpc_wire::UNDO_HEADER;
use rpc_wire::convert::Envelope;
use rpc_wire::pb::etcdserverpb::compare::TargetUnion;
use rpc_wire::pb::etcdserverpb::request_op::Request::RequestPut;
use rpc_wire::pb::etcdserverpb::{PutRequest, TxnRequest};
use tonic::Request;

/// An undo of one key counts as the plain put of its value: the guard repeats the key, and would not fit beside the largest values.
/// The limit of received messages still applies to the whole.
pub(crate) fn txn_size(request: &Request<TxnRequest>) -> usize {
    match guarded_put(request.get_ref()).filter(|_| request.metadata().contains_key(UNDO_HEADER)) {
        Some(PutRequest { key, value, .. }) => {
            Envelope::Put.size(&PutRequest { key: key.clone(), value: value.clone(), ..Default::default() })
        }
        None => Envelope::Txn.size(request.get_ref()),
    }
}

/// The put of a transaction that has nothing else but a condition on the revision of that key.
fn guarded_put(txn: &TxnRequest) -> Option<&PutRequest> {
    let ([guard], [operation], []) = (&txn.compare[..], &txn.success[..], &txn.failure[..]) else { return None };
    let Some(RequestPut(put)) = &operation.request else { return None };
    let is_on_revision = matches!(guard.target_union, Some(TargetUnion::ModRevision(_)));
    (is_on_revision && guard.key == put.key && guard.range_end.is_empty()).then_some(put)
}
