//! Threads for short calls that must be answered while all others are busy.
//!
//! The runtime has few blocking threads, and some reads hold one for seconds. A probe or a handshake queued behind them would make the
//! server look dead.

use std::io;
use std::thread;

use tokio::sync::{Semaphore, oneshot};

/// Runs a blocking call on a new thread, once `places` has a permit. If the future is dropped, the call continues and keeps the permit.
/// Errors: no thread could be started.
pub async fn on_own_thread<T: Send + 'static>(
    places: &'static Semaphore,
    call: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let place = places.acquire().await.map_err(io::Error::other)?;
    let (answer, answered) = oneshot::channel();
    let work = move || {
        let _place = place;
        // The caller may be gone.
        let _ = answer.send(call());
    };
    thread::Builder::new().name("short".to_owned()).spawn(work)?;
    answered.await.map_err(io::Error::other)
}
