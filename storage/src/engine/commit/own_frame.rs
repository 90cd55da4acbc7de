//! A frame of this process, which the planner fills and the committer logs, applies and answers.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::db::DbReader;
use crate::engine::lease_clock::Due;
use crate::engine::queue::Queued;
use crate::engine::slow_writes::FrameTimes;
use crate::model::error::Error;
use crate::mvcc::apply::command::Command;
use crate::mvcc::read::{PrereadVersions, Sources};

/// A frame of this process, from its plan to its replies.
#[derive(Debug, Default)]
pub(crate) struct OwnFrame {
    pub(crate) commands: Vec<Queued>,
    /// In the WAL they follow the commands, so that a renewal in the same frame wins.
    pub(crate) expiries: Vec<Due>,
    /// When the oldest of the commands left the queue, on the monotonic clock.
    pub(super) dequeued: Duration,
    pub(super) times: FrameTimes,
    pub(super) preread: Preread,
}

impl OwnFrame {
    /// A frame that changes nothing but the time.
    pub(crate) fn of_time() -> Result<OwnFrame, Error> {
        Ok(OwnFrame { commands: vec![Queued::unanswered(Command::TimeTick)?], ..OwnFrame::default() })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.expiries.is_empty()
    }

    /// Returns the commands to the front of `ready`, without the branches that were chosen for this frame.
    pub(super) fn give_back(self, ready: &mut VecDeque<Queued>) {
        for mut queued in self.commands.into_iter().rev() {
            if let Command::Txn(_, decided) = queued.command.action_mut() {
                *decided = None;
            }
            ready.push_front(queued);
        }
    }
}

/// The versions in the database file of the keys of one frame.
#[derive(Debug, Default)]
pub(super) struct Preread {
    db: Weak<DbReader>,
    known: Option<Arc<PrereadVersions>>,
}

impl Preread {
    /// The versions that were read from `db`.
    pub(super) fn new(db: &Arc<DbReader>, known: PrereadVersions) -> Preread {
        Preread { db: Arc::downgrade(db), known: Some(Arc::new(known)) }
    }

    /// Adds the versions, unless a flush has outdated them.
    pub(super) fn add_to(&self, sources: Sources) -> Sources {
        if self.db.as_ptr() != Arc::as_ptr(&sources.db) {
            return sources;
        }
        Sources { known: self.known.clone(), ..sources }
    }
}
