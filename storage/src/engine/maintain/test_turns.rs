//! Lets tests run the maintenance thread one task (a turn) at a time, so that the seed determines the whole run.
//!
//! A turn runs the same code as a free thread does.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::locks::lock;

/// Decides whether the maintenance thread runs freely or waits for turns.
#[derive(Debug, Default)]
pub(crate) struct TestTurns {
    by_turns: bool,
    turn: Mutex<Turn>,
    changed: Condvar,
}

#[derive(Debug, Default)]
enum Turn {
    #[default]
    None,
    Given,
    /// The turn is over; contains the name of the task, if one ran.
    Done(Option<&'static str>),
    Ended,
}

impl TestTurns {
    pub(crate) fn new(by_turns: bool) -> TestTurns {
        TestTurns { by_turns, ..TestTurns::default() }
    }

    /// True if work waits for turns.
    pub(crate) fn is_by_turns(&self) -> bool {
        self.by_turns
    }

    /// True if the thread may run its next task.
    pub(crate) fn has_turn(&self) -> bool {
        !self.by_turns || matches!(*self.lock(), Turn::Given)
    }

    /// How long the thread really sleeps. Within a turn nothing else happens, so waiting would change nothing.
    pub(crate) fn sleep_time(&self, wanted: Duration) -> Duration {
        if self.by_turns { Duration::ZERO } else { wanted }
    }

    /// Ends the turn, with the name of the task if one ran.
    pub(crate) fn done(&self, what: Option<&'static str>) {
        self.change(Turn::Done(what));
    }

    /// Nothing more will be done.
    pub(crate) fn end(&self) {
        self.change(Turn::Ended);
    }

    /// Gives a turn and waits until it is over. Returns the name of the task, if one ran.
    pub(crate) fn give(&self, nudge: impl FnOnce()) -> Option<&'static str> {
        self.change(Turn::Given);
        nudge();
        let mut turn = self.lock();
        loop {
            match *turn {
                Turn::Done(what) => return what,
                Turn::Ended => return None,
                Turn::None | Turn::Given => turn = self.changed.wait(turn).unwrap_or_else(PoisonError::into_inner),
            }
        }
    }

    fn change(&self, next: Turn) {
        let mut turn = self.lock();
        if !matches!(*turn, Turn::Ended) {
            *turn = next;
        }
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, Turn> {
        lock(&self.turn)
    }
}
