//! Lists the calls to the file system that have not returned, so that another thread can name one that hangs.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use crate::locks::lock;

/// The running calls of one keyspace: one per thread at most.
#[derive(Default)]
pub(crate) struct RunningIo {
    calls: Mutex<IoCalls>,
    clock: OnceLock<Box<dyn Fn() -> Duration + Send + Sync>>,
}

#[derive(Default)]
struct IoCalls {
    /// Oldest first.
    running: Vec<IoCall>,
    begun: u64,
}

struct IoCall {
    number: u64,
    operation: &'static str,
    path: Arc<Path>,
    /// `None` if it began before there was a clock. It then counts from the first look.
    since: Option<Duration>,
}

/// Takes a call off the list, also after a panic.
struct ListedCall<'a> {
    io: &'a RunningIo,
    number: u64,
}

impl RunningIo {
    /// Sets the clock, once.
    pub(crate) fn time_by(&self, clock: impl Fn() -> Duration + Send + Sync + 'static) {
        assert!(self.clock.set(Box::new(clock)).is_ok(), "one keyspace times the calls");
    }

    /// Lists `call` while it runs.
    pub(super) fn run<T>(&self, operation: &'static str, path: &Arc<Path>, call: impl FnOnce() -> T) -> T {
        let mut calls = lock(&self.calls);
        // Under the lock, so that the list is in the order of age.
        let since = self.clock.get().map(|now| now());
        calls.begun += 1;
        let number = calls.begun;
        calls.running.push(IoCall { number, operation, path: Arc::clone(path), since });
        drop(calls);

        let _listed = ListedCall { io: self, number };
        call()
    }

    /// The operation, the file and the age of the oldest running call.
    pub(crate) fn oldest(&self) -> Option<(&'static str, Arc<Path>, Duration)> {
        let now = self.clock.get()?();
        let mut calls = lock(&self.calls);
        let call = calls.running.first_mut()?;
        Some((call.operation, Arc::clone(&call.path), now.saturating_sub(*call.since.get_or_insert(now))))
    }
}

impl Drop for ListedCall<'_> {
    fn drop(&mut self) {
        lock(&self.io.calls).running.retain(|call| call.number != self.number);
    }
}

impl fmt::Debug for RunningIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningIo").finish_non_exhaustive()
    }
}
