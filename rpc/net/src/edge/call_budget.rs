//! Limits the memory of open calls, and refuses a new call on a connection that has used up its share.
//!
//! HTTP/2's limit on concurrent streams cannot do that. At that limit a client waits for a stream to end, and watch
//! streams never end.
//!
//! This budget is separate from the budget of requests, because it never reclaims memory: an admitted call runs to its
//! end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use http::Request;
use rpc_wire::status;
use tonic::Status;
use tracing::warn;

use super::message_size::header_bytes;
use crate::memory::MemoryBudget;
use crate::meters::RareLine;

/// The memory charged for an open call, not counting its headers and messages. An idle watch stream uses about this
/// much.
const CALL_BYTES: usize = 16 << 10;
/// The memory charged for an open `Range`. It is less, because the ranges of a connection wait in a queue, and only a
/// few have buffers at one time.
const RANGE_BYTES: usize = 6 << 10;
/// A connection may always use this much for its watch streams, and this much again for its other calls, even if the
/// budget is exhausted.
const FREE_BYTES: usize = 128 << 10;
/// The lower bound of the budget.
const BUDGET_BYTES_MIN: usize = 64 << 20;
/// A connection's share, as a percentage of the memory that all other calls leave free. It applies to the connection's
/// watch streams and to its other calls separately. So a connection that is full of watches can still write and renew
/// leases, and some memory always remains for later connections.
const SHARE_PERCENT: usize = 90;
/// The path suffixes that identify a watch stream, in gRPC and in the gateway.
const WATCH_PATHS: [&str; 4] = ["/Watch", "/watch", "/Observe", "/observe"];

static REFUSED: RareLine = RareLine::new();

/// The budget for the open calls of all authenticated connections.
#[derive(Debug)]
pub(super) struct CallBudget {
    bytes_max: usize,
    /// The bytes in use. The reply budget reads this too, because replies may use the memory that calls leave free.
    pub(super) bytes: Arc<AtomicUsize>,
}

impl CallBudget {
    /// Creates a budget that is 83 % (5/6) as large as the budget of `requests`.
    pub(super) fn beside(requests: &MemoryBudget) -> Arc<CallBudget> {
        Arc::new(CallBudget { bytes_max: (requests.bytes().0 / 6 * 5).max(BUDGET_BYTES_MIN), bytes: Arc::default() })
    }
}

/// The open calls of one connection. Only the connection's task changes them.
#[derive(Debug)]
pub(super) struct OpenCalls {
    budget: Arc<CallBudget>,
    watch_bytes: AtomicUsize,
    other_bytes: AtomicUsize,
    /// The part of `watch_bytes` and `other_bytes` that is currently charged to the budget.
    charged: AtomicUsize,
}

impl OpenCalls {
    pub(super) fn new(budget: Arc<CallBudget>) -> Arc<OpenCalls> {
        Arc::new(OpenCalls {
            budget,
            watch_bytes: AtomicUsize::new(0),
            other_bytes: AtomicUsize::new(0),
            charged: AtomicUsize::new(0),
        })
    }

    /// Admits a call, and counts its memory until the returned guard is dropped. Errors: the connection has used up its
    /// share.
    pub(super) fn admit(self: &Arc<Self>, request: &Request<Body>) -> Result<OpenCall, Status> {
        let target = request.uri().path_and_query().map_or("", |target| target.as_str());
        let own_bytes = if target.ends_with("/Range") { RANGE_BYTES } else { CALL_BYTES };
        let bytes = own_bytes + target.len() + header_bytes(request.headers());
        let is_watch = WATCH_PATHS.iter().any(|end| request.uri().path().ends_with(end));
        let wanted = self.bytes_of_kind(is_watch).load(Ordering::Relaxed) + bytes;
        if wanted > FREE_BYTES && wanted > self.share(is_watch) {
            if let Some(unsaid) = REFUSED.is_due() {
                warn!(bytes = self.bytes(), unsaid, "a call is refused: its connection has too many open calls");
            }
            return Err(status::too_many_open_calls());
        }
        self.bytes_of_kind(is_watch).fetch_add(bytes, Ordering::Relaxed);
        Ok(OpenCall { calls: Arc::clone(self), bytes, is_watch })
    }

    /// The memory of the open calls.
    pub(super) fn bytes(&self) -> usize {
        self.watch_bytes.load(Ordering::Relaxed) + self.other_bytes.load(Ordering::Relaxed)
    }

    /// Charges the connection's open calls to the budget, and returns the bytes that do not fit. `admit` does not
    /// charge, so connections that admit calls at the same time can together admit more than fits.
    pub(super) fn charge(&self) -> usize {
        let wanted = self.bytes().saturating_sub(FREE_BYTES);
        let before = self.charged.load(Ordering::Relaxed);
        if wanted == before {
            return 0;
        }
        let mut granted = 0;
        let _ = self.budget.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, |all| {
            let others = all - before;
            granted = wanted.min(self.budget.bytes_max - others);
            Some(others + granted)
        });
        self.charged.store(granted, Ordering::Relaxed);
        wanted - granted
    }

    fn bytes_of_kind(&self, is_watch: bool) -> &AtomicUsize {
        if is_watch { &self.watch_bytes } else { &self.other_bytes }
    }

    fn share(&self, is_watch: bool) -> usize {
        let others = self.budget.bytes.load(Ordering::Relaxed) - self.charged.load(Ordering::Relaxed);
        let other_kind = self.bytes_of_kind(!is_watch).load(Ordering::Relaxed);
        (self.budget.bytes_max - others).saturating_sub(other_kind) / 100 * SHARE_PERCENT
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
    is_watch: bool,
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.calls.bytes_of_kind(self.is_watch).fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A budget for this number of the calls that `fill` makes.
    fn budget(calls: usize) -> Arc<CallBudget> {
        Arc::new(CallBudget { bytes_max: calls * (CALL_BYTES + "/".len()), bytes: Arc::default() })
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
        assert_eq!(connections.iter().map(Vec::len).collect::<Vec<_>>(), [900, 97, 17]);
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
