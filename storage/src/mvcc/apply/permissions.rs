//! Authorizes a command (RBAC) by the users and roles that are in force at its position in the WAL.
//!
//! So a permission that was revoked earlier in the WAL never authorizes a write, however long that write was queued.

use std::collections::BTreeSet;

use crate::model::access::{Access, Caller, Judged};
use crate::model::error::Error;
use crate::model::request::{Op, Put, PutLease, RangeEnd};
use crate::model::types::LeaseId;
use crate::mvcc::apply::command::Command;
use crate::mvcc::read::Sources;

/// Runs all permission checks of a command. The inner error refuses the command; the outer error is a failed read.
///
/// To revoke a lease, or to attach a key to it, the caller needs the permission to write all keys of that lease.
pub(crate) fn verdict(
    access: &Access,
    sources: &Sources,
    caller: &Caller,
    command: &Command,
) -> Result<Judged<()>, Error> {
    if !access.is_enabled() {
        return Ok(Ok(()));
    }

    let mut verdict = without_leases(access, caller, command);
    for lease in leases(command) {
        if verdict.is_ok() {
            verdict = lease_writable(access, sources, caller, lease)?;
        }
    }
    Ok(verdict)
}

/// The permission checks that read no stored keys. A command that is not listed here needs the role `root`.
pub(crate) fn without_leases(access: &Access, caller: &Caller, command: &Command) -> Judged<()> {
    match command {
        Command::Put(put) => access.rights(caller)?.check_put(put),
        Command::DeleteRange(delete) => access.rights(caller)?.check_delete(delete),
        Command::Txn(txn, _) => access.rights(caller)?.check_txn(txn),
        Command::LeaseGrant(..) | Command::LeaseRevoke(_) => access.check_named(caller),
        _ => access.check_root(caller),
    }
}

/// Checks that the caller may write every key of a lease.
pub(crate) fn lease_writable(
    access: &Access,
    sources: &Sources,
    caller: &Caller,
    lease: LeaseId,
) -> Result<Judged<()>, Error> {
    if access.check_root(caller).is_ok() {
        return Ok(Ok(()));
    }

    let check = |start: &[u8], end: &RangeEnd| access.rights(caller)?.check_writable(start, end);
    // Usually one permission covers the range from the lease's first key to its last. The check then takes the same
    // time for any number of keys.
    let Some((first, last)) = sources.lease_bounds(lease)? else { return Ok(Ok(())) };
    if check(&first, &RangeEnd::Before([last.as_ref(), &[0]].concat().into())).is_ok() {
        return Ok(Ok(()));
    }

    let mut verdict = Ok(());
    sources.visit_lease_keys(lease, &[], &mut |key| {
        verdict = check(&key, &RangeEnd::SingleKey);
        Ok(verdict.is_ok())
    })?;
    Ok(verdict)
}

/// The leases that a command revokes, or attaches keys to.
pub(crate) fn leases(command: &Command) -> BTreeSet<LeaseId> {
    let attached = |put: &Put| if let PutLease::Attach(lease) = put.lease { Some(lease) } else { None };
    match command {
        Command::Put(put) => attached(put).into_iter().collect(),
        Command::LeaseRevoke(lease) => BTreeSet::from([*lease]),
        Command::Txn(txn, _) => {
            let ops = txn.with_nested().flat_map(|txn| txn.success.iter().chain(&txn.failure));
            ops.filter_map(|op| if let Op::Put(put) = op { attached(put) } else { None }).collect()
        }
        _ => BTreeSet::new(),
    }
}
