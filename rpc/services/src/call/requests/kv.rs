//! The duties of the requests of the service `KV`.

use rpc_net::audit::{AuditLevel, CallFacts};
use rpc_state::metrics::Timed;
use rpc_wire::convert::{self, Envelope};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::status;
use storage::{DeleteRange, Put, RangeRequest, Txn};
use tonic::{Request, Status};

use crate::call::counting::{CallCounter, CompareAndSwap};
use crate::call::undo_log::UndoLog;
use crate::call::undo_size::txn_size;
use crate::call::{ApiRequest, Duties};
use crate::config::ServiceConfig;

impl ApiRequest for pb::RangeRequest {
    type Converted = RangeRequest;

    fn count(&self, counter: &CallCounter<'_, Self>) {
        counter.range(self);
    }

    fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(RangeRequest, Duties), Status> {
        let duties = read_duties(request.get_ref().serializable).timed(Timed::Range);
        let range = convert::range(request.into_inner()).map_err(|error| status::of(&error))?;
        Ok((range, duties))
    }

    fn audit(request: &RangeRequest, facts: &mut CallFacts) {
        facts.range("read", &request.range);
    }
}

/// The request of `RangeStream`. It has the message of `Range`, but allows fewer options.
pub(crate) struct StreamedRange(pub(crate) pb::RangeRequest);

impl ApiRequest for StreamedRange {
    type Converted = RangeRequest;

    fn count(&self, counter: &CallCounter<'_, Self>) {
        counter.range(&self.0);
    }

    fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(RangeRequest, Duties), Status> {
        let StreamedRange(message) = request.into_inner();
        let duties = read_duties(message.serializable);
        Ok((convert::range_stream(message)?, duties))
    }

    fn audit(request: &RangeRequest, facts: &mut CallFacts) {
        facts.range("read", &request.range);
    }
}

impl ApiRequest for pb::PutRequest {
    type Converted = Put;

    fn count(&self, counter: &CallCounter<'_, Self>) {
        counter.put(self);
    }

    fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(Put, Duties), Status> {
        let duties = Duties::write(Envelope::Put, request.get_ref()).timed(Timed::Put);
        let put = convert::put(request.into_inner()).map_err(|error| status::of(&error))?;
        Ok((put, duties))
    }

    fn audit(put: &Put, facts: &mut CallFacts) {
        facts.put(put);
    }
}

impl ApiRequest for pb::DeleteRangeRequest {
    type Converted = DeleteRange;

    fn count(&self, counter: &CallCounter<'_, Self>) {
        counter.delete(self);
    }

    fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(DeleteRange, Duties), Status> {
        let duties = Duties::write(Envelope::DeleteRange, request.get_ref()).timed(Timed::DeleteRange);
        let delete = convert::delete_range(request.into_inner()).map_err(|error| status::of(&error))?;
        Ok((delete, duties))
    }

    fn audit(delete: &DeleteRange, facts: &mut CallFacts) {
        facts.range("delete", &delete.range);
    }
}

/// A converted transaction.
pub(crate) enum TxnCall {
    ReadOnly(Txn),
    Write {
        txn: Txn,
        /// Set if the transaction writes only when its conditions hold, so that a failure counts as a conflict.
        swap: Option<CompareAndSwap>,
        /// Set if the client says that the transaction belongs to an undo.
        undo: Option<UndoLog>,
    },
}

impl ApiRequest for pb::TxnRequest {
    type Converted = TxnCall;

    fn count(&self, counter: &CallCounter<'_, Self>) {
        counter.txn(self);
    }

    fn convert(request: Request<Self>, config: &ServiceConfig) -> Result<(TxnCall, Duties), Status> {
        let swap = CompareAndSwap::of(&request);
        let undo = UndoLog::of(&request);
        let bytes = txn_size(&request);
        let is_serializable = is_serializable(request.get_ref());

        let txn = convert::txn(request.into_inner(), config.max_txn_ops).map_err(|error| status::of(&error))?;
        if txn.is_read_only() {
            return Ok((TxnCall::ReadOnly(txn), read_duties(is_serializable).timed(Timed::ReadonlyTxn)));
        }
        Ok((TxnCall::Write { txn, swap, undo }, Duties::write_of_size(bytes).timed(Timed::Txn)))
    }

    fn audit(request: &TxnCall, facts: &mut CallFacts) {
        match request {
            TxnCall::ReadOnly(txn) => {
                facts.level = AuditLevel::Read;
                facts.txn(txn);
            }
            TxnCall::Write { txn, undo, .. } => {
                facts.txn(txn);
                if let Some(undo) = undo {
                    undo.audit(facts);
                }
            }
        }
    }
}

impl ApiRequest for pb::CompactionRequest {
    type Converted = Self;

    /// A compaction names no keys.
    fn count(&self, _: &CallCounter<'_, Self>) {}

    fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(Self, Duties), Status> {
        let duties = Duties::write(Envelope::Compaction, request.get_ref()).timed(Timed::Compaction);
        Ok((request.into_inner(), duties))
    }

    fn audit(request: &Self, facts: &mut CallFacts) {
        facts.detail("compact_revision", request.revision);
    }
}

fn read_duties(is_serializable: bool) -> Duties {
    if is_serializable { Duties::none() } else { Duties::linearizable_read() }
}

/// True if there are operations, and each is a serializable range.
fn is_serializable(txn: &pb::TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure).map(|op| &op.request).peekable();
    ops.peek().is_some()
        && ops.all(|op| matches!(op, Some(pb::request_op::Request::RequestRange(range)) if range.serializable))
}
