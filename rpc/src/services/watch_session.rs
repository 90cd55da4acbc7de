//! Tracks the watches of one stream and converts the keyspace's messages to responses.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;

use storage::{RangeEnd, WatchId, WatchMessage, WatchSpec};
use tonic::Status;

use crate::memory::MemoryAccount;
use crate::wire::convert::Answer;
use crate::wire::pb::etcdserverpb as pb;
use crate::wire::status;

/// The memory of a watch without its keys, in bytes.
const WATCH_BYTES: usize = 1 << 10;

/// The state of one stream's watches.
#[derive(Debug)]
pub(super) struct Session {
    answer: Answer,
    /// The watches being created, in request order. The keyspace replies in the same order.
    opening: VecDeque<Asked>,
    open: HashMap<WatchId, Asked>,
    memory: MemoryAccount,
}

/// The state kept for each watch.
#[derive(Clone, Copy, Debug, Default)]
struct Asked {
    /// Long answers are to be split.
    fragment: bool,
    /// The memory charged for the watch.
    bytes: usize,
}

impl Session {
    /// A session without watches. New watches are charged to `memory`.
    pub(super) fn new(answer: Answer, memory: MemoryAccount) -> Session {
        Session { answer, opening: VecDeque::new(), open: HashMap::new(), memory }
    }

    /// A watch is being opened. Errors: there is no memory for it.
    pub(super) fn opening(&mut self, spec: &WatchSpec, fragment: bool) -> Result<(), Status> {
        let end = if let RangeEnd::Before(end) = &spec.range.end { end.len() } else { 0 };
        let bytes = WATCH_BYTES + spec.range.start.bytes().len() + end;
        self.memory.take(bytes).map_err(|_| status::no_memory())?;
        self.opening.push_back(Asked { fragment, bytes });
        Ok(())
    }

    /// Resolves when the budget reclaims this stream's memory, because its account is the largest.
    pub(super) async fn must_end(&self) {
        poll_fn(|context| self.memory.poll_call(context)).await;
    }

    /// Appends the responses for a message, in order. `Ended` produces none.
    pub(super) fn answer(&mut self, message: WatchMessage, answers: &mut VecDeque<pb::WatchResponse>) {
        let answer = match message {
            WatchMessage::Created { id, revision } => {
                self.open.insert(id, self.opening.pop_front().unwrap_or_default());
                self.answer.created(id, revision)
            }
            WatchMessage::Refused { error, revision } => {
                let asked = self.opening.pop_front();
                self.give_back(asked);
                self.answer.refused(&error, revision)
            }
            WatchMessage::Events { id, revision, events } => {
                let whole = self.answer.events(id, revision, &events);
                if self.open.get(&id).is_some_and(|asked| asked.fragment) {
                    return answers.extend(self.answer.split(whole));
                }
                whole
            }
            WatchMessage::Progress { id, revision } => self.answer.progress(id, revision),
            WatchMessage::Canceled { id, revision } => {
                let asked = self.open.remove(&id);
                self.give_back(asked);
                self.answer.canceled(id, revision)
            }
            // The id stays taken until the client cancels the watch, so keep its entry.
            WatchMessage::Compacted { id, floor } => self.answer.compacted(id, floor),
            WatchMessage::Ended => return,
        };
        answers.push_back(answer);
    }

    fn give_back(&self, asked: Option<Asked>) {
        self.memory.give_back(asked.unwrap_or_default().bytes);
    }
}

#[cfg(test)]
#[path = "watch_session_tests.rs"]
mod tests;
