//! Charges a websocket to the memory budget: the library keeps a message until it is whole, and a reply until it is sent.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Notify;

use crate::memory::{MemoryAccount, MemoryBudget};

/// The accounts of one websocket.
pub(super) struct SocketMemory {
    /// The bytes that were read. Their consumer gives them back.
    pub(super) received: MemoryAccount,
    pub(super) replies: Arc<MemoryAccount>,
    /// The library's buffer, which grows to the length that a frame announces.
    buffer: MemoryAccount,
    refused: Notify,
}

impl SocketMemory {
    pub(super) fn new(budget: &Arc<MemoryBudget>) -> SocketMemory {
        SocketMemory {
            received: budget.open(),
            replies: Arc::new(budget.open()),
            buffer: budget.open(),
            refused: Notify::new(),
        }
    }

    /// Returns when a read is refused its memory, or an account is called back.
    pub(super) async fn exhausted(&self) {
        tokio::select! {
            () = self.refused.notified() => {}
            () = poll_fn(|task| self.received.poll_reclaimed(task)) => {}
            () = poll_fn(|task| self.replies.poll_reclaimed(task)) => {}
            () = poll_fn(|task| self.buffer.poll_reclaimed(task)) => {}
        }
    }
}

/// A refused read stays pending and ends `SocketMemory::exhausted`: after an error the library would send no Close frame.
pub(super) struct ChargedReader<'a, R> {
    pub(super) reader: R,
    memory: &'a SocketMemory,
    buffer_bytes: usize,
    is_refused: bool,
}

impl<'a, R> ChargedReader<'a, R> {
    pub(super) fn new(reader: R, memory: &'a SocketMemory) -> ChargedReader<'a, R> {
        ChargedReader { reader, memory, buffer_bytes: 0, is_refused: false }
    }

    fn charge(&mut self, account: &MemoryAccount, bytes: usize) -> Poll<()> {
        self.is_refused = self.is_refused || bytes > 0 && account.take(bytes).is_err();
        if self.is_refused {
            self.memory.refused.notify_one();
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for ChargedReader<'_, R> {
    fn poll_read(mut self: Pin<&mut Self>, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let memory = self.memory;
        let grown = buffer.remaining().saturating_sub(self.buffer_bytes);
        self.buffer_bytes += grown;
        ready!(self.charge(&memory.buffer, grown));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(task, buffer))?;
        self.charge(&memory.received, buffer.filled().len() - before).map(Ok)
    }
}
