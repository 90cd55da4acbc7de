//! The receive limit: refuses a message by its length prefix, before buffering any of it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body::{Body as HttpBody, Frame, SizeHint};
use rpc_wire::status;
use tonic::Status;

use super::gzip::InflatedBody;
use crate::memory::{MemoryAccount, MemoryBudget};
use crate::meters::{Method, log_too_large};

/// One byte says whether the message is compressed, four bytes how long it is.
pub(super) const PREFIX_BYTES: usize = 5;
/// Headers above this size count against the memory budget.
const FREE_HEADER_BYTES: usize = 64 << 10;
/// A receive buffer above this size counts until its call ends.
const FREE_BUFFER_BYTES: usize = 16 << 10;

/// Refuses every encoding except gzip.
pub(super) fn check_encoding(headers: &HeaderMap) -> Result<(), Status> {
    let Some(encoding) = headers.get("grpc-encoding").and_then(|encoding| encoding.to_str().ok()) else {
        return Ok(());
    };
    match encoding {
        "" | "identity" | "gzip" => Ok(()),
        _ => Err(Status::unimplemented(format!("grpc: Decompressor is not installed for grpc-encoding {encoding:?}"))),
    }
}

/// Refuses a client version that is not UTF-8, as etcd does: the version becomes a metric label.
pub(super) fn check_client_version(headers: &HeaderMap) -> Result<(), Status> {
    match headers.get("client-api-version").map(|version| std::str::from_utf8(version.as_bytes())) {
        Some(Err(_)) => Err(Status::invalid_argument("etcdserver: invalid client api version")),
        _ => Ok(()),
    }
}

/// The size of headers as HTTP/2 counts it, with 32 bytes of overhead for each.
pub(super) fn header_bytes(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum()
}

/// A request body that ends with an error status at the first message above the limit.
#[derive(Debug)]
pub(super) struct Checked {
    body: Body,
    messages: Messages,
    refusal: Option<Status>,
    method: Arc<Method>,
    memory: Arc<MemoryBudget>,
    /// The memory reserved for the largest message that arrived in parts: tonic keeps its buffer until the call ends.
    half: Option<MemoryAccount>,
    half_bytes: usize,
    /// The memory reserved for large headers.
    headers: Option<MemoryAccount>,
}

/// Wraps the body of a call: its messages are counted, inflated, and limited to `bytes_max` bytes.
pub(super) fn checked(
    mut request: Request<Body>,
    bytes_max: usize,
    method: Arc<Method>,
    memory: Arc<MemoryBudget>,
) -> Request<Body> {
    let gzip = request.headers_mut().remove("grpc-encoding").is_some_and(|encoding| encoding == "gzip");
    let header_bytes = header_bytes(request.headers());
    let headers = (header_bytes > FREE_HEADER_BYTES).then(|| memory.open());
    let refusal = headers.as_ref().and_then(|account| account.take(header_bytes).err()).map(|_| status::no_memory());
    let messages = Messages { gzip, ..Messages::new(bytes_max) };
    let inflating = gzip.then(|| Arc::clone(&memory));
    request.map(|body| {
        let body = Checked { body, messages, refusal, method, memory, half: None, half_bytes: 0, headers };
        match inflating {
            Some(memory) => Body::new(InflatedBody::new(body, bytes_max, memory)),
            None => Body::new(body),
        }
    })
}

impl Checked {
    /// Reserves memory for an incomplete message, of which at most `bytes` have arrived.
    fn reserve_memory(&mut self, bytes: usize) -> Result<(), Status> {
        let wanted = self.messages.message_left + bytes;
        if self.messages.message_left == 0 || wanted <= self.half_bytes {
            return Ok(());
        }
        let account = self.half.get_or_insert_with(|| self.memory.open());
        account.take(wanted - self.half_bytes).map_err(|_| status::no_memory())?;
        self.half_bytes = wanted;
        Ok(())
    }
}

