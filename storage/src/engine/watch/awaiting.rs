//! Receives the messages of a stream in async code, under any executor.

use std::future::poll_fn;
use std::task::Poll;

use crate::engine::watch::{LargeRevision, WatchMessage, WatchStream};
use crate::model::error::Error;

/// What a stream of one watch has next.
pub(crate) enum Received {
    Messages(Vec<WatchMessage>),
    Large(LargeRevision),
}

impl WatchStream {
    /// Like [`recv`](WatchStream::recv), with `.await`. Dropping the future loses no message. `in_chunks` leaves a
    /// large revision to the caller, as `catch_up_in_pieces` does.
    ///
    /// A watch that is behind reads the disk on the caller's thread, in bounded steps. Other tasks run between them.
    pub(crate) async fn receive(&self, in_chunks: bool) -> Result<Received, Error> {
        loop {
            // Asked before `take`, so that the last messages are not lost.
            let has_ended = self.mailbox.lock().ended;
            let messages = self.take();
            if !messages.is_empty() {
                return Ok(Received::Messages(messages));
            }
            if has_ended {
                return Err(self.shared.failure().unwrap_or(Error::Stopped));
            }
            if self.is_behind() {
                let mut large =
                    if in_chunks { self.catch_up_in_pieces()? } else { self.catch_up().map(|()| Vec::new())? };
                // Earlier events come first; the next step finds the revision again.
                if let Some(large) = large.pop()
                    && !self.mailbox.lock().has_messages()
                {
                    return Ok(Received::Large(large));
                }
                let_other_tasks_run().await;
            } else {
                self.changed().await;
            }
        }
    }
}

async fn let_other_tasks_run() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
