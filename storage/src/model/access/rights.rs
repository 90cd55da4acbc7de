//! Callers, and the keys that each of them may read and write.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::model::access::role::{KeySpans, Role, SpanEnd};
use crate::model::access::{Access, AccessError, Judged, ROOT, User};
use crate::model::request::{DeleteRange, KeyRange, Op, Put, PutValue, RangeEnd, Txn};

/// The sender of a request, and the proof of the name. The WAL records it: new variants go last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Caller {
    /// No name. With authentication on, everything is refused.
    #[default]
    Nobody,
    /// A name that is valid as long as the user exists, such as a certificate's.
    Named(#[serde(with = "shared_name")] Arc<str>),
    /// A user who gave the password at this revision of users and roles. Valid until the password changes.
    LoggedIn(#[serde(with = "shared_name")] Arc<str>, u64),
    /// A user with a token that was signed at this revision. Valid until any user or role changes.
    Signed(#[serde(with = "shared_name")] Arc<str>, u64),
}

/// The permissions of one caller. Each check answers `Denied` without looking at any stored key.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'a> {
    access: &'a Access,
    /// `None` if everything is allowed.
    limited: Option<&'a User>,
}

impl Caller {
    /// The user's name; empty for `Nobody`.
    pub fn name(&self) -> &str {
        match self {
            Caller::Nobody => "",
            Caller::Named(name) | Caller::LoggedIn(name, _) | Caller::Signed(name, _) => name,
        }
    }

    /// The same caller for a stream that was admitted: changes of other users and of roles do not void the login.
    #[must_use]
    pub fn admitted(self) -> Caller {
        match self {
            Caller::Signed(name, revision) => Caller::LoggedIn(name, revision),
            other => other,
        }
    }
}

impl Access {
    /// Checks that the caller has a name and a login that is still valid. Errors: `UserEmpty`, `LoginVoid`,
    /// `OldRevision`.
    pub fn check_named(&self, caller: &Caller) -> Judged<()> {
        self.find(caller).map(drop)
    }

    /// Checks that the caller has the role `root`. Errors: as `check_named`; `UserNotFound`, `Denied`.
    pub fn check_root(&self, caller: &Caller) -> Judged<()> {
        if !self.is_enabled() {
            return Ok(());
        }
        allowed(self.find(caller)?.ok_or(AccessError::UserNotFound)?.roles.contains(ROOT))
    }

    /// The caller's permissions. Errors: as `check_named`; `Denied` for a name without a user.
    pub fn rights(&self, caller: &Caller) -> Judged<Rights<'_>> {
        if !self.is_enabled() {
            return Ok(Rights { access: self, limited: None });
        }
        if matches!(caller, Caller::Signed(_, revision) if *revision < self.revision) {
            return Err(AccessError::OldRevision);
        }
        let user = self.find(caller)?.ok_or(AccessError::Denied)?;
        Ok(Rights { access: self, limited: (!user.roles.contains(ROOT)).then_some(user) })
    }

    fn find(&self, caller: &Caller) -> Judged<Option<&User>> {
        let Some(enabled_at) = self.enabled_at else { return Ok(None) };
        let user = self.user(caller.name()).ok();
        let holds = |since: u64| user.is_some_and(|user| since >= user.password_at.max(enabled_at));
        match caller {
            Caller::Nobody => Err(AccessError::UserEmpty),
            Caller::LoggedIn(_, since) if !holds(*since) => Err(AccessError::LoginVoid),
            Caller::Signed(_, since) if *since < self.revision && !holds(*since) => Err(AccessError::OldRevision),
            _ => Ok(user),
        }
    }
}

impl Rights<'_> {
    /// True if every check passes.
    pub fn is_unlimited(&self) -> bool {
        self.limited.is_none()
    }

    /// Checks a read or a watch.
    pub fn check_read(&self, range: &KeyRange) -> Judged<()> {
        self.check_readable(range.start.bytes(), &range.end)
    }

    /// Checks a put, without the other keys of its lease. Returning or keeping the old value counts as a read.
    pub fn check_put(&self, put: &Put) -> Judged<()> {
        if put.prev_kv || put.value == PutValue::Keep {
            self.check_readable(put.key.bytes(), &RangeEnd::SingleKey)?;
        }
        self.check_writable(put.key.bytes(), &RangeEnd::SingleKey)
    }

    /// Checks a deletion.
    pub fn check_delete(&self, delete: &DeleteRange) -> Judged<()> {
        if delete.prev_kv {
            self.check_read(&delete.range)?;
        }
        self.check_writable(delete.range.start.bytes(), &delete.range.end)
    }

    /// Checks a whole transaction: all conditions and both branches, at every depth.
    pub fn check_txn(&self, txn: &Txn) -> Judged<()> {
        if self.is_unlimited() {
            return Ok(());
        }
        txn.with_nested().try_for_each(|txn| {
            txn.compares.iter().try_for_each(|compare| self.check_read(&compare.range))?;
            txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
                Op::Range(read) => self.check_read(&read.range),
                Op::Put(put) => self.check_put(put),
                Op::DeleteRange(delete) => self.check_delete(delete),
                Op::Txn(_) => Ok(()),
            })
        })
    }

    /// Checks that all keys from `start` to `end` may be read.
    pub fn check_readable(&self, start: &[u8], end: &RangeEnd) -> Judged<()> {
        allowed(self.covers(start, end, |role| &role.readable))
    }

    /// Checks that all keys from `start` to `end` may be written.
    pub fn check_writable(&self, start: &[u8], end: &RangeEnd) -> Judged<()> {
        allowed(self.covers(start, end, |role| &role.writable))
    }

    /// Walks from interval to interval: several roles may cover a range together.
    fn covers(&self, start: &[u8], end: &RangeEnd, spans: fn(&Role) -> &KeySpans) -> bool {
        let Some(user) = self.limited else { return true };
        let mut from = start;
        loop {
            let mut roles = user.roles.iter().filter_map(|name| self.access.role(name).ok());
            match (roles.find_map(|role| spans(role).reach(from)), end) {
                (None, _) => return false,
                (Some(SpanEnd::Open), _) | (Some(_), RangeEnd::SingleKey) => return true,
                (Some(SpanEnd::Before(reach)), RangeEnd::Before(end)) if reach >= end => return true,
                (Some(SpanEnd::Before(reach)), _) => from = reach,
            }
        }
    }
}

fn allowed(is_allowed: bool) -> Judged<()> {
    if is_allowed { Ok(()) } else { Err(AccessError::Denied) }
}

/// A shared name is logged as a string.
mod shared_name {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(name: &str, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(name)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
        String::deserialize(from).map(Arc::from)
    }
}
