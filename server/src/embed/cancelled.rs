//! Starts whose future was dropped. Such a start may keep its directory and its ports a little longer.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

static CANCELLED: Mutex<Vec<(PathBuf, ThreadEnd)>> = Mutex::new(Vec::new());

/// The end of a server's thread.
#[derive(Clone, Debug)]
pub(super) struct ThreadEnd(Arc<OnceLock<()>>);

/// The thread holds this until it ends.
pub(super) struct RunningThread(ThreadEnd);

/// A start that counts as cancelled if this is dropped before its answer.
pub(super) struct StartingThread(Option<(PathBuf, ThreadEnd)>);

/// The threads that a new start on this directory must wait for.
pub(super) fn ends_of(data_dir: &Path) -> Vec<ThreadEnd> {
    let mut cancelled = CANCELLED.lock();
    cancelled.retain(|(_, end)| end.0.get().is_none());
    cancelled.iter().filter(|(dir, _)| dir == data_dir).map(|(_, end)| end.clone()).collect()
}

impl ThreadEnd {
    pub(super) fn new() -> (ThreadEnd, RunningThread) {
        let end = ThreadEnd(Arc::default());
        (end.clone(), RunningThread(end))
    }

    pub(super) fn wait(&self) {
        self.0.wait();
    }
}

impl Drop for RunningThread {
    fn drop(&mut self) {
        self.0.0.get_or_init(|| ());
    }
}

impl StartingThread {
    pub(super) fn new(data_dir: PathBuf, end: ThreadEnd) -> StartingThread {
        StartingThread(Some((data_dir, end)))
    }

    pub(super) fn has_answered(mut self) {
        self.0 = None;
    }
}

impl Drop for StartingThread {
    fn drop(&mut self) {
        CANCELLED.lock().extend(self.0.take());
    }
}
