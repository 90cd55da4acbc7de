//! Test hooks that control the order of all disk operations.

use crate::keyspace::Keyspace;

impl Keyspace {
    /// With `Tuning::by_turns`, lets the maintenance thread run one task. Waits until the task is done and the
    /// committer is idle. Returns the name of the task, if one ran.
    #[doc(hidden)]
    pub fn give_turn(&self) -> Option<&'static str> {
        let shared = &self.inner.shared;
        // An old view would keep files of values for one more turn.
        drop(self.inner.hub.viewing.lock());
        let done = shared.test_turns.give(|| shared.nudge());
        self.rest();
        done
    }

    /// Waits until the committer has nothing left to do. It must not be waiting for the database file.
    #[doc(hidden)]
    pub fn rest(&self) {
        self.inner.shared.queue.wait_until_idle();
    }

    /// Freezes the active memtable for flushing, unless a frozen memtable exists.
    #[doc(hidden)]
    pub fn freeze(&self) {
        if !self.memtable_awaits_flush() {
            self.inner.shared.request_flush();
            self.rest();
        }
    }

    /// True if a memtable waits to be flushed.
    #[doc(hidden)]
    pub fn memtable_awaits_flush(&self) -> bool {
        self.inner.shared.published().sources.frozen.is_some()
    }

    /// Pauses or resumes the queue. Commands that arrive while it is paused form one frame.
    #[doc(hidden)]
    pub fn hold(&self, held: bool) {
        self.inner.shared.queue.hold(held);
    }
}
