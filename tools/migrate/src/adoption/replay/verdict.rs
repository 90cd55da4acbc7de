//! Checks a logged request against etcd's permissions and its alarms. Our own rules are stricter.
//!
//! Patch releases of etcd have added checks within transactions, and its files name only the minor release.

use storage::access::{Access, AccessError, Caller, Judged, Rights};
use storage::{AlarmKind, DeleteRange, Error, KeyRange, Keyspace, LeaseId, Op, Put, PutLease, RangeEnd, Txn};

use super::request::Action;

/// From this release on, etcd checks the permissions for all parts of a transaction.
const THOROUGH_SINCE: (u64, u64) = (3, 7);

/// What etcd does with a request. The verdict on a transaction is the greatest of the verdicts on its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Allowed,
    /// Some releases allow it, and others refuse it.
    Disputed,
    Refused,
}

/// The verdict of an etcd that has raised this alarm.
pub(super) fn under_alarm(kind: AlarmKind, action: &Action) -> Verdict {
    match action {
        _ if kind != AlarmKind::Corrupt => without_space(action),
        Action::Raise(_) | Action::Disarm(_) | Action::Access(_) => Verdict::Allowed,
        _ => Verdict::Refused,
    }
}

fn without_space(action: &Action) -> Verdict {
    fn of_txn(txn: &Txn) -> Verdict {
        greatest(txn.success.iter().chain(&txn.failure).map(|op| match op {
            Op::Put(_) => Verdict::Refused,
            Op::Txn(nested) => of_txn(nested).min(Verdict::Disputed),
            Op::Range(_) | Op::DeleteRange(_) => Verdict::Allowed,
        }))
    }

    match action {
        Action::Put(_) | Action::Grant { .. } => Verdict::Refused,
        Action::Txn(txn) => of_txn(txn),
        _ => Verdict::Allowed,
    }
}

/// The permissions of one caller.
pub(super) struct EtcdRights<'a> {
    keyspace: &'a Keyspace,
    rights: Judged<Rights<'a>>,
    /// The strictest verdict that a check can give if early releases lack that check.
    late_check: Verdict,
}

impl<'a> EtcdRights<'a> {
    pub(super) fn new(
        keyspace: &'a Keyspace,
        access: &'a Access,
        caller: &Caller,
        release: Option<(u64, u64)>,
    ) -> EtcdRights<'a> {
        let late_check = if release >= Some(THOROUGH_SINCE) { Verdict::Refused } else { Verdict::Disputed };
        EtcdRights { keyspace, rights: access.rights(caller), late_check }
    }

    /// A change of users and roles is authorized when it is applied.
    pub(super) fn authorize(&self, action: &Action) -> Result<Verdict, Error> {
        if self.rights.as_ref().is_ok_and(Rights::is_unlimited) {
            return Ok(Verdict::Allowed);
        }

        Ok(match action {
            Action::Put(put) => self.write(put.key.bytes()).max(self.put_options(put)?),
            Action::Delete(delete) => self.delete(delete),
            Action::Txn(txn) => self.txn(txn)?,
            // Later releases let root revoke a lease with an outdated token.
            Action::Revoke(lease) if matches!(self.rights, Err(AccessError::OldRevision)) => {
                self.lease(*lease)?.min(Verdict::Disputed)
            }
            Action::Revoke(lease) => self.lease(*lease)?,
            _ => Verdict::Allowed,
        })
    }

    fn txn(&self, txn: &Txn) -> Result<Verdict, Error> {
        let mut verdict = greatest(txn.compares.iter().map(|compare| self.read(&compare.range)));
        for op in txn.success.iter().chain(&txn.failure) {
            verdict = verdict.max(match op {
                Op::Range(read) => self.read(&read.range),
                Op::Put(put) => self.write(put.key.bytes()).max(self.put_options(put)?.min(self.late_check)),
                Op::DeleteRange(delete) => self.delete(delete),
                Op::Txn(nested) => self.txn(nested)?.min(self.late_check),
            });
        }
        Ok(verdict)
    }

    fn put_options(&self, put: &Put) -> Result<Verdict, Error> {
        let of_value = if put.prev_kv { self.read(&KeyRange::single(put.key.clone())) } else { Verdict::Allowed };
        let of_lease = if let PutLease::Attach(lease) = put.lease { self.lease(lease)? } else { Verdict::Allowed };
        Ok(of_value.max(of_lease))
    }

    fn lease(&self, lease: LeaseId) -> Result<Verdict, Error> {
        let found = self.keyspace.lease_time_to_live(lease, true)?;
        Ok(greatest(found.iter().flat_map(|lease| &lease.keys).map(|key| self.write(key))))
    }

    fn write(&self, key: &[u8]) -> Verdict {
        self.check(|rights| rights.check_writable(key, &RangeEnd::SingleKey))
    }

    fn read(&self, range: &KeyRange) -> Verdict {
        self.check_range(range, |rights| rights.check_read(range))
    }

    fn delete(&self, delete: &DeleteRange) -> Verdict {
        self.check_range(&delete.range, |rights| rights.check_delete(delete))
    }

    /// For an empty range, etcd's answer depends on the shape of its tree of permissions.
    fn check_range(&self, range: &KeyRange, check: impl FnOnce(&Rights) -> Judged<()>) -> Verdict {
        let is_empty = matches!(&range.end, RangeEnd::Before(end) if end <= range.start.bytes());
        if is_empty && self.rights.is_ok() { Verdict::Disputed } else { self.check(check) }
    }

    fn check(&self, check: impl FnOnce(&Rights) -> Judged<()>) -> Verdict {
        if self.rights.as_ref().is_ok_and(|rights| check(rights).is_ok()) { Verdict::Allowed } else { Verdict::Refused }
    }
}

fn greatest(verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    verdicts.max().unwrap_or(Verdict::Allowed)
}
