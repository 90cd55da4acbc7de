//! Tells when the threads of this process have nothing left to do.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

const TASKS: &str = "/proc/self/task";
/// Real time after which work that does not end counts as a hang.
pub(crate) const HANG: Duration = Duration::from_secs(120);

/// The other threads of the process. It exists once at a time, because it cannot tell the threads of two worlds apart.
pub(crate) struct OtherThreads {
    own: OsString,
    stat_files: BTreeMap<OsString, File>,
    _turn: MutexGuard<'static, ()>,
}

impl OtherThreads {
    /// Waits until no other test has a world.
    pub(crate) fn take_turn() -> OtherThreads {
        static TURN: Mutex<()> = Mutex::new(());
        let own = std::fs::read_link("/proc/thread-self").unwrap().file_name().unwrap().to_owned();
        OtherThreads { own, stat_files: BTreeMap::new(), _turn: TURN.lock().unwrap_or_else(PoisonError::into_inner) }
    }

    /// Returns when all of them sleep. A thread that waits for a core does not sleep.
    pub(crate) fn await_sleep(&mut self) {
        let begun = Instant::now();
        loop {
            std::thread::yield_now();
            self.find_new();
            let mut busy = None;
            self.stat_files.retain(|id, file| {
                let state = state(file);
                busy = busy.take().or(state.filter(|state| *state != b'S').map(|_| id.clone()));
                state.is_some()
            });
            let Some(busy) = busy else { return };
            while state(&self.stat_files[&busy]).is_some_and(|state| state != b'S') {
                assert!(begun.elapsed() < HANG, "a thread never rests");
                std::thread::sleep(Duration::from_micros(100));
            }
        }
    }

    fn find_new(&mut self) {
        for id in std::fs::read_dir(TASKS).unwrap().flatten().map(|task| task.file_name()) {
            if id != self.own
                && !self.stat_files.contains_key(&id)
                && let Ok(file) = File::open(Path::new(TASKS).join(&id).join("stat"))
            {
                self.stat_files.insert(id, file);
            }
        }
    }
}

/// The letter behind "id (name) "; `None` if the thread has ended.
fn state(stat: &File) -> Option<u8> {
    let mut start = [0; 32];
    stat.read_at(&mut start, 0).ok()?;
    start.get(start.iter().rposition(|byte| *byte == b')')? + 2).copied()
}

/// The output of a future, if it needs no waiting.
pub(crate) fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}
