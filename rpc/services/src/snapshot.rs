//! Streams a snapshot. Chunks are read, hashed and sent at the same time, so a slow client holds five of them.

use std::sync::Arc;
use std::time::Instant;

use aws_lc_rs::digest;
use bytes::Bytes;
use futures_util::{Stream, stream};
use prost::Message;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::{STORAGE_VERSION, buffers, raw_reply, status};
use storage::SnapshotStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;

use crate::context::Context;

/// The largest payload of a message, in bytes. A whole message stays below 32 KiB.
const BLOB_BYTES: usize = 31 << 10;
/// A larger value travels in several chunks.
const CHUNK_BYTES: usize = 48 * BLOB_BYTES;
/// The chunks that a stage may be ahead of the next.
const CHUNKS_AHEAD: usize = 2;

/// Bytes of the file, and how many more follow, not counting the hash.
type FileChunk = (Bytes, u64);
/// The output of a stage; `None` is the orderly end.
type StageOutput = Result<Option<FileChunk>, Status>;

/// The encoded messages of a snapshot. The last one contains the SHA-256 of all earlier payloads.
pub(super) fn messages(context: Arc<Context>) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let begun = Instant::now();
    stream::unfold(Some((context, None)), move |state| async move {
        let (context, stages) = state?;
        let mut stages = stages.unwrap_or_else(|| SnapshotStages::begin(&context));
        let chunk = tokio::select! {
            () = context.stopping() => Err(status::stopped()),
            chunk = next_of(&mut stages.hashed) => chunk,
        };
        match chunk {
            Ok(None) => {
                context.config.state.metrics.durations.snapshot_sent(begun.elapsed());
                None
            }
            Ok(Some(chunk)) => Some((Ok(encoded(chunk)), Some((context, Some(stages))))),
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
        let (to_hash, read) = mpsc::channel(CHUNKS_AHEAD);
        let (to_send, hashed) = mpsc::channel(CHUNKS_AHEAD);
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
    let mut stream: SnapshotStream =
        context.read_blocking(|context, _| Ok(context.keyspace.snapshot().without_hash())).await?;
    let mut unsent = Bytes::new();
    while let Ok(slot) = out.reserve().await {
        if unsent.is_empty() {
            let read;
            (read, stream) = context.read_blocking(move |_, _| Ok((stream.next_piece()?, stream))).await?;
            let Some(read) = read else { break };
            unsent = read;
        }
        let chunk = unsent.split_to(unsent.len().min(CHUNK_BYTES));
        slot.send(Ok(Some((chunk, stream.remaining_bytes() + unsent.len() as u64))));
    }
    Ok(())
}

/// Hashes with AWS-LC: on processors without instructions for SHA it is faster than the hash of `storage`.
async fn hash_all(
    context: &Arc<Context>,
    mut read: mpsc::Receiver<StageOutput>,
    out: &mpsc::Sender<StageOutput>,
) -> Result<(), Status> {
    let mut hash = digest::Context::new(&digest::SHA256);
    while let Ok(slot) = out.reserve().await {
        let Some((chunk, behind)) = next_of(&mut read).await? else {
            slot.send(Ok(Some((Bytes::copy_from_slice(hash.finish().as_ref()), 0))));
            break;
        };
        slot.send(Ok(Some((chunk.clone(), behind))));
        hash = context
            .read_blocking(move |_, _| {
                hash.update(&chunk);
                Ok(hash)
            })
            .await?;
    }
    Ok(())
}

fn encoded((mut chunk, behind): FileChunk) -> Bytes {
    let mut out = buffers::take(chunk.len() + chunk.len() / 512);
    let mut message = pb::SnapshotResponse { version: STORAGE_VERSION.to_owned(), ..Default::default() };
    while !chunk.is_empty() {
        message.blob = chunk.split_to(chunk.len().min(BLOB_BYTES));
        message.remaining_bytes = behind + chunk.len() as u64;
        out.extend(raw_reply::prefix(u32::try_from(message.encoded_len()).expect("a blob is short")));
        message.encode(&mut out).expect("a vector grows");
    }
    buffers::share(out)
}
