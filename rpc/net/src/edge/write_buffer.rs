//! Buffers the writes of one connection until the end of its task's poll cycle.
//!
//! The HTTP/2 library writes all but the shortest frames to the socket one by one. With many streams on a connection,
//! and in a long reply, the system calls cost more than a copy, so the writes of one cycle are sent together.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The longest frame that common clients accept. A write of that length is part of a long reply.
const FULL_FRAME: usize = 16 << 10;

/// Writes of at least this many bytes bypass the buffer: copying them would cost more than it saves.
const DIRECT_MIN: usize = 2 * FULL_FRAME;

/// The buffer's limit in bytes. A write beyond it waits until the socket has taken the buffer.
const WAITING_MAX: usize = 256 << 10;

/// The largest capacity that an empty buffer keeps, in bytes.
const KEPT_MAX: usize = 16 << 10;

/// The bytes that are read while the socket takes no write. Each request leaves a reply in memory, and HTTP/2 does not limit small ones.
const STALLED_READ_MAX: usize = 64 << 10;

/// A stream that buffers writes until `send`; clones share it.
pub(super) struct BufferedStream<S>(Arc<Mutex<WriteBuffer<S>>>);

struct WriteBuffer<S> {
    stream: S,
    /// The buffer; bytes from `sent` on are unwritten.
    waiting: Vec<u8>,
    sent: usize,
    /// True if the stream itself is to be flushed.
    unflushed: bool,
    /// An error of `send`, returned by the next write.
    failure: Option<io::Error>,
    /// Set while the socket takes no write.
    stall: Option<Stall>,
}

#[derive(Default)]
struct Stall {
    read_bytes: usize,
    /// The reader that waits for the end of the stall.
    reader: Option<Waker>,
}

