//! Bounds the memory of open calls, and refuses a new call of a connection that has more than its share.
//!
//! HTTP/2's own limit of streams cannot do that: at the limit a client waits for a free stream, and watches never free theirs.
//! The budget is separate from that of requests, because it never takes memory back. An admitted call runs to its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use http::Request;
use tonic::Status;
use tracing::warn;

use super::message_size::header_bytes;
use crate::memory::MemoryBudget;
use crate::metrics::RareLine;
use crate::wire::status;

/// The memory of an open call without its headers and messages. An idle watch stream takes about that much.
const CALL_BYTES: usize = 16 << 10;
/// The same for a `Range`. A connection's ranges wait in line, so few of them have buffers.
const RANGE_BYTES: usize = 6 << 10;
/// The calls of a connection may always take so much, whatever the others hold.
const FREE_BYTES: usize = 128 << 10;
/// The smallest budget of all connections.
const BUDGET_BYTES_MIN: usize = 64 << 20;
/// A connection may take this percentage of the memory that the others leave. The rest is for later connections.
const SHARE_PERCENT: usize = 75;

static REFUSED: RareLine = RareLine::new();

/// The open calls of all connections that have a login.
#[derive(Debug)]
pub(super) struct CallBudget {
    bytes_max: usize,
    bytes: AtomicUsize,
}

impl CallBudget {
    /// A budget as large as that of `requests`.
    pub(super) fn beside(requests: &MemoryBudget) -> Arc<CallBudget> {
        Arc::new(CallBudget { bytes_max: requests.bytes().0.max(BUDGET_BYTES_MIN), bytes: AtomicUsize::new(0) })
    }
}

/// The open calls of one connection. Only the connection's task changes them.
#[derive(Debug)]
pub(super) struct OpenCalls {
    budget: Arc<CallBudget>,
    bytes: AtomicUsize,
    /// The part of `bytes` that counts in the budget.
    charged: AtomicUsize,
}

impl OpenCalls {
    pub(super) fn new(budget: Arc<CallBudget>) -> Arc<OpenCalls> {
        Arc::new(OpenCalls { budget, bytes: AtomicUsize::new(0), charged: AtomicUsize::new(0) })
    }

    /// Counts a call until the result is dropped. Errors: the connection has used up its share.
    pub(super) fn admit(self: &Arc<Self>, request: &Request<Body>) -> Result<OpenCall, Status> {
        let target = request.uri().path_and_query().map_or("", |target| target.as_str());
        let own_bytes = if target.ends_with("/Range") { RANGE_BYTES } else { CALL_BYTES };
        let bytes = own_bytes + target.len() + header_bytes(request.headers());
        let wanted = self.bytes() + bytes;
        if wanted > FREE_BYTES && wanted > self.share() {
            if let Some(unsaid) = REFUSED.is_due() {
                warn!(bytes = self.bytes(), unsaid, "a call is refused: its connection has too many open calls");
            }
            return Err(status::too_many_open_calls());
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(OpenCall { calls: Arc::clone(self), bytes })
    }

    /// The memory of the open calls.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Brings the budget up to date, and returns the bytes for which it has no room. Connections that admit calls at the same time can
    /// exceed it together.
    pub(super) fn charge(&self) -> usize {
        let wanted = self.bytes().saturating_sub(FREE_BYTES);
        let before = self.charged.load(Ordering::Relaxed);
        if wanted == before {
            return 0;
        }
        let mut granted = 0;
        let _ = self.budget.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |all| {
            let others = all - before;
            granted = wanted.min(self.budget.bytes_max - others);
            Some(others + granted)
        });
        self.charged.store(granted, Ordering::Relaxed);
        wanted - granted
    }

    fn share(&self) -> usize {
        let others = self.budget.bytes.load(Ordering::Relaxed) - self.charged.load(Ordering::Relaxed);
        (self.budget.bytes_max - others) / 100 * SHARE_PERCENT
    }
}

impl Drop for OpenCalls {
    fn drop(&mut self) {
        self.budget.bytes.fetch_sub(*self.charged.get_mut(), Ordering::Relaxed);
    }
}

/// One admitted call.
#[derive(Debug)]
pub(super) struct OpenCall {
    calls: Arc<OpenCalls>,
    bytes: usize,
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.calls.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A budget for so many calls of `fill`.
    fn budget(calls: usize) -> Arc<CallBudget> {
        Arc::new(CallBudget { bytes_max: calls * (CALL_BYTES + "/".len()), bytes: AtomicUsize::new(0) })
    }

    fn fill(connection: &Arc<OpenCalls>) -> Vec<OpenCall> {
        std::iter::from_fn(|| connection.admit(&Request::default()).ok()).collect()
    }

    #[test]
    fn each_connection_leaves_room_for_the_next_and_the_last_has_a_few_calls() {
        let budget = budget(1000);
        let connect = |_| {
            let connection = OpenCalls::new(Arc::clone(&budget));
            let calls = fill(&connection);
            assert_eq!(connection.charge(), 0);
            calls
        };
        let connections: Vec<_> = (0..3).map(connect).collect();
        assert_eq!(connections.iter().map(Vec::len).collect::<Vec<_>>(), [750, 193, 54]);
        drop(connections);
        assert_eq!(budget.bytes.load(Ordering::Relaxed), 0);
        assert_eq!(fill(&OpenCalls::new(self::budget(0))).len(), 7);
    }

    #[test]
    fn calls_that_were_admitted_at_the_same_time_do_not_overdraw_the_budget() {
        let budget = budget(1000);
        let [first, second] = [(); 2].map(|()| OpenCalls::new(Arc::clone(&budget)));
        let first_calls = fill(&first);
        let _second_calls = fill(&second);
        assert_eq!(first.charge(), 0);
        assert_eq!(second.charge(), first.bytes() + second.bytes() - 2 * FREE_BYTES - budget.bytes_max);
        drop(first_calls);
        assert_eq!([first.charge(), second.charge()], [0, 0]);
    }
}
