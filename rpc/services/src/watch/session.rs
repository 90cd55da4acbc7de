//! Tracks the watches of one stream and converts the keyspace's messages to responses.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;

use rpc_net::memory::MemoryAccount;
use rpc_state::traffic::{CountedWatch, KeySpan, OpenWatches, TrafficClient};
use rpc_wire::convert::Answer;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::status;
use storage::access::{Access, AccessError, Caller, Judged};
use storage::{KeyRange, LargeRevision, RangeEnd, WatchId, WatchMessage, WatchSpec};
use tonic::Status;

use crate::watch::large_revision::LargeRevisionReply;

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
    /// Where the watches count, and for whom.
    counter: Option<(Arc<OpenWatches>, TrafficClient)>,
}

/// The state kept for each watch.
#[derive(Debug, Default)]
struct Asked {
    /// Long answers are to be split.
    fragment: bool,
    /// The memory charged for the watch.
    bytes: usize,
    /// The caller and the keys, to check the permission again.
    admitted: Option<(Caller, KeyRange)>,
    /// Why the watch is refused.
    refusal: Option<AccessError>,
    /// Set while the watch may deliver events.
    counted: Option<CountedWatch>,
}

impl Session {
    /// A session without watches. New watches are charged to `memory`.
    pub(super) fn new(answer: Answer, memory: MemoryAccount) -> Session {
        Session { answer, opening: VecDeque::new(), open: HashMap::new(), memory, counter: None }
    }

    /// The same session, whose watches count for `top`.
    pub(super) fn counted_in(self, watches: Arc<OpenWatches>, client: TrafficClient) -> Session {
        Session { counter: Some((watches, client)), ..self }
    }

    /// A watch is being opened. Errors: there is no memory for it.
    pub(super) fn opening(&mut self, spec: &WatchSpec, fragment: bool, verdict: Judged<Caller>) -> Result<(), Status> {
        let end = if let RangeEnd::Before(end) = &spec.range.end { end.len() } else { 0 };
        let bytes = WATCH_BYTES + spec.range.start.bytes().len() + end;
        self.memory.take(bytes).map_err(|_| status::no_memory())?;
        let refusal = verdict.as_ref().err().copied();
        let admitted = verdict.ok().map(|caller| (caller.admitted(), spec.range.clone()));
        let counted = self.counter.as_ref().zip(admitted.as_ref()).map(|((watches, client), (caller, range))| {
            watches.open(KeySpan::of(range), client.as_user(caller.name()))
        });
        self.opening.push_back(Asked { fragment, bytes, admitted, refusal, counted });
        Ok(())
    }

    /// Checks the permission for an open watch again. The error ends the stream.
    pub(super) fn authorize(&self, id: WatchId, access: &Access) -> Result<(), Status> {
        let Some((caller, range)) = self.open.get(&id).and_then(|asked| asked.admitted.as_ref()) else { return Ok(()) };
        access.rights(caller).and_then(|rights| rights.check_read(range)).map_err(status::watch_revoked)
    }

    pub(super) fn authorize_all(&self, access: &Access) -> Result<(), Status> {
        self.open.keys().try_for_each(|id| self.authorize(*id, access))
    }

    /// The answer for a large revision; `None` if its watch no longer waits for it.
    pub(super) fn large_reply(&self, large: LargeRevision) -> Option<LargeRevisionReply> {
        if !large.is_awaited() {
            return None;
        }

        let asked = self.open.get(&large.id())?;
        Some(if asked.fragment {
            LargeRevisionReply::in_fragments(large, self.answer)
        } else {
            LargeRevisionReply::whole(large, self.answer)
        })
    }

    /// Resolves when the budget reclaims this stream's memory, because its account is the largest.
    pub(super) async fn must_end(&self) {
        poll_fn(|context| self.memory.poll_reclaimed(context)).await;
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
                let mut answer = self.answer.refused(&error, revision);
                if let Some(refusal) = asked.as_ref().and_then(|asked| asked.refusal) {
                    answer.cancel_reason = status::refused_watch(refusal);
                }
                self.release(asked);
                answer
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
                self.release(asked);
                self.answer.canceled(id, revision)
            }
            // The id stays taken until the client cancels the watch, so keep its entry.
            WatchMessage::Compacted { id, compacted } => {
                self.open.entry(id).and_modify(|asked| (asked.admitted, asked.counted) = (None, None));
                self.answer.compacted(id, compacted)
            }
            WatchMessage::Ended => return,
        };
        answers.push_back(answer);
    }

    fn release(&self, asked: Option<Asked>) {
        self.memory.release(asked.unwrap_or_default().bytes);
    }
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
