//! Decides what the caller of `top` may see.

use std::sync::Arc;

use rpc_state::traffic::{KeySpan, TrafficClient};
use rpc_wire::status;
use storage::access::{Access, Caller};
use storage::{Key, KeyRange, RangeEnd};
use tonic::Status;

use crate::context::Context;

/// A caller with the rights of one moment. Equal viewers see the same.
#[derive(Clone, Debug)]
pub(super) enum Viewer {
    /// A user with the role root, or anybody on a server without users.
    Unlimited,
    Limited(Caller, Arc<Access>),
}

impl PartialEq for Viewer {
    fn eq(&self, other: &Viewer) -> bool {
        match (self, other) {
            (Viewer::Unlimited, Viewer::Unlimited) => true,
            (Viewer::Limited(one, its_access), Viewer::Limited(other, access)) => {
                one.name() == other.name() && Arc::ptr_eq(its_access, access)
            }
            _ => false,
        }
    }
}

impl Viewer {
    pub(super) fn of(context: &Context, caller: &Caller) -> Result<Viewer, Status> {
        let access = context.keyspace.server().access();
        let is_unlimited = access.rights(caller).map_err(status::refused)?.is_unlimited();
        Ok(if is_unlimited { Viewer::Unlimited } else { Viewer::Limited(caller.clone(), access) })
    }

    pub(super) fn is_limited(&self) -> bool {
        matches!(self, Viewer::Limited(..))
    }

    pub(super) fn sees_key(&self, key: &[u8]) -> bool {
        self.may_read(key, &RangeEnd::SingleKey)
    }

    /// A prefix needs the right to all its keys.
    pub(super) fn sees(&self, keys: &KeySpan) -> bool {
        if !keys.is_prefix || !self.is_limited() {
            return self.sees_key(&keys.bytes);
        }
        let range = Key::new(keys.bytes.clone()).map_or(KeyRange::all(), KeyRange::prefix);
        self.may_read(range.start.bytes(), &range.end)
    }

    /// Only root may list users, so others see no name and no address but their own.
    pub(super) fn knows(&self, client: &TrafficClient) -> bool {
        match self {
            Viewer::Unlimited => true,
            Viewer::Limited(caller, _) => client.is_user(caller.name()),
        }
    }

    fn may_read(&self, start: &[u8], end: &RangeEnd) -> bool {
        match self {
            Viewer::Unlimited => true,
            Viewer::Limited(caller, access) => {
                access.rights(caller).and_then(|rights| rights.check_readable(start, end)).is_ok()
            }
        }
    }
}
