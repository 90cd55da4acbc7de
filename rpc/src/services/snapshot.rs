//! Streams a snapshot. One piece is read while the previous one is sent, so a slow client holds two pieces.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{Stream, stream};
use storage::SnapshotStream;
use tonic::Status;

use super::context::Context;
use super::reading::Reading;
use crate::wire::pb::etcdserverpb as pb;
use crate::wire::{STORAGE_VERSION, status};

/// The largest payload of a message, in bytes.
const BLOB_BYTES: usize = 256 << 10;

/// The messages of a snapshot. The last one carries the SHA-256 of all earlier payloads.
pub(super) fn messages(context: Arc<Context>) -> impl Stream<Item = Result<pb::SnapshotResponse, Status>> + Send {
    let begun = Instant::now();
    stream::unfold(Some(Sender { context, ahead: None, piece: Bytes::new(), remaining: 0 }), move |sender| async move {
        let mut sender = sender?;
        let stopping = sender.context.stopping();
        let message = tokio::select! {
            () = stopping => Err(status::stopped()),
            message = sender.next() => message,
        };
        match message {
            Ok(None) => {
                sender.context.config.metrics.durations.snapshot_sent(begun.elapsed());
                None
            }
            Ok(Some(message)) => Some((Ok(message), Some(sender))),
            Err(status) => Some((Err(status), None)),
        }
    })
}

struct Sender {
    context: Arc<Context>,
    /// The read of the next piece; `None` until the first message is asked for.
    ahead: Option<Reading<NextPiece>>,
    /// Bytes read but not sent yet.
    piece: Bytes,
    /// The bytes after `piece`, without the hash.
    remaining: u64,
}

type NextPiece = Option<(Bytes, SnapshotStream)>;

impl Sender {
    async fn next(&mut self) -> Result<Option<pb::SnapshotResponse>, Status> {
        if self.piece.is_empty() {
            let reading = self.ahead.take().unwrap_or_else(|| self.read(None));
            let Some((piece, stream)) = reading.await? else { return Ok(None) };
            (self.piece, self.remaining) = (piece, stream.remaining_bytes());
            self.ahead = Some(self.read(Some(stream)));
        }
        let blob = self.piece.split_to(self.piece.len().min(BLOB_BYTES));
        let remaining_bytes = self.remaining + self.piece.len() as u64;
        Ok(Some(pb::SnapshotResponse { header: None, remaining_bytes, blob, version: STORAGE_VERSION.to_owned() }))
    }

    fn read(&self, stream: Option<SnapshotStream>) -> Reading<NextPiece> {
        self.context.begin(move |context, _| {
            let mut stream = stream.unwrap_or_else(|| context.keyspace.snapshot());
            Ok(stream.next_piece()?.map(|piece| (piece, stream)))
        })
    }
}
