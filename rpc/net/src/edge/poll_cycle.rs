//! A poll cycle: a task keeps polling while wake-ups arrive, before it returns to the runtime.
//!
//! A request that has sent data is often woken at once to send more, and other requests wake meanwhile. Returning to
//! the runtime each time would split their output into many writes. So a wake-up during a cycle only adds a round to
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Wake, Waker};

use parking_lot::Mutex;

/// No cycle is running: a wake-up goes to the runtime.
const RESTING: u8 = 0;
/// A cycle is running, and checks for wake-ups at its end.
const RUNNING: u8 = 1;
/// Work is pending, and another round or cycle is certain.
const WOKEN: u8 = 2;

/// Wakes the task of a connection, unless a cycle is running, which then gets another round.
#[derive(Debug, Default)]
pub struct PollCycle {
    state: AtomicU8,
    task: Mutex<Option<Waker>>,
}

impl PollCycle {
    /// Starts a cycle of the task that `waker` wakes.
    pub fn begin(&self, waker: &Waker) {
        let mut task = self.task.lock();
        if !task.as_ref().is_some_and(|task| task.will_wake(waker)) {
            *task = Some(waker.clone());
        }
    }

    /// Starts a round that polls everything, which covers all earlier wake-ups.
    pub fn begin_round(&self) {
        self.state.store(RUNNING, Ordering::SeqCst);
    }

    /// Ends the cycle. Returns false, and ends nothing, if there was a wake-up during this round.
    pub fn try_end(&self) -> bool {
        self.state.compare_exchange(RUNNING, RESTING, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    /// Ends the cycle although work remains, and asks the runtime to poll the task again.
    pub fn yield_to_runtime(&self) {
        self.state.store(WOKEN, Ordering::SeqCst);
        self.wake_task();
    }

    fn wake_task(&self) {
        if let Some(task) = &*self.task.lock() {
            task.wake_by_ref();
        }
    }
}

impl Wake for PollCycle {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::SeqCst) == RESTING {
            self.wake_task();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn the_runtime_hears_of_what_comes_between_turns_and_only_once() {
        let task = Arc::new(Task::default());
        let cycle = Arc::new(PollCycle::default());
        let outer = Waker::from(Arc::clone(&task));
        let inner = Waker::from(Arc::clone(&cycle));
        let woken = || task.0.load(Ordering::SeqCst);
        cycle.begin(&outer);
        cycle.begin_round();
        assert!(cycle.try_end());
        inner.wake_by_ref();
        inner.wake_by_ref();
        assert_eq!(woken(), 1);
        // A wake-up during a cycle extends it.
        cycle.begin(&outer);
        cycle.begin_round();
        inner.wake_by_ref();
        assert!(!cycle.try_end());
        cycle.begin_round();
        assert!(cycle.try_end());
        assert_eq!(woken(), 1);
        inner.wake_by_ref();
        assert_eq!(woken(), 2);
        // A cycle that is too long is followed by another.
        cycle.begin(&outer);
        cycle.begin_round();
        inner.wake_by_ref();
        assert!(!cycle.try_end());
        cycle.yield_to_runtime();
        assert_eq!(woken(), 3);
        inner.wake_by_ref();
        assert_eq!(woken(), 3, "its turn comes anyway");
    }
}
