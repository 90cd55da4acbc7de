//! Logs each transaction of an undo.

use rpc_auth::caller;
use rpc_net::audit::{AuditLevel, CallFacts};
use rpc_wire::UNDO_HEADER;
use rpc_wire::pb::etcdserverpb::{TxnRequest, TxnResponse};
use storage::access::Caller;
use tonic::Request;
use tracing::info;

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
