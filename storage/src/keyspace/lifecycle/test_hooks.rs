//! Test hooks that control the order of all disk operations.

use crate::keyspace::handles::TestHooks;

impl TestHooks<'_> {
    /// With `Tuning::by_turns`, lets the maintenance thread run one task. Waits until the task is done and the
    /// committer is idle. Returns the name of the task, if one ran.
    pub fn give_turn(self) -> Option<&'static str> {
        let shared = &self.0.inner.shared;
        // An old view would keep files of values for one more turn.
        drop(self.0.inner.hub.viewing.lock());
        let done = shared.test_turns.give(|| shared.nudge());
        self.rest();
        done
    }

    /// Waits until the committer has nothing left to do. It must not be waiting for the database file.
    pub fn rest(self) {
        self.0.inner.shared.queue.wait_until_idle();
    }

    /// Freezes the active memtable for flushing, unless a frozen memtable exists.
    pub fn freeze(self) {
        if !self.memtable_awaits_flush() {
            self.0.inner.shared.request_flush();
            self.rest();
        }
    }

    /// True if a memtable waits to be flushed.
    pub fn memtable_awaits_flush(self) -> bool {
        self.0.inner.shared.published().sources.frozen.is_some()
    }

    /// Pauses or resumes the queue. Commands that arrive while it is paused form one frame.
    pub fn hold(self, held: bool) {
        self.0.inner.shared.queue.hold(held);
    }
}
