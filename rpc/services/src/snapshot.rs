//! Streams a snapshot. Pieces are read, hashed and sent at the same time, so a slow client holds five of them.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{Stream, stream};
use prost::Message;
use ring::digest;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::{STORAGE_VERSION, buffers, raw_reply, status};
use storage::SnapshotStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;

use crate::context::Context;

/// The largest payload of a message, in bytes. A whole message stays below 32 KiB.
const BLOB_BYTES: usize = 31 << 10;
/// A larger value travels in several pieces.
const PIECE_BYTES: usize = 48 * BLOB_BYTES;
/// The pieces that a stage may be ahead of the next.
const PIECES_AHEAD: usize = 2;

/// Bytes of the file, and how many more follow, not counting the hash.
type FilePiece = (Bytes, u64);
/// The output of a stage; `None` is the orderly end.
type StageOutput = Result<Option<FilePiece>, Status>;

/// The encoded messages of a snapshot. The last one carries the SHA-256 of all earlier payloads.
pub(super) fn messages(context: Arc<Context>) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let begun = Instant::now();
    stream::unfold(Some((context, None)), move |state| async move {
        let (context, stages) = state?;
        let mut stages = stages.unwrap_or_else(|| SnapshotStages::begin(&context));
        let piece = tokio::select! {
            () = context.stopping() => Err(status::stopped()),
            piece = next_of(&mut stages.hashed) => piece,
        };
        match piece {
            Ok(None) => {
                context.config.state.metrics.durations.snapshot_sent(begun.elapsed());
                None
            }
            Ok(Some(piece)) => Some((Ok(encoded(piece)), Some((context, Some(stages))))),
            Err(status) => Some((Err(status), None)),
        }
    })
}

/// The tasks that read and hash. Dropping this ends them.
struct SnapshotStages {
    hashed: mpsc::Receiver<StageOutput>,
    _tasks: JoinSet<()>,
}

impl SnapshotStages {
    fn begin(context: &Arc<Context>) -> SnapshotStages {
        let (to_hash, read) = mpsc::channel(PIECES_AHEAD);
        let (to_send, hashed) = mpsc::channel(PIECES_AHEAD);
        let mut tasks = JoinSet::new();
        let of_reading = Arc::clone(context);
        let of_hashing = Arc::clone(context);
        tasks.spawn(async move { end_with(read_all(&of_reading, &to_hash).await, &to_hash).await });
        tasks.spawn(async move { end_with(hash_all(&of_hashing, read, &to_send).await, &to_send).await });
        SnapshotStages { hashed, _tasks: tasks }
    }
}

async fn end_with(outcome: Result<(), Status>, out: &mpsc::Sender<StageOutput>) {
    // The client may be gone.
    drop(out.send(outcome.map(|()| None)).await);
}

/// A stage that vanishes must not look like the end of the file.
async fn next_of(stage: &mut mpsc::Receiver<StageOutput>) -> StageOutput {
    stage.recv().await.unwrap_or_else(|| Err(status::stopped()))
}

async fn read_all(context: &Arc<Context>, out: &mpsc::Sender<StageOutput>) -> Result<(), Status> {
    let mut stream: SnapshotStream = context.read(|context, _| Ok(context.keyspace.snapshot().without_hash())).await?;
    let mut unsent = Bytes::new();
    while let Ok(place) = out.reserve().await {
        if unsent.is_empty() {
            let read;
            (read, stream) = context.read(move |_, _| Ok((stream.next_piece()?, stream))).await?;
            let Some(read) = read else { break };
            unsent = read;
        }
        let piece = unsent.split_to(unsent.len().min(PIECE_BYTES));
        place.send(Ok(Some((piece, stream.remaining_bytes() + unsent.len() as u64))));
    }
    Ok(())
}

/// Hashes with ring: on processors without instructions for SHA it is faster than the hash of `storage`.
async fn hash_all(
    context: &Arc<Context>,
    mut read: mpsc::Receiver<StageOutput>,
    out: &mpsc::Sender<StageOutput>,
) -> Result<(), Status> {
    let mut hash = digest::Context::new(&digest::SHA256);
    while let Ok(place) = out.reserve().await {
        let Some((piece, behind)) = next_of(&mut read).await? else {
            place.send(Ok(Some((Bytes::copy_from_slice(hash.finish().as_ref()), 0))));
            break;
        };
        place.send(Ok(Some((piece.clone(), behind))));
        hash = context
            .read(move |_, _| {
                hash.update(&piece);
                Ok(hash)
            })
            .await?;
    }
    Ok(())
}

fn encoded((mut piece, behind): FilePiece) -> Bytes {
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
