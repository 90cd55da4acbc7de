//! Logs each transaction of an undo, and remembers its revision.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use rpc_auth::caller;
use rpc_net::audit::{AuditLevel, CallFacts};
use rpc_wire::UNDO_HEADER;
use rpc_wire::pb::etcdserverpb::response_op::Response;
use rpc_wire::pb::etcdserverpb::{TxnRequest, TxnResponse};
use storage::access::Caller;
use tonic::Request;
use tracing::info;

/// Older revisions are forgotten, and then count as anybody's writes.
const REVISIONS_MAX: usize = 10_000;

/// The revisions that undos have written through this member. Nothing in a plain value tells them from a person's.
#[derive(Debug, Default)]
pub(crate) struct UndoRevisions(Mutex<BTreeSet<i64>>);

impl UndoRevisions {
    pub(crate) fn record(&self, reply: &TxnResponse) {
        // A transaction that changes nothing is answered with the revision of somebody else's write.
        let has_written = reply.responses.iter().any(|operation| match &operation.response {
            Some(Response::ResponsePut(_)) => true,
            Some(Response::ResponseDeleteRange(deletion)) => deletion.deleted > 0,
            _ => false,
        });
        if has_written && let Some(header) = &reply.header {
            let mut revisions = self.0.lock();
            revisions.insert(header.revision);
            if revisions.len() > REVISIONS_MAX {
                revisions.pop_first();
            }
        }
    }

    pub(crate) fn contains(&self, revision: i64) -> bool {
        self.0.lock().contains(&revision)
    }
}

/// A transaction that says that it belongs to an undo.
pub(crate) struct UndoLog {
    to: i64,
    keys: usize,
    caller: Caller,
}

impl UndoLog {
    pub(crate) fn of(request: &Request<TxnRequest>) -> Option<UndoLog> {
        let to = request.metadata().get(UNDO_HEADER)?.to_str().ok()?.parse().ok()?;
        Some(UndoLog { to, keys: request.get_ref().success.len(), caller: caller(request) })
    }

    pub(crate) fn audit(&self, facts: &mut CallFacts) {
        facts.level = AuditLevel::Administration;
        facts.detail("undo_to", self.to);
    }

    pub(crate) fn log(&self, reply: &TxnResponse) {
        let user = match &self.caller {
            Caller::Named(name) | Caller::LoggedIn(name, _) | Caller::Signed(name, _) => Some(&**name),
            _ => None,
        };
        if reply.succeeded {
            let revision = reply.header.as_ref().map(|header| header.revision);
            info!(keys = self.keys, to = self.to, revision, user, "an undo wrote keys");
        }
    }
}
