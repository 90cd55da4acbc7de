//! Keeps a snapshot alive, or ends it, while its reader waits for a slow bucket.
//!
//! A snapshot that delays a compaction ends after 30 s without a read. So a second thread reads a little ahead.

use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use crate::error::BackupError;

/// Enough for the longest time that a part may take.
const AHEAD_BYTES_MAX: usize = 16 << 20;
const TICK: Duration = Duration::from_millis(50);

/// The next bytes of a snapshot; `None` at its end.
pub(crate) type Chunk = Result<Option<Bytes>, BackupError>;

struct ReadAhead<S> {
    /// `None` once it is dropped.
    source: Option<S>,
    ahead: VecDeque<Chunk>,
    /// The ticks since the last read, as a time.
    idle: Duration,
    has_ended: bool,
}

impl<S: FnMut() -> Chunk> ReadAhead<S> {
    fn read(&mut self) -> Chunk {
        let chunk = self.source.as_mut().map_or(Err(BackupError::Cancelled), |source| source());
        self.idle = Duration::ZERO;
        self.has_ended = !matches!(chunk, Ok(Some(_)));
        chunk
    }

    fn next(&mut self) -> Chunk {
        self.ahead.pop_front().unwrap_or_else(|| self.read())
    }

    fn tick(&mut self, idle_max: Duration) {
        self.idle += TICK;
        let bytes: usize = self.ahead.iter().flatten().flatten().map(Bytes::len).sum();
        if !self.has_ended && bytes < AHEAD_BYTES_MAX && self.idle >= idle_max {
            let chunk = self.read();
            self.ahead.push_back(chunk);
        }
    }
}

/// Lets `consume` read all chunks of `source` in order. While it pauses, the source is read about every `idle_max`. Once
/// `may_continue` answers false, the source is dropped, and reads fail with `Cancelled`.
pub(crate) fn with_read_ahead<T>(
    source: impl FnMut() -> Chunk + Send,
    idle_max: Duration,
    may_continue: &(dyn Fn() -> bool + Sync),
    consume: impl FnOnce(&dyn Fn() -> Chunk) -> T,
) -> T {
    let source = Some(source);
    let shared = Mutex::new(ReadAhead { source, ahead: VecDeque::new(), idle: Duration::ZERO, has_ended: false });
    let reader = || shared.lock().unwrap_or_else(PoisonError::into_inner);
    thread::scope(|scope| {
        let (_consuming, ended) = mpsc::channel::<()>();
        let watch = move || {
            while ended.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                if may_continue() {
                    reader().tick(idle_max);
                } else {
                    reader().source = None;
                }
            }
        };
        // Without this thread a full snapshot still succeeds if the bucket is quick.
        drop(thread::Builder::new().name("backup-ahead".to_owned()).spawn_scoped(scope, watch));
        consume(&|| reader().next())
    })
}
