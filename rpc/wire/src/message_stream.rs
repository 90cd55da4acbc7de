//! Encodes a stream of messages in place of tonic, which keeps the buffer of a stream's largest message and copies every event.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, BoxStream, Fuse};
use futures_util::{Stream, StreamExt, TryStreamExt};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::{Response, Status};

use super::convert::EVENTS;
use super::pb::{etcdserverpb, sternpost, v3electionpb};
use super::{raw_reply, status};

/// The buffer that a stream keeps. A larger one leaves with its chunk.
const KEPT_BYTES: usize = 8 << 10;
/// A chunk ends at this size. An event that is as large is sent without a copy.
const CHUNK_BYTES: usize = 32 << 10;

type Messages<M> = BoxStream<'static, Result<M, Status>>;

/// A message of a stream that may be large.
pub trait StreamedMessage: Message + 'static {
    /// Removes the encoded events, which all watches share. They are the last field.
    fn take_events(&mut self) -> Vec<Bytes> {
        Vec::new()
    }
}

impl StreamedMessage for etcdserverpb::WatchResponse {
    fn take_events(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.events)
    }
}

impl StreamedMessage for sternpost::v1::Changes {}
impl StreamedMessage for v3electionpb::LeaderResponse {}

/// A message, or a part of one that is too large for memory.
#[derive(Debug)]
pub enum MessagePart<M> {
    Whole(M),
    /// A message without its events. They follow as further parts, whose [`event_bytes`] add up to `event_bytes`.
    Head {
        message: M,
        event_bytes: usize,
    },
    Events(Vec<Bytes>),
}

/// The bytes that encoded events take in a message.
pub fn event_bytes(events: &[Bytes]) -> usize {
    prost::encoding::bytes::encoded_len_repeated(EVENTS, events)
}

/// A reply that sends `messages`, up to the first error.
pub fn reply<M: StreamedMessage>(messages: Messages<M>) -> Response<Messages<M>> {
    reply_in_parts(messages.map_ok(MessagePart::Whole).boxed())
}

/// The same for messages that may come in parts. An error within a message breaks the call.
pub fn reply_in_parts<M: StreamedMessage>(parts: Messages<MessagePart<M>>) -> Response<Messages<M>> {
    raw_reply::reply(stream::empty().boxed(), MessageChunks::new(parts))
}

struct MessageChunks<M> {
    messages: Fuse<Messages<MessagePart<M>>>,
    buffer: BytesMut,
    /// The rest of a large message.
    events: std::vec::IntoIter<Bytes>,
    /// A large event or an error, which follows the buffer.
    next: Option<Result<Bytes, Status>>,
}

impl<M: StreamedMessage> MessageChunks<M> {
    fn new(messages: Messages<MessagePart<M>>) -> MessageChunks<M> {
        MessageChunks { messages: messages.fuse(), buffer: BytesMut::new(), events: Vec::new().into_iter(), next: None }
    }

    fn push_part(&mut self, part: MessagePart<M>) -> Result<(), Status> {
        match part {
            MessagePart::Whole(message) => self.push_message(message, 0),
            MessagePart::Head { message, event_bytes } => self.push_message(message, event_bytes),
            MessagePart::Events(events) => {
                self.events = events.into_iter();
                Ok(())
            }
        }
    }

    fn push_message(&mut self, mut message: M, later_bytes: usize) -> Result<(), Status> {
        let mut len = message.encoded_len();
        let total = len + later_bytes;
        let prefix = raw_reply::prefix(u32::try_from(total).map_err(|_| status::too_long(total, u32::MAX as usize))?);
        if len > CHUNK_BYTES {
            self.events = message.take_events().into_iter();
            len = message.encoded_len();
        }
        if self.buffer.capacity() == 0 {
            self.buffer = BytesMut::with_capacity(KEPT_BYTES);
        }
        self.buffer.reserve(prefix.len() + len);
        self.buffer.extend_from_slice(&prefix);
        message.encode(&mut self.buffer).map_err(status::unencodable)
    }

    fn push_event(&mut self, event: Bytes) {
        encode_key(EVENTS, WireType::LengthDelimited, &mut self.buffer);
        encode_varint(event.len() as u64, &mut self.buffer);
        if event.len() < CHUNK_BYTES {
            self.buffer.extend_from_slice(&event);
        } else {
            self.next = Some(Ok(event));
        }
        if self.events.len() == 0 {
            // Frees the list.
            self.events = Vec::new().into_iter();
        }
    }

    fn take_chunk(&mut self) -> Bytes {
        let chunk =
            if self.buffer.capacity() > KEPT_BYTES { std::mem::take(&mut self.buffer) } else { self.buffer.split() };
        chunk.freeze()
    }
}

impl<M: StreamedMessage> Stream for MessageChunks<M> {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while self.next.is_none() && self.buffer.len() < CHUNK_BYTES {
            if let Some(event) = self.events.next() {
                self.push_event(event);
                continue;
            }
            match self.messages.poll_next_unpin(task) {
                Poll::Ready(Some(part)) => {
                    if let Err(status) = part.and_then(|part| self.push_part(part)) {
                        self.next = Some(Err(status));
                    }
                }
                Poll::Pending if self.buffer.is_empty() => return Poll::Pending,
                Poll::Pending | Poll::Ready(None) => break,
            }
        }
        Poll::Ready(if self.buffer.is_empty() { self.next.take() } else { Some(Ok(self.take_chunk())) })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_pieces_are_the_messages_and_only_a_small_buffer_stays() {
        let large = Bytes::from(vec![1; 1 << 20]);
        let small = Bytes::from(vec![2; 300]);
        let lists = [vec![], vec![small.clone()], vec![small.clone(); 1000], vec![large.clone(), small, large.clone()]];
        let messages = lists.map(|events| etcdserverpb::WatchResponse {
            watch_id: 7,
            fragment: true,
            events,
            ..Default::default()
        });
        let framed = |message: &etcdserverpb::WatchResponse| {
            let prefix = raw_reply::prefix(u32::try_from(message.encoded_len()).expect("it is short"));
            [prefix.to_vec(), message.encode_to_vec()].concat()
        };
        let expected: Vec<u8> = messages.iter().flat_map(framed).collect();

        let mut chunks = MessageChunks::new(
            stream::iter(messages)
                .map(MessagePart::Whole)
                .map(Ok)
                .chain(stream::iter([Err(status::stopped())]))
                .boxed(),
        );
        let mut sent = Vec::new();
        while let Ok(chunk) = chunks.next().now_or_never().flatten().expect("the error is last") {
            assert!(chunk.len() < 2 * CHUNK_BYTES || chunk.as_ptr() == large.as_ptr());
            sent.extend_from_slice(&chunk);
            drop(chunk);
            assert!(!chunks.buffer.try_reclaim(KEPT_BYTES + 1));
        }
        assert!(sent == expected);
    }
}
