//! Turns the body of a gRPC reply into chunks of JSON.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use bytes::{Buf, BytesMut};
use http_body::Body as HttpBody;
use rpc_wire::json::{JsonRoute, ObjectWriter};
use rpc_wire::status;
use tonic::Status;

use crate::memory::MemoryAccount;

/// A single reply above this size is sent in chunks. A stream sends one chunk per message: clients parse each one by
/// itself.
const CHUNK_BYTES: usize = 256 << 10;
/// Each byte of a reply is in memory once encoded and about twice as JSON.
const COPIES: usize = 3;

/// The replies of one call.
pub(super) struct JsonReplies {
    route: &'static JsonRoute,
    /// `None` after the end.
    body: Option<Body>,
    refusal: Option<Status>,
    encoded: BytesMut,
    /// The message that is being written, and its remaining bytes.
    message: Option<(ObjectWriter, usize)>,
    memory: Arc<MemoryAccount>,
    charged: usize,
    chunk_bytes: usize,
}

impl JsonReplies {
    pub(super) fn new(response: Response, route: &'static JsonRoute, memory: Arc<MemoryAccount>) -> JsonReplies {
        let refusal = status::failure_in(response.headers());
        let body = Some(response.into_body());
        let chunk_bytes = if route.streams_responses { usize::MAX } else { CHUNK_BYTES };
        JsonReplies { route, body, refusal, encoded: BytesMut::new(), message: None, memory, charged: 0, chunk_bytes }
    }

    /// Makes every chunk a whole message.
    pub(super) fn unsplit(self) -> JsonReplies {
        JsonReplies { chunk_bytes: usize::MAX, ..self }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.body.is_none()
    }

    /// The next chunk. Nothing follows an error.
    pub(super) async fn next(&mut self) -> Result<Option<String>, Status> {
        let Some(mut body) = self.body.take() else { return Ok(None) };
        self.refusal.take().map_or(Ok(()), Err)?;
        self.memory.release(std::mem::take(&mut self.charged));
        let mut out = String::new();
        while !(self.translate(&mut out) && self.route.streams_responses) && out.len() < self.chunk_bytes {
            let Some(frame) = poll_fn(|task| Pin::new(&mut body).poll_frame(task)).await else {
                return Ok(Some(out).filter(|out| !out.is_empty()));
            };
            let frame = frame.map_err(status::unencodable)?;
            frame.trailers_ref().and_then(status::failure_in).map_or(Ok(()), Err)?;
            if let Some(data) = frame.data_ref() {
                self.memory.take(COPIES * data.len()).map_err(|_| status::no_memory())?;
                self.charged += COPIES * data.len();
                self.encoded.extend_from_slice(data);
            }
        }
        self.body = Some(body);
        Ok(Some(out))
    }

    /// Writes the fields that have arrived. True at the end of a message.
    fn translate(&mut self, out: &mut String) -> bool {
        let (before, after) = if self.route.streams_responses { ("{\"result\":", "}\n") } else { ("", "") };
        if self.message.is_none()
            && let Some(&[_, len @ ..]) = self.encoded.first_chunk::<5>()
        {
            self.encoded.advance(5);
            out.push_str(before);
            self.message = Some((ObjectWriter::begin(self.route.response, out), u32::from_be_bytes(len) as usize));
        }
        let Some((writer, left)) = &mut self.message else { return false };
        let used = writer.fields(self.encoded.get(..*left).unwrap_or(&self.encoded), out);
        self.encoded.advance(used);
        *left -= used;
        if *left > 0 {
            return false;
        }
        writer.end(out);
        out.push_str(after);
        self.message = None;
        if self.encoded.is_empty() {
            // An idle watch must not keep the memory of its largest event.
            self.encoded = BytesMut::new();
        }
        true
    }
}
