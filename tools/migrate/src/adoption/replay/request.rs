//! Turns an entry of etcd's log into a request to the keyspace.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use rpc_wire::convert;
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use storage::access::{AccessChange, Caller, PasswordHash, Permission};
use storage::{Alarm, DeleteRange, Error, LeaseId, Put, Txn};

use super::Doubt;
use crate::etcd_files::{EntryId, RaftEntry, RaftRequest, RequestKind, V2Request};

/// etcd logs this before it checks it, so etcd may have refused it.
#[derive(Debug)]
pub(super) struct LoggedRequest {
    pub(super) entry: EntryId,
    pub(super) caller: Caller,
    pub(super) action: Action,
}

#[derive(Debug)]
pub(super) enum Action {
    Put(Put),
    Delete(DeleteRange),
    Txn(Txn),
    Compact(i64),
    Grant { lease: LeaseId, ttl: i64 },
    Revoke(LeaseId),
    Raise(Alarm),
    Disarm(Alarm),
    Access(AccessChange),
}

impl LoggedRequest {
    /// `None` if the entry changes nothing that is migrated.
    pub(super) fn of(entry: &RaftEntry) -> Result<Option<LoggedRequest>, Doubt> {
        if entry.kind != 0 {
            return Err(Doubt::Members);
        }
        if V2Request::of(entry).is_some() {
            return Ok(None);
        }

        let RaftRequest { sender, kind } = RaftRequest::decode(entry.data.clone()).map_err(|_| Doubt::Unknown)?;
        let sender = sender.filter(|sender| !sender.user.is_empty());
        let caller = sender.map_or(Caller::Nobody, |sender| Caller::Signed(sender.user.into(), sender.access_revision));
        let action = kind.map(action_of).transpose()?.flatten();
        Ok(action.map(|action| LoggedRequest { entry: entry.id(), caller, action }))
    }
}

fn action_of(kind: RequestKind) -> Result<Option<Action>, Doubt> {
    let unknown = |_: Error| Doubt::Unknown;
    Ok(Some(match kind {
        RequestKind::Put(put) => Action::Put(convert::put(put).map_err(unknown)?),
        RequestKind::DeleteRange(range) => Action::Delete(convert::delete_range(range).map_err(unknown)?),
        RequestKind::Txn(txn) => Action::Txn(convert::txn(txn, usize::MAX).map_err(unknown)?),
        RequestKind::Compaction(compaction) => Action::Compact(compaction.revision),
        RequestKind::LeaseGrant(lease) => Action::Grant { lease: LeaseId(lease.id), ttl: lease.ttl.max(1) },
        RequestKind::LeaseRevoke(lease) => Action::Revoke(LeaseId(lease.id)),
        RequestKind::Alarm(request) => match (request.action(), convert::alarm(&request)) {
            (AlarmAction::Get, _) | (_, None) => return Ok(None),
            (AlarmAction::Activate, Some(alarm)) => Action::Raise(alarm),
            (AlarmAction::Deactivate, Some(alarm)) => Action::Disarm(alarm),
        },
        RequestKind::AuthEnable(_) => Action::Access(AccessChange::Enable),
        RequestKind::AuthDisable(_) => Action::Access(AccessChange::Disable),
        RequestKind::UserAdd(user) => {
            let has_password = user.options.is_none_or(|options| !options.no_password);
            let hash = has_password.then(|| hash_of(&user.password, &user.hashed_password)).transpose()?;
            Action::Access(AccessChange::AddUser(user.name, hash))
        }
        RequestKind::UserDelete(user) => Action::Access(AccessChange::DeleteUser(user.name)),
        RequestKind::UserChangePassword(user) => {
            Action::Access(AccessChange::SetPassword(user.name, hash_of(&user.password, &user.hashed_password)?))
        }
        RequestKind::UserGrantRole(grant) => Action::Access(AccessChange::GrantRole(grant.user, grant.role)),
        RequestKind::UserRevokeRole(grant) => Action::Access(AccessChange::RevokeRole(grant.name, grant.role)),
        RequestKind::RoleAdd(role) => Action::Access(AccessChange::AddRole(role.name)),
        RequestKind::RoleDelete(role) => Action::Access(AccessChange::DeleteRole(role.role)),
        RequestKind::RoleGrantPermission(grant) => {
            let Some(given) = grant.perm else { return Ok(None) };
            let permission = Permission { kind: given.perm_type, key: given.key, range_end: given.range_end };
            Action::Access(AccessChange::GrantPermission(grant.name, permission))
        }
        RequestKind::RoleRevokePermission(grant) => {
            Action::Access(AccessChange::RevokePermission(grant.role, grant.key, grant.range_end))
        }
    }))
}

/// etcd 3.4 logs the password itself, and later releases its hash.
fn hash_of(password: &str, hashed: &str) -> Result<PasswordHash, Doubt> {
    let hash = BASE64_STANDARD.decode(hashed).ok().filter(|hash| password.is_empty() || !hash.is_empty());
    hash.map(|hash| PasswordHash(hash.into())).ok_or(Doubt::Access)
}
