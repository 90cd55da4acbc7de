//! Tells which keys a user may write, so that the page offers no undo that the server would refuse.

use std::sync::Arc;

use bytes::Bytes;
use rpc_auth::Credentials;
use rpc_members::Node;
use rpc_wire::status;
use storage::access::{Access, Caller};
use storage::{DeleteRange, Key, KeyRange};
use tonic::Status;

pub(super) struct WriteRights(Option<(Arc<Access>, Caller)>);

impl WriteRights {
    /// As without authentication.
    pub(super) const ALL: WriteRights = WriteRights(None);

    pub(super) fn of(node: &Node, credentials: &Credentials) -> Result<WriteRights, Status> {
        let access = node.keyspace().server().access();
        if !access.is_enabled() {
            return Ok(WriteRights::ALL);
        }
        let caller = credentials.caller(node.tokens(), &access).map_err(status::refused)?;
        Ok(WriteRights(Some((access, caller))))
    }

    pub(super) fn allow(&self, key: &Bytes) -> bool {
        let Some((access, caller)) = &self.0 else { return true };
        let Ok(key) = Key::new(key.clone()) else { return false };
        let deletion = DeleteRange { range: KeyRange::single(key), prev_kv: false };
        access.rights(caller).is_ok_and(|rights| rights.check_delete(&deletion).is_ok())
    }
}
