//! Work with the bucket on a thread of its own, and the pauses between its attempts.

use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use backup::BackupError;
use rpc_state::backup::{BackupTask, SharedBackupState};

use crate::backup::work::TICK;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Running work. Dropping it asks the work to end.
pub(super) struct Job<T> {
    outcome: Receiver<Result<T, BackupError>>,
    _wanted: Arc<()>,
}

/// Tells a job whether anybody still waits for its outcome.
pub(super) struct JobContext(Weak<()>);

impl<T: Send + 'static> Job<T> {
    /// The end of the work wakes the calling thread.
    pub(super) fn begin(work: impl FnOnce(&JobContext) -> Result<T, BackupError> + Send + 'static) -> Job<T> {
        let context = Arc::new(());
        let weak = JobContext(Arc::downgrade(&context));
        let (report, outcome) = mpsc::channel();
        let caller = thread::current();
        let run = move || {
            drop(report.send(work(&weak)));
            caller.unpark();
        };
        // A thread that cannot start drops its sender, and `outcome` reports that.
        drop(thread::Builder::new().name("backup-job".to_owned()).spawn(run));
        Job { outcome, _wanted: context }
    }

    /// `None` while the work runs.
    pub(super) fn outcome(&self) -> Option<Result<T, BackupError>> {
        match self.outcome.try_recv() {
            Ok(outcome) => Some(outcome),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err(BackupError::Refused("no thread can start".to_owned()))),
        }
    }
}

impl JobContext {
    pub(super) fn is_wanted(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Repeats an attempt until it succeeds, and reports each failure. Errors: `Cancelled`.
    pub(super) fn retry<T>(
        &self,
        shared: &SharedBackupState,
        task: BackupTask,
        attempt: impl Fn() -> Result<T, BackupError>,
    ) -> Result<T, BackupError> {
        let mut backoff = Backoff::default();
        while self.is_wanted() {
            if !backoff.is_over(shared) {
                thread::sleep(TICK);
                continue;
            }
            match attempt() {
                Err(error) if self.is_wanted() => backoff.record_failure(shared, task, &error),
                outcome => return outcome,
            }
        }
        Err(BackupError::Cancelled)
    }
}

/// A pause that doubles with each failure. A request of a user ends it.
#[derive(Default)]
pub(super) struct Backoff {
    pause: Duration,
    /// In place of `PAUSE_MAX`.
    pause_max: Option<Duration>,
    failed_at: Option<Instant>,
    retry_requests: u64,
}

impl Backoff {
    pub(super) fn limit_to(&mut self, pause_max: Duration) {
        self.pause_max = Some(pause_max);
    }

    pub(super) fn record_failure(&mut self, shared: &SharedBackupState, task: BackupTask, error: &BackupError) {
        self.pause = (self.pause * 2).min(self.pause_max.unwrap_or(PAUSE_MAX)).max(PAUSE_MIN);
        self.failed_at = Some(Instant::now());
        self.retry_requests = shared.read(|state| state.retry_requests);
        shared.failed(task, error);
    }

    pub(super) fn is_over(&self, shared: &SharedBackupState) -> bool {
        self.failed_at.is_none_or(|at| at.elapsed() >= self.pause)
            || shared.read(|state| state.retry_requests) != self.retry_requests
    }
}
