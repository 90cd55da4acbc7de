//! Streams a snapshot. One piece is read while the previous one is sent, so a slow client holds two pieces.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{Stream, stream};
use prost::Message;
use storage::SnapshotStream;
use tonic::Status;

use super::context::Context;
use super::reading::Reading;
use crate::wire::pb::etcdserverpb as pb;
use crate::wire::{STORAGE_VERSION, buffers, raw_reply, status};

/// The largest payload of a message, in bytes. A whole message stays below 32 KiB.
const BLOB_BYTES: usize = 31 << 10;

/// The encoded messages of a snapshot. The last one carries the SHA-256 of all earlier payloads.
pub(super) fn messages(context: Arc<Context>) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let begun = Instant::now();
    stream::unfold(Some(Sender { context, ahead: None }), move |sender| async move {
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
}

type NextPiece = Option<(Bytes, SnapshotStream)>;

impl Sender {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let reading = self.ahead.take().unwrap_or_else(|| self.read(None));
        let Some((piece, stream)) = reading.await? else { return Ok(None) };
        self.ahead = Some(self.read(Some(stream)));
        Ok(Some(piece))
    }

    fn read(&self, stream: Option<SnapshotStream>) -> Reading<NextPiece> {
        self.context.begin(move |context, _| {
            let mut stream = stream.unwrap_or_else(|| context.keyspace.snapshot());
            Ok(stream.next_piece()?.map(|piece| (encoded(piece, stream.remaining_bytes()), stream)))
        })
    }
}

/// The messages for a piece that `behind` more bytes follow, not counting the hash.
fn encoded(mut piece: Bytes, behind: u64) -> Bytes {
    let mut out = buffers::take(piece.len() + piece.len() / 512);
    let mut message = pb::SnapshotResponse { version: STORAGE_VERSION.to_owned(), ..Default::default() };
    while !piece.is_empty() {
        message.blob = piece.split_to(piece.len().min(BLOB_BYTES));
        message.remaining_bytes = behind + piece.len() as u64;
        out.extend(raw_reply::prefix(u32::try_from(message.encoded_len()).expect("a blob is short")));
        message.encode(&mut out).expect("a vector grows");
    }
    buffers::share(out)
}
