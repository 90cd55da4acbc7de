//! Where the encoder wrote the value of a put, and how to find that put in the command's reply.

use std::ops::Range;

use crate::model::reply::OpReply;
use crate::model::request::Key;
use crate::model::types::Revision;
use crate::mvcc::apply::Reply;

/// The value of one put in an encoded command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValueSpan {
    /// Its bytes in the encoder's output.
    pub(crate) bytes: Range<usize>,
    pub(crate) key: Key,
    /// The put's path through its transactions, the innermost first. Empty if the put is the command.
    pub(super) path: Vec<TxnOperation>,
}

/// One operation of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TxnOperation {
    /// The operation is in the branch for success.
    pub(super) succeeded: bool,
    /// Its index in that branch.
    pub(super) op: usize,
}

impl ValueSpan {
    /// The revision at which the put was executed, given its command's reply. `None` if it was not.
    pub(crate) fn stored_at(&self, reply: &Reply) -> Option<Revision> {
        let mut txn = match reply {
            Reply::Put(put) => return Some(put.revision),
            Reply::Txn(txn) => txn,
            _ => return None,
        };
        for operation in self.path.iter().rev() {
            match txn.responses.get(operation.op).filter(|_| txn.succeeded == operation.succeeded)? {
                OpReply::Put(put) => return Some(put.revision),
                OpReply::Txn(nested) => txn = nested,
                OpReply::Range(_) | OpReply::DeleteRange(_) => return None,
            }
        }
        None
    }
}