impl HttpBody for Checked {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(status) = self.refusal.take() {
            return Poll::Ready(Some(Err(status.into())));
        }
        if self.messages.message_left == 0 && self.half_bytes <= FREE_BUFFER_BYTES {
            self.half = None;
            self.half_bytes = 0;
        }
        if self.half.iter().chain(&self.headers).any(|account| account.poll_reclaimed(context).is_ready()) {
            return Poll::Ready(Some(Err(status::no_memory().into())));
        }
        let frame = match ready!(Pin::new(&mut self.body).poll_frame(context)) {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => return Poll::Ready(Some(Err(error.into()))),
            None => return Poll::Ready(None),
        };
        let mut data = match frame.into_data() {
            Ok(data) => data,
            Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
        };
        let scanned = self.messages.scan(&data);
        let (messages, bytes) = self.messages.take_counted();
        self.method.received(messages, bytes);
        match scanned.and_then(|()| self.reserve_memory(data.len()).map_err(|status| (0, status))) {
            Ok(()) => Poll::Ready(Some(Ok(Frame::data(data)))),
            Err((0, status)) => Poll::Ready(Some(Err(status.into()))),
            Err((good, status)) => {
                // Earlier messages are delivered and answered before the refusal.
                data.truncate(good);
                self.refusal = Some(status);
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.refusal.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A position in a body's sequence of prefixes and messages.
#[derive(Debug)]
pub(super) struct Messages {
    bytes_max: usize,
    /// True if messages may be compressed.
    gzip: bool,
    prefix: [u8; PREFIX_BYTES],
    prefix_filled: usize,
    message_left: usize,
    /// The number and announced bytes of the messages since the last `take_counted`.
    counted: (u64, u64),
}

impl Messages {
    pub(super) fn new(bytes_max: usize) -> Messages {
        Messages {
            bytes_max,
            gzip: false,
            prefix: [0; PREFIX_BYTES],
            prefix_filled: 0,
            message_left: 0,
            counted: (0, 0),
        }
    }

    /// How many messages began since the last call, and how many bytes they have.
    pub(super) fn take_counted(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.counted)
    }

    /// Advances over `data`. An error contains the number of bytes in `data` before the refused prefix.
    pub(super) fn scan(&mut self, data: &[u8]) -> Result<(), (usize, Status)> {
        let mut at = 0;
        let mut prefix_at = 0;
        while let Some(&byte) = data.get(at) {
            if self.message_left > 0 {
                let step = self.message_left.min(data.len() - at);
                self.message_left -= step;
                at += step;
                continue;
            }
            if self.prefix_filled == 0 {
                prefix_at = at;
            }
            let slot = self.prefix.get_mut(self.prefix_filled).expect("a full prefix is taken at once");
            *slot = byte;
            self.prefix_filled += 1;
            at += 1;
            if self.prefix_filled == PREFIX_BYTES {
                self.prefix_filled = 0;
                self.message_left = self.announced().map_err(|status| (prefix_at, status))?;
                self.counted.0 += 1;
                self.counted.1 += self.message_left as u64;
            }
        }
        Ok(())
    }

    /// The length in a complete prefix, if such a message may pass.
    fn announced(&self) -> Result<usize, Status> {
        let [compressed, a, b, c, d] = self.prefix;
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
        if length > self.bytes_max {
            log_too_large(length);
            let text = format!("grpc: received message larger than max ({length} vs. {})", self.bytes_max);
            return Err(Status::resource_exhausted(text));
        }
        match compressed {
            0 => Ok(length),
            1 if self.gzip => Ok(length),
            1 => Err(Status::internal("grpc: compressed flag set with identity or empty encoding")),
            _ => Err(Status::internal(format!("grpc: received unexpected payload format {compressed}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    fn message(flag: u8, length: u32) -> Vec<u8> {
        let mut bytes = vec![flag];
        bytes.extend(length.to_be_bytes());
        bytes.resize(PREFIX_BYTES + usize::try_from(length.min(64)).expect("small"), 7);
        bytes
    }

    /// Scans `data` in chunks of every size; each must come to the same end.
    #[track_caller]
    fn check(data: &[u8], expected: Option<(Code, &str)>) {
        for chunk in 1..=data.len() {
            let mut messages = Messages::new(10);
            let end = data.chunks(chunk).try_for_each(|chunk| messages.scan(chunk));
            let status = end.as_ref().err().map(|(_, status)| (status.code(), status.message()));
            assert_eq!(status, expected, "in pieces of {chunk}");
        }
    }

    #[test]
    fn messages_up_to_the_limit_pass_however_they_are_cut() {
        check(&[message(0, 10), message(0, 0), message(0, 3)].concat(), None);
    }

    #[test]
    fn messages_are_counted_when_they_are_announced() {
        let mut messages = Messages::new(10);
        let data = [message(0, 10), message(0, 0), message(0, 3)].concat();
        let (head, tail) = data.split_at(16);
        assert!(messages.scan(head).is_ok());
        assert_eq!(messages.take_counted(), (1, 10));
        assert!(messages.scan(tail).is_ok());
        assert_eq!(messages.take_counted(), (2, 3));
        assert!(messages.scan(&message(0, 11)).is_err());
        assert_eq!(messages.take_counted(), (0, 0));
    }

    #[test]
    fn a_message_above_the_limit_is_refused_by_its_prefix() {
        let text = "grpc: received message larger than max (11 vs. 10)";
        check(&[message(0, 10), message(0, 11)].concat(), Some((Code::ResourceExhausted, text)));
        check(&[0, 0, 0, 0, 11], Some((Code::ResourceExhausted, text)));
    }

    #[test]
    fn a_client_version_is_text_if_there_is_one() {
        let check = |version: &[u8]| {
            let mut headers = HeaderMap::new();
            headers.insert("client-api-version", http::HeaderValue::from_bytes(version).expect("a header"));
            check_client_version(&headers).map_err(|status| (status.code(), status.message().to_owned()))
        };
        assert_eq!(check(b"3.7"), Ok(()));
        let refused = (Code::InvalidArgument, "etcdserver: invalid client api version".to_owned());
        assert_eq!(check(b"3.\xff"), Err(refused));
        assert!(check_client_version(&HeaderMap::new()).is_ok());
    }

    #[test]
    fn what_precedes_the_refused_message_is_still_delivered() {
        let (good, _) = Messages::new(10).scan(&[message(0, 10), message(0, 11)].concat()).expect_err("too large");
        assert_eq!(good, PREFIX_BYTES + 10);
    }

    #[test]
    fn undeclared_or_unknown_compression_is_refused() {
        check(&message(1, 3), Some((Code::Internal, "grpc: compressed flag set with identity or empty encoding")));
        check(&message(2, 3), Some((Code::Internal, "grpc: received unexpected payload format 2")));
        let mut headers = HeaderMap::new();
        assert!(check_encoding(&headers).is_ok());
        headers.insert("grpc-encoding", http::HeaderValue::from_static("zstd"));
        let status = check_encoding(&headers).expect_err("zstd");
        assert_eq!(status.code(), Code::Unimplemented);
        assert_eq!(status.message(), "grpc: Decompressor is not installed for grpc-encoding \"zstd\"");
    }
}
