//! Logs the request errors that an operator must know about.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::Error;
use storage::log::LocalLog;
use tokio::sync::watch;
use tracing::{error, warn};

/// The shortest interval between two warnings about a full store.
const PAUSE: Duration = Duration::from_secs(60);

/// The next step for an operator who learns of damage.
pub const AFTER_DAMAGE: &str = "run `sternpost verify DIR` while the server is stopped; \
    then restore a snapshot, or save the intact data with `sternpost verify --salvage NEW DIR`";

/// The same while the server runs. Its memory and open files may hold what no start can read.
pub const AFTER_DAMAGE_WHILE_RUNNING: &str = "first save the data with `sternpost snapshot save FILE`, and keep the \
    server running until you have tried that; then stop it, run `sternpost verify DIR`, and restore a snapshot or save \
    the intact data with `sternpost verify --salvage NEW DIR`";

/// The header in which `/health` gives its advice. The body is the same as etcd's.
pub const ADVICE_HEADER: &str = "sternpost-advice";

static LAST_REFUSAL: Mutex<Option<Instant>> = Mutex::new(None);
static DAMAGE: LazyLock<watch::Sender<Option<Error>>> = LazyLock::new(watch::Sender::default);
static IS_DIRECTORY_LOST: AtomicBool = AtomicBool::new(false);

/// Ends the advice after damage. It says to stop the server, which may hold the last copy of the data.
pub fn note_lost_directory() {
    IS_DIRECTORY_LOST.store(true, Ordering::Relaxed);
}

/// Logs an error that needs an operator. Ignores errors that concern only the client.
pub fn tell(error: &Error) {
    match error {
        Error::NoSpace if is_news(Instant::now()) => {
            warn!(
                "no space: puts and lease grants are refused until there is room again; `sternpost status` shows the space and the alarms"
            );
        }
        Error::Io { .. } if IS_DIRECTORY_LOST.load(Ordering::Relaxed) => {}
        Error::Corrupt { .. } | Error::LogMismatch { .. } | Error::Io { .. } => {
            error!(%error, "a request met damage; {AFTER_DAMAGE_WHILE_RUNNING}. A member of three or more first tries to heal itself");
            if matches!(error, Error::Corrupt { .. }) {
                DAMAGE.send_replace(Some(error.clone()));
            }
        }
        _ => {}
    }
}

/// The corrupt file and the next step. It leaves out the row, whose key the caller may have no right to learn.
pub fn advice_on(corruption: &Error) -> String {
    format!(
        "the file {} is corrupt. A member of three or more heals itself; on a single node, {AFTER_DAMAGE_WHILE_RUNNING}",
        file_of(corruption)
    )
}

/// The same for the last corruption that this process has met.
pub fn advice_on_last_damage() -> Option<String> {
    DAMAGE.borrow().as_ref().map(advice_on)
}

/// A place in the WAL is a path with an offset. Any other lies in the database file.
fn file_of(corruption: &Error) -> &str {
    let place = if let Error::Corrupt { place, .. } = corruption { place } else { "" };
    let file = place.rsplit_once(" at offset ").and_then(|(path, _)| path.rsplit('/').next());
    file.filter(|name| LocalLog::owns_file(name)).unwrap_or("base.redb")
}

/// Announces corruption that the store has found without failing a request.
pub fn announce_damage(error: &Error) {
    DAMAGE.send_replace(Some(error.clone()));
}

/// Waits until this process has met damaged data.
pub async fn damage() -> Error {
    let mut damage = DAMAGE.subscribe();
    let found = damage.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
    found.expect("the sender lives for ever")
}

fn is_news(now: Instant) -> bool {
    let mut last = LAST_REFUSAL.lock();
    let news = last.is_none_or(|last| now.duration_since(last) >= PAUSE);
    if news {
        *last = Some(now);
    }
    news
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_store_is_news_once_a_minute() {
        let start = Instant::now() + PAUSE;
        let told: Vec<bool> = [0, 1, 59, 60, 61].map(|second| is_news(start + Duration::from_secs(second))).into();
        assert_eq!(told, [true, false, false, true, false]);
    }
}
