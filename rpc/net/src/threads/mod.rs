//! Threads outside tokio's blocking pool, and aligned timers.
//!
//! The runtime has few blocking threads, and some reads occupy one for seconds. A probe or a handshake that queued
//! behind them would make the server look dead.
//!
//! - `on_own_thread` runs such a short call on a spare thread (`spare.rs`).
//! - `repeat_on_own_thread` runs a periodic call on a dedicated thread.
//! - `aligned_ticks.rs` lets periodic tasks wake at the same moments.

mod aligned_ticks;
mod spare;

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

pub use self::aligned_ticks::until_aligned_tick;
use self::spare::SpareThreads;

static THREADS: SpareThreads = SpareThreads::new();

/// Waits for one of the `permits`, and then runs a blocking call on an idle or a new thread. If the future is dropped,
/// the call continues and keeps its permit. Errors: no thread could be started, or the call panicked.
pub async fn on_own_thread<T: Send + 'static>(
    permits: &'static Semaphore,
    call: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let permit = permits.acquire().await.map_err(io::Error::other)?;
    let (answer, answered) = oneshot::channel();
    let work = move || {
        let _permit = permit;
        // The caller may be gone.
        let _ = answer.send(call());
    };
    THREADS.run(Box::new(work))?;
    answered.await.map_err(io::Error::other)
}

/// Repeats a blocking call on a dedicated thread, with `pause` between calls, until the future is dropped. The thread
/// times the pauses itself, so a busy runtime does not delay them. After a panic, a new thread takes over.
pub async fn repeat_on_own_thread(name: &str, pause: Duration, call: impl FnMut() + Clone + Send + 'static) {
    loop {
        let (_alive, ended) = mpsc::channel::<()>();
        let (running, failed) = oneshot::channel::<()>();
        let mut call = call.clone();
        let work = move || {
            let _running = running;
            call();
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                call();
            }
        };

        // A thread that cannot start, or that panics, drops `running`.
        drop(thread::Builder::new().name(name.to_owned()).spawn(work));
        drop(failed.await);
        tokio::time::sleep(pause).await;
    }
}
