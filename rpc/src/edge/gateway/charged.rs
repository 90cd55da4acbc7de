//! Charges the bytes of a socket to the memory budget: the websocket library keeps them until a message is whole.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use crate::memory::MemoryAccount;

/// Fails when the account is refused or called back. The consumer gives the bytes back.
pub(super) struct ChargedReader<R> {
    pub(super) reader: R,
    pub(super) memory: Arc<MemoryAccount>,
}

impl<R: AsyncRead + Unpin> AsyncRead for ChargedReader<R> {
    fn poll_read(mut self: Pin<&mut Self>, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.memory.poll_call(task).is_ready() {
            return Poll::Ready(Err(ErrorKind::OutOfMemory.into()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(task, buffer))?;
        Poll::Ready(self.memory.take(buffer.filled().len() - before).map_err(|_| ErrorKind::OutOfMemory.into()))
    }
}
