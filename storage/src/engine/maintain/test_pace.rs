//! Lets tests run the maintenance thread one task (a turn) at a time, so that the seed determines the whole run.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use crate::locks::lock;

/// Decides whether the maintenance thread runs freely or waits for turns.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    by_turns: bool,
    turn: Mutex<Turn>,
    changed: Condvar,
}

#[derive(Debug, Default)]
enum Turn {
    #[default]
    None,
    Given,
    /// The turn is over; holds the name of the task, if one ran.
    Done(Option<&'static str>),
    Ended,
}

impl Pace {
    pub(crate) fn new(by_turns: bool) -> Pace {
        Pace { by_turns, ..Pace::default() }
    }

    /// True if work waits for turns.
    pub(crate) fn is_by_turns(&self) -> bool {
        self.by_turns
    }

    /// Returns `next` if the thread may run it now.
    pub(crate) fn admit<T>(&self, next: Option<T>) -> Option<T> {
        if !self.by_turns {
            return next;
        }
        let given = matches!(*self.lock(), Turn::Given);
        if given && next.is_none() {
            self.done(None);
        }
        next.filter(|_| given)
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
