//! Sends the events of a large revision with one chunk of them in memory at a time.
//!
//! A watch that asked for fragments gets those. Any other gets one message, as from etcd: its events are read once for
//! the length of the message, and again to send them.

use std::collections::VecDeque;

use rpc_net::memory::replies::{self, Reservation};
use rpc_state::errors::RequestErrors;
use rpc_wire::convert::Answer;
use rpc_wire::message_stream::{MessagePart, event_bytes};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::status;
use storage::{Error, LargeRevision, RevisionReader};
use tokio::task::JoinSet;
use tonic::Status;

pub(super) type ReplyPart = MessagePart<pb::WatchResponse>;

/// A read for a watch. It is a task of its own, because a stream rests while its client does not read. Dropping it ends
/// the task.
pub(super) struct WatchRead<T>(JoinSet<Result<(T, Reservation), Status>>);

impl<T: Send + 'static> WatchRead<T> {
    /// Reserves memory for the result, then runs `read` on a blocking thread. The stream must hold no other reservation.
    pub(super) fn begin(read: impl FnOnce() -> T + Send + 'static) -> WatchRead<T> {
        let reservation = replies::reserve();
        WatchRead(JoinSet::from_iter([async move {
            let reservation = reservation.await;
            Ok((tokio::task::spawn_blocking(read).await.map_err(|_| status::stopped())?, reservation))
        }]))
    }

    /// Dropping this future loses nothing.
    pub(super) async fn finished(&mut self) -> Result<(T, Reservation), Status> {
        self.0.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(status::stopped()))
    }
}

/// The answer to one watch for one large revision. No other message of the stream may come between its parts.
pub(super) struct LargeRevisionReply {
    large: LargeRevision,
    answer: Answer,
    reader: RevisionReader,
    stage: LargeReplyStage,
    ready: VecDeque<ReplyPart>,
    /// The client has got a part.
    has_begun: bool,
    /// The memory reserved for the last chunk.
    reservation: Option<Reservation>,
}

enum LargeReplyStage {
    Fragments,
    /// Adds up the length of the one message.
    Measuring {
        bytes: usize,
    },
    Sending {
        bytes_left: usize,
    },
}

impl LargeRevisionReply {
    pub(super) fn in_fragments(large: LargeRevision, answer: Answer) -> LargeRevisionReply {
        LargeRevisionReply::new(large, answer, LargeReplyStage::Fragments)
    }

    pub(super) fn whole(large: LargeRevision, answer: Answer) -> LargeRevisionReply {
        LargeRevisionReply::new(large, answer, LargeReplyStage::Measuring { bytes: 0 })
    }

    fn new(large: LargeRevision, answer: Answer, stage: LargeReplyStage) -> LargeRevisionReply {
        let reader = large.reader();
        LargeRevisionReply { large, answer, reader, stage, ready: VecDeque::new(), has_begun: false, reservation: None }
    }

    /// The next part, and the rest of the answer; `None` at the end.
    pub(super) async fn next(
        mut self: Box<Self>,
        errors: &RequestErrors,
    ) -> Result<Option<(ReplyPart, Box<LargeRevisionReply>)>, Status> {
        loop {
            if let Some(part) = self.ready.pop_front() {
                self.has_begun = true;
                return Ok(Some((part, self)));
            }
            if self.reader.is_done() {
                self.large.finish();
                return Ok(None);
            }

            match self.read_chunk().await? {
                Ok(chunk) => self.accept(chunk)?,
                // The watch is still behind, and catching up tells it of the compaction.
                Err(Error::Compacted { .. }) if !self.has_begun => return Ok(None),
                Err(Error::Compacted { .. }) => return Err(status::compacted_while_sent()),
                Err(error) => return Err(errors.report(&error)),
            }
        }
    }

    /// A response with the events of the next chunk.
    async fn read_chunk(&mut self) -> Result<Result<pb::WatchResponse, Error>, Status> {
        let mut reader = self.reader.clone();
        let answer = self.answer;
        let id = self.large.id();
        let revision = self.large.revision();
        let read = move || (reader.next_piece().map(|events| answer.events(id, revision, &events)), reader);

        self.reservation = None;
        let ((chunk, reader), reservation) = WatchRead::begin(read).finished().await?;
        self.reader = reader;
        self.reservation = Some(reservation);
        Ok(chunk)
    }

    fn accept(&mut self, chunk: pb::WatchResponse) -> Result<(), Status> {
        let is_last = self.reader.is_done();
        match &mut self.stage {
            LargeReplyStage::Fragments => {
                let marked = |one: pb::WatchResponse| pb::WatchResponse { fragment: one.fragment || !is_last, ..one };
                self.ready.extend(self.answer.split(chunk).into_iter().map(marked).map(MessagePart::Whole));
            }
            LargeReplyStage::Measuring { bytes } => {
                *bytes += event_bytes(&chunk.events);
                if is_last {
                    let message = pb::WatchResponse { events: Vec::new(), ..chunk };
                    self.ready.push_back(MessagePart::Head { message, event_bytes: *bytes });
                    self.stage = LargeReplyStage::Sending { bytes_left: *bytes };
                    self.reader = self.large.reader();
                }
            }
            LargeReplyStage::Sending { bytes_left } => {
                let left = bytes_left.checked_sub(event_bytes(&chunk.events)).filter(|left| is_last == (*left == 0));
                // Only a compaction can change the events. A message of another length would garble the stream.
                *bytes_left = left.ok_or_else(status::compacted_while_sent)?;
                self.ready.push_back(MessagePart::Events(chunk.events));
            }
        }
        Ok(())
    }
}
