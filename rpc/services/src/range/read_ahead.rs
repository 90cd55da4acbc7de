//! Reads the next chunk of a long reply while the previous chunk is being sent.
//!
//! Otherwise a client that reads a long list would wait alternately for the disk and for the network.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, stream};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use crate::blocking_read::{BlockingRead, BlockingReadPermit, ReadError};
use crate::context::Context;

/// A chunk, and where to go on, unless it was the last.
type ChunkAndRest<P> = (Bytes, Option<P>);

/// A chunk that is to come.
enum NextChunk<P> {
    /// The read has started. The permit is held until the chunk is taken.
    Read { task: BlockingRead<ChunkAndRest<P>>, _permit: OwnedSemaphorePermit },
    /// The chunk will be read on demand, from this position.
    At(P),
}

/// Streams the chunks from `position` on. `read` produces each on a blocking thread.
pub(crate) fn chunks<P, R>(
    context: Arc<Context>,
    position: Option<P>,
    read: R,
) -> impl Stream<Item = Result<Bytes, Status>> + Send
where
    P: Send + 'static,
    R: Fn(&Context, P, &BlockingReadPermit) -> Result<ChunkAndRest<P>, ReadError> + Copy + Send + Sync + 'static,
{
    let first = position.map(|position| NextChunk::ahead(&context, position, read));
    stream::unfold(first, move |coming| {
        let context = Arc::clone(&context);
        async move {
            let task = match coming? {
                NextChunk::Read { task, .. } => task,
                NextChunk::At(position) => {
                    context.begin_blocking_read(move |context, permit| read(context, position, permit))
                }
            };
            Some(match task.await {
                Ok((chunk, position)) => {
                    (Ok(chunk), position.map(|position| NextChunk::ahead(&context, position, read)))
                }
                Err(status) => (Err(status), None),
            })
        }
    })
}

impl<P: Send + 'static> NextChunk<P> {
    /// Starts reading the chunk, unless the read-ahead limit is reached.
    fn ahead<R>(context: &Arc<Context>, position: P, read: R) -> NextChunk<P>
    where
        R: Fn(&Context, P, &BlockingReadPermit) -> Result<ChunkAndRest<P>, ReadError> + Send + 'static,
    {
        match Arc::clone(&context.ahead).try_acquire_owned() {
            Ok(permit) => {
                let task = context.begin_blocking_read(move |context, permit| read(context, position, permit));
                NextChunk::Read { task, _permit: permit }
            }
            Err(_) => NextChunk::At(position),
        }
    }
}