impl<S> Clone for BufferedStream<S> {
    fn clone(&self) -> BufferedStream<S> {
        BufferedStream(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> BufferedStream<S> {
    /// Gathers for `stream`.
    pub(super) fn new(stream: S) -> BufferedStream<S> {
        let state = WriteBuffer { stream, waiting: Vec::new(), sent: 0, unflushed: false, failure: None, stall: None };
        BufferedStream(Arc::new(Mutex::new(state)))
    }

    fn lock(&self) -> MutexGuard<'_, WriteBuffer<S>> {
        self.0.lock()
    }

    /// Writes as much of the buffer as the socket accepts; the task is woken when it accepts more. Returns false on a new error, which the
    /// next write returns.
    #[must_use]
    pub(super) fn send(&self, context: &mut Context<'_>) -> bool {
        let mut state = self.lock();
        if state.failure.is_some() {
            return true;
        }
        match state.poll_send(context) {
            Poll::Ready(Err(failure)) => {
                state.failure = Some(failure);
                false
            }
            Poll::Ready(Ok(())) | Poll::Pending => true,
        }
    }
}

impl<S: AsyncWrite + Unpin> WriteBuffer<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_empty(context))?;
        if self.waiting.capacity() > KEPT_MAX {
            self.waiting = Vec::new();
        }
        if self.unflushed {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Begins or ends a stall, by the result of a write.
    fn track_stall(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_pending() {
            self.stall.get_or_insert_default();
        } else if let Some(reader) = self.stall.take().and_then(|stall| stall.reader) {
            reader.wake();
        }
        written
    }

    /// Writes until the buffer is empty.
    fn poll_empty(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.waiting.get(self.sent..).filter(|rest| !rest.is_empty()) {
            let written = Pin::new(&mut self.stream).poll_write(context, rest);
            let written = ready!(self.track_stall(written))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += written;
        }
        self.sent = 0;
        self.waiting.clear();
        Poll::Ready(Ok(()))
    }

    fn poll_gather(&mut self, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if let Some(failure) = self.failure.take() {
            return Poll::Ready(Err(failure));
        }
        let bytes = slices.iter().map(|slice| slice.len()).sum::<usize>();
        self.unflushed = true;
        if bytes >= DIRECT_MIN {
            ready!(self.poll_empty(context))?;
            let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
            return self.track_stall(written);
        }
        if self.waiting.len() + bytes > WAITING_MAX {
            ready!(self.poll_empty(context))?;
        }
        if bytes >= FULL_FRAME {
            self.waiting.reserve_exact(WAITING_MAX - self.waiting.len());
        }
        slices.iter().for_each(|slice| self.waiting.extend_from_slice(slice));
        Poll::Ready(Ok(bytes))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BufferedStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let WriteBuffer { stream, stall, .. } = &mut *self.lock();
        let Some(stall) = stall else { return Pin::new(stream).poll_read(context, buffer) };
        if stall.read_bytes >= STALLED_READ_MAX {
            stall.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let read = Pin::new(stream).poll_read(context, buffer);
        stall.read_bytes += buffer.filled().len() - before;
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BufferedStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.lock().poll_gather(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.lock().poll_gather(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.lock().stream.is_write_vectored()
    }

    /// Sends nothing: `send` does that at the end of the poll cycle.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.lock().failure.take().map_or(Ok(()), Err))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.lock();
        if let Some(failure) = state.failure.take() {
            return Poll::Ready(Err(failure));
        }
        ready!(state.poll_send(context))?;
        Pin::new(&mut state.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::task::noop_waker_ref;
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// A socket that accepts `capacity_bytes` bytes in all; it keeps each write.
    #[derive(Default)]
    struct Socket {
        capacity_bytes: usize,
        writes: Vec<Vec<u8>>,
        broken: bool,
        down: bool,
    }

    impl AsyncWrite for Socket {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            if self.broken {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            let taken: Vec<u8> = bytes.iter().copied().take(self.capacity_bytes).collect();
            if taken.is_empty() {
                return Poll::Pending;
            }
            self.capacity_bytes -= taken.len();
            self.writes.push(taken);
            Poll::Ready(Ok(self.writes.last().map_or(0, Vec::len)))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.down = true;
            Poll::Ready(Ok(()))
        }
    }

    fn buffered(capacity_bytes: usize) -> BufferedStream<Socket> {
        BufferedStream::new(Socket { capacity_bytes, ..Socket::default() })
    }

    fn context() -> Context<'static> {
        Context::from_waker(noop_waker_ref())
    }

    /// True if the write was accepted whole.
    fn write(buffered: &BufferedStream<Socket>, bytes: &[u8]) -> bool {
        let (head, rest) = bytes.split_at(bytes.len() / 2);
        let slices = [IoSlice::new(head), IoSlice::new(rest)];
        match Pin::new(&mut buffered.clone()).poll_write_vectored(&mut context(), &slices) {
            Poll::Ready(written) => written.expect("a good socket") == bytes.len(),
            Poll::Pending => false,
        }
    }

    #[test]
    fn what_is_written_in_one_turn_leaves_in_one_write() {
        let buffered = buffered(usize::MAX);
        for byte in 1..=10 {
            assert!(write(&buffered, &[byte; 3000]));
            assert!(Pin::new(&mut buffered.clone()).poll_flush(&mut context()).is_ready());
        }
        assert_eq!(buffered.lock().stream.writes.len(), 0);
        assert!(buffered.send(&mut context()));
        let expected: Vec<u8> = (1..=10).flat_map(|byte| [byte; 3000]).collect();
        assert_eq!(buffered.lock().stream.writes, [expected]);
        assert!(buffered.lock().waiting.capacity() <= KEPT_MAX);
        assert!(buffered.send(&mut context()));
        assert_eq!(buffered.lock().stream.writes.len(), 1, "nothing is sent twice");
    }

    #[test]
    fn the_frames_of_a_long_reply_share_writes_and_leave_no_large_buffer() {
        let buffered = buffered(usize::MAX);
        let frames: Vec<Vec<u8>> = (0..40).map(|byte| vec![byte; 9 + FULL_FRAME]).collect();
        assert!(frames.iter().all(|frame| write(&buffered, frame)));
        assert_eq!(buffered.lock().waiting.capacity(), WAITING_MAX);
        assert!(buffered.send(&mut context()));
        let state = buffered.lock();
        assert!(state.stream.writes.iter().cloned().eq(frames.chunks(15).map(<[_]>::concat)));
        assert!(state.waiting.capacity() <= KEPT_MAX);
    }

    #[tokio::test]
    async fn a_long_write_goes_at_once_and_after_what_waits() {
        let buffered = buffered(usize::MAX);
        assert!(write(&buffered, b"first"));
        buffered.clone().write_all(&vec![7; DIRECT_MIN]).await.expect("a good socket");
        let writes: Vec<usize> = buffered.lock().stream.writes.iter().map(Vec::len).collect();
        assert_eq!(writes, [5, DIRECT_MIN]);
    }

    #[test]
    fn a_socket_that_takes_nothing_bounds_what_waits_and_loses_no_byte() {
        const CHUNK: usize = 1000;
        let buffered = buffered(10);
        let mut accepted = 0;
        while write(&buffered, &[u8::try_from(accepted % 251).expect("small"); CHUNK]) {
            accepted += 1;
            assert!(accepted <= WAITING_MAX / CHUNK, "{accepted} writes wait");
        }
        assert_eq!(accepted, WAITING_MAX / CHUNK);
        for _ in 0..accepted * CHUNK / 7000 + 1 {
            buffered.lock().stream.capacity_bytes = 7000;
            assert!(buffered.send(&mut context()));
        }
        let sent: Vec<u8> = buffered.lock().stream.writes.concat();
        let expected: Vec<u8> =
            (0..accepted).flat_map(|n| vec![u8::try_from(n % 251).expect("small"); CHUNK]).collect();
        assert_eq!(sent, expected);
    }

    #[tokio::test]
    async fn a_failure_is_told_to_whoever_writes_next() {
        let mut buffered = buffered(usize::MAX);
        assert!(write(&buffered, b"lost"));
        buffered.lock().stream.broken = true;
        assert!(!buffered.send(&mut context()));
        assert!(buffered.send(&mut context()), "it failed once");
        assert_eq!(buffered.flush().await.expect_err("told").kind(), io::ErrorKind::BrokenPipe);
    }

    #[tokio::test]
    async fn the_end_comes_after_what_waits() {
        let mut buffered = buffered(usize::MAX);
        assert!(write(&buffered, b"last words"));
        buffered.shutdown().await.expect("a good socket");
        let state = buffered.lock();
        assert_eq!((state.stream.writes.concat(), state.stream.down), (b"last words".to_vec(), true));
    }
}
