//! Inflates the messages of a gzip request, so that services see only plain ones. Replies are never compressed.

use std::io::Read;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use http_body::{Body as HttpBody, Frame};
use rpc_wire::status;
use tonic::Status;

use super::message_size::{Checked, PREFIX_BYTES};
use crate::memory::{MemoryAccount, MemoryBudget};

/// Bytes inflated between two checks of the limits.
const STEP_BYTES: u64 = 64 << 10;

/// A request body that yields one inflated message per frame.
#[derive(Debug)]
pub(super) struct InflatedBody {
    body: Checked,
    received: BytesMut,
    bytes_max: usize,
    memory: Arc<MemoryBudget>,
    /// The account of the last message: a few bytes on the wire can inflate to megabytes in a service.
    message_memory: MemoryAccount,
    /// True after a large message, so that a run of them does not keep the thread.
    must_yield: bool,
}

impl InflatedBody {
    /// An inflated message may have `bytes_max` bytes.
    pub(super) fn new(body: Checked, bytes_max: usize, memory: Arc<MemoryBudget>) -> InflatedBody {
        InflatedBody {
            body,
            received: BytesMut::new(),
            bytes_max,
            message_memory: memory.open(),
            memory,
            must_yield: false,
        }
    }

    /// The next complete message, with its prefix.
    fn take_message(&mut self) -> Option<Bytes> {
        let [_, length @ ..] = *self.received.first_chunk::<PREFIX_BYTES>()?;
        let end = PREFIX_BYTES + usize::try_from(u32::from_be_bytes(length)).ok()?;
        // The rest is copied, so that an idle stream keeps no large buffer.
        let rest = BytesMut::from(self.received.get(end..)?);
        Some(std::mem::replace(&mut self.received, rest).freeze().slice(..end))
    }

    fn inflate(&mut self, message: Bytes) -> Result<Bytes, Status> {
        self.message_memory = self.memory.open();
        let [1, _, _, _, _, compressed @ ..] = &*message else { return Ok(message) };
        let mut decoder = MultiGzDecoder::new(compressed);
        let mut plain = vec![0; PREFIX_BYTES];
        loop {
            let read = decoder.by_ref().take(STEP_BYTES).read_to_end(&mut plain).map_err(status::corrupt_gzip)?;
            let length = plain.len() - PREFIX_BYTES;
            let length = u32::try_from(length).ok().filter(|_| length <= self.bytes_max);
            let length = length.ok_or_else(|| status::inflated_too_large(self.bytes_max))?;
            if read == 0 {
                self.must_yield = u64::from(length) > STEP_BYTES;
                plain.splice(1..PREFIX_BYTES, length.to_be_bytes());
                return Ok(plain.into());
            }
            self.message_memory.take(read).map_err(|_| status::no_memory())?;
        }
    }
}

impl HttpBody for InflatedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.message_memory.poll_reclaimed(context).is_ready() {
            return Poll::Ready(Some(Err(status::no_memory().into())));
        }
        if std::mem::take(&mut self.must_yield) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        loop {
            if let Some(message) = self.take_message() {
                return Poll::Ready(Some(Ok(Frame::data(self.inflate(message)?))));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) => self.received.extend_from_slice(&data),
                // The end; gRPC requests have no trailers.
                _ if self.received.is_empty() => return Poll::Ready(None),
                _ => return Poll::Ready(Some(Err(status::corrupt_gzip("unexpected EOF").into()))),
            }
        }
    }
}
