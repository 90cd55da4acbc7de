//! Calls that run once the hub has delivered a revision, whether or not anybody waits for them.

use std::fmt;
use std::sync::Mutex;

use crate::locks::lock;
use crate::model::error::Error;
use crate::model::types::Revision;

/// The calls that may wait; one more is refused.
const CALLS_MAX: usize = 10_000;

/// May run under the hub's lock, so it must not block or use the hub.
type Callback = Box<dyn FnOnce() + Send>;

pub(crate) struct DeferredCalls(Mutex<DeferredInner>);

struct DeferredInner {
    reached: Revision,
    waiting: Vec<(Revision, Callback)>,
}

impl DeferredCalls {
    pub(super) fn new(reached: Revision) -> DeferredCalls {
        DeferredCalls(Mutex::new(DeferredInner { reached, waiting: Vec::new() }))
    }

    /// Runs `call` when the hub has reached `revision` or has ended, which may be at once. Errors: `TooManyRequests`.
    pub(crate) fn call_at(&self, revision: Revision, call: Callback) -> Result<(), Error> {
        let mut inner = lock(&self.0);
        if revision <= inner.reached {
            call();
        } else if inner.waiting.len() < CALLS_MAX {
            inner.waiting.push((revision, call));
        } else {
            return Err(Error::TooManyRequests { queued: CALLS_MAX });
        }
        Ok(())
    }

    /// The highest revision that a call waits for.
    pub(crate) fn last_awaited(&self) -> Option<Revision> {
        lock(&self.0).waiting.iter().map(|(revision, _)| *revision).max()
    }

    /// Runs the calls that are due, oldest first.
    pub(super) fn advance(&self, reached: Revision) {
        let mut inner = lock(&self.0);
        inner.reached = reached;
        inner.waiting.extract_if(.., |(revision, _)| *revision <= reached).for_each(|(_, call)| call());
    }
}

impl fmt::Debug for DeferredCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeferredCalls").finish_non_exhaustive()
    }
}
