//! Reads the next piece of a long reply while the previous piece is being sent.
//!
//! Otherwise a client that reads a long list would wait alternately for the disk and for the network.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, stream};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use crate::blocking_read::{ReadError, Reading, WhileAwaited};
use crate::context::Context;

/// A piece, and where to go on, unless it was the last.
type PieceStep<P> = (Bytes, Option<P>);

/// A piece that is to come.
enum Coming<P> {
    /// The read has started. The permit is held until the piece is taken.
    Read { task: Reading<PieceStep<P>>, _permit: OwnedSemaphorePermit },
    /// The piece will be read on demand, from this position.
    At(P),
}

/// Streams the pieces from `place` on. `read` produces each on a blocking thread.
pub(crate) fn pieces<P, R>(
    context: Arc<Context>,
    place: Option<P>,
    read: R,
) -> impl Stream<Item = Result<Bytes, Status>> + Send
where
    P: Send + 'static,
    R: Fn(&Context, P, &WhileAwaited) -> Result<PieceStep<P>, ReadError> + Copy + Send + Sync + 'static,
{
    let first = place.map(|place| Coming::ahead(&context, place, read));
    stream::unfold(first, move |coming| {
        let context = Arc::clone(&context);
        async move {
            let task = match coming? {
                Coming::Read { task, .. } => task,
                Coming::At(place) => context.begin_read(move |context, permit| read(context, place, permit)),
            };
            Some(match task.await {
                Ok((piece, place)) => (Ok(piece), place.map(|place| Coming::ahead(&context, place, read))),
                Err(status) => (Err(status), None),
            })
        }
    })
}

impl<P: Send + 'static> Coming<P> {
    /// Starts reading the piece, unless the read-ahead limit is reached.
    fn ahead<R>(context: &Arc<Context>, place: P, read: R) -> Coming<P>
    where
        R: Fn(&Context, P, &WhileAwaited) -> Result<PieceStep<P>, ReadError> + Send + 'static,
    {
        match Arc::clone(&context.ahead).try_acquire_owned() {
            Ok(permit) => {
                let task = context.begin_read(move |context, permit| read(context, place, permit));
                Coming::Read { task, _permit: permit }
            }
            Err(_) => Coming::At(place),
        }
    }
}
