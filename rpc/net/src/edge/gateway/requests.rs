//! Reads JSON requests within the size limit and the memory budget, and frames them for gRPC.

use std::future::poll_fn;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use rpc_wire::json::{self, MessageSchema, ValueSplitter};
use rpc_wire::{raw_reply, status};
use tonic::Status;

use crate::edge::router::Grpc;
use crate::memory::MemoryAccount;

/// The largest request as JSON. Base64 and the names of fields make it longer than its message.
pub(super) fn json_bytes_max(grpc: &Grpc) -> usize {
    grpc.message_bytes_max.saturating_mul(2)
}

/// The requests of one call.
pub(super) struct JsonRequests {
    json: BoxStream<'static, Result<Bytes, Status>>,
    splitter: ValueSplitter,
    schema: &'static MessageSchema,
    bytes_max: usize,
    memory: MemoryAccount,
}

impl JsonRequests {
    pub(super) fn new(
        json: BoxStream<'static, Result<Bytes, Status>>,
        schema: &'static MessageSchema,
        grpc: &Grpc,
    ) -> JsonRequests {
        JsonRequests {
            json,
            splitter: ValueSplitter::default(),
            schema,
            bytes_max: json_bytes_max(grpc),
            memory: grpc.memory.open(),
        }
    }

    /// The body of a call with one request. No JSON at all is an empty message.
    pub(super) async fn first(mut self) -> Result<Body, Status> {
        Ok(self.next().await?.unwrap_or_else(|| raw_reply::prefix(0).to_vec()).into())
    }

    /// The body of a call with a stream of requests.
    pub(super) fn all(self) -> Body {
        Body::from_stream(stream::try_unfold(self, |mut requests| async move {
            Ok::<_, Status>(requests.next().await?.map(|message| (message, requests)))
        }))
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        loop {
            let before = self.splitter.waiting();
            let value = self.splitter.next_value();
            let waiting = self.splitter.waiting();
            self.memory.release(before - waiting);
            if value.as_ref().map_or(waiting, |value| value.len()) > self.bytes_max {
                return Err(status::json_too_long(self.bytes_max));
            }
            if let Some(value) = value {
                let message = json::to_message(self.schema, &value).map_err(status::bad_json)?;
                let prefix = raw_reply::prefix(u32::try_from(message.len()).unwrap_or(u32::MAX));
                return Ok(Some([&prefix, message.as_slice()].concat()));
            }
            let chunk = tokio::select! {
                chunk = self.json.next() => chunk.transpose()?,
                () = poll_fn(|task| self.memory.poll_reclaimed(task)) => return Err(status::no_memory()),
            };
            let Some(chunk) = chunk else {
                return if waiting == 0 { Ok(None) } else { Err(status::bad_json("unexpected EOF")) };
            };
            self.memory.take(chunk.len()).map_err(|_| status::no_memory())?;
            self.splitter.push(&chunk);
        }
    }
}
