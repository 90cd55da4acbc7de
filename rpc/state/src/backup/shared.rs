//! The state that the writer of the backup shares with calls, metrics and members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use backup::{BackupError, TimelineKey};
use storage::{MemberId, Revision};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, info, warn};

use super::{BackupExtent, BackupReport, BackupSettings, BackupStatus};

/// How long a request for the removal of compacted versions waits for the bucket.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two log lines about a failure that lasts.
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);

/// The state of one process's backup; clones share it.
#[derive(Clone, Debug, Default)]
pub struct SharedBackupState(watch::Sender<BackupState>);

/// A kind of work that can fail. The log prints the variants' names: `Piece` is the upload of an incremental, and
/// `Full` that of a full snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupTask {
    Listing,
    Piece,
    Full,
}

/// Counts the requests for an immediate upload: all of them, and those for a full snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tickets {
    pub any: u64,
    pub full_snapshot: u64,
}

/// Another store owns or contests the prefix.
#[derive(Clone, Debug)]
pub struct PrefixConflict {
    why: String,
    logged: Instant,
}

#[derive(Debug, Default)]
pub struct BackupState {
    /// `None` while the server has no backup.
    settings: Option<BackupSettings>,
    /// The store had a backup, has none now, and the operator has not confirmed that.
    pub is_stopped: bool,
    /// The server has passed its start, with or without a backup.
    pub has_served: bool,
    /// The newest timeline that this member knows.
    pub timeline: Option<TimelineKey>,
    pub is_writer: bool,
    pub extent: BackupExtent,
    /// When the bucket last had every change.
    pub covered_at: Option<Instant>,
    /// The lowest revision that the writer pins, for incrementals or for a full snapshot.
    pub pinned: Option<Revision>,
    /// The writer must release each pin below this revision, and cancel a full snapshot below it.
    pub must_release: Revision,
    pub asked: Tickets,
    pub done: Tickets,
    /// Rises when failed work should be tried again at once.
    pub retry_requests: u64,
    pub written: BTreeMap<BackupTask, u64>,
    pub failed: BTreeMap<BackupTask, u64>,
    pub bytes: u64,
    pub holes: u64,
    pub failed_prunings: u64,
    pub conflict: Option<PrefixConflict>,
    /// A leader with other settings has written, perhaps for other recipients, so the next writer begins with a full
    /// snapshot.
    pub needs_full_snapshot: bool,
    /// The tasks that fail at present, each with the time at which that was last logged.
    failing: BTreeMap<BackupTask, Instant>,
    /// The members that are known to have other settings.
    differing: BTreeSet<MemberId>,
}

impl BackupState {
    /// Keeps the newer of two timelines.
    pub fn learn_timeline(&mut self, other: Option<TimelineKey>) {
        if other.as_ref().map(|timeline| timeline.id) > self.timeline.as_ref().map(|timeline| timeline.id) {
            self.timeline = other;
        }
    }

    fn lag(&self) -> Duration {
        self.covered_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// The extent as others learn it. A contested prefix takes uploads, but a plain restore from it fails.
    fn reported_extent(&self) -> BackupExtent {
        let mut extent = self.extent.clone();
        if self.conflict.is_some() {
            extent.failure.get_or_insert_with(|| "another store contests the prefix".to_owned());
        }
        extent
    }

    /// An idle store has nothing to upload, so its requests are also done while its volume is unmounted.
    fn has_fulfilled(&self, ticket: Tickets) -> bool {
        let is_done = self.done.any >= ticket.any && self.done.full_snapshot >= ticket.full_snapshot;
        is_done && !self.failing.contains_key(&BackupTask::Listing)
    }

    fn failures(&self) -> u64 {
        self.failed.values().sum()
    }
}

impl SharedBackupState {
    pub fn read<T>(&self, read: impl FnOnce(&BackupState) -> T) -> T {
        read(&self.0.borrow())
    }

    pub fn change(&self, change: impl FnOnce(&mut BackupState)) {
        self.0.send_modify(change);
    }

    /// The lag counts from now, until the bucket is known.
    pub fn turn_on(&self, settings: &BackupSettings) {
        self.change(|state| {
            state.settings = Some(settings.clone());
            state.covered_at.get_or_insert_with(Instant::now);
        });
    }

    /// `None` if the server has no backup. Any member answers, with what it has heard from the leader.
    pub fn status(&self) -> Option<BackupStatus> {
        self.read(|state| {
            let interval = state.settings.as_ref()?.interval;
            Some(BackupStatus { interval, lag: state.lag(), extent: state.reported_extent() })
        })
    }

    /// Begins or ends the work of a writer.
    pub fn set_writer(&self, is_writer: bool) {
        self.change(|state| {
            state.is_writer = is_writer;
            state.pinned = None;
            state.conflict = None;
            state.failing.clear();
            state.extent.failure = None;
        });
    }

    /// `why` is set while another store owns or contests the prefix.
    pub fn set_conflict(&self, why: Option<&str>) {
        let mut is_news = false;
        self.change(|state| {
            let logged = state.conflict.as_ref().map(|conflict| conflict.logged);
            let recent = logged.filter(|logged| logged.elapsed() < REMINDER_INTERVAL);
            is_news = recent.is_none();
            let logged = recent.unwrap_or_else(Instant::now);
            state.conflict = why.map(|why| PrefixConflict { why: why.to_owned(), logged });
        });
        if let Some(why) = why.filter(|_| is_news) {
            error!(%why, "another store owns or contests the prefix of the backup");
        }
    }

    pub fn succeeded(&self, task: BackupTask, bytes: u64) {
        let mut has_recovered = false;
        self.change(|state| {
            *state.written.entry(task).or_default() += 1;
            state.bytes += bytes;
            has_recovered = state.failing.remove(&task).is_some() && state.failing.is_empty();
            state.extent.failure.take_if(|_| has_recovered);
        });
        if has_recovered {
            info!("the bucket takes the backup again");
        }
    }

    pub fn failed(&self, task: BackupTask, error: &BackupError) {
        let mut is_news = false;
        self.change(|state| {
            *state.failed.entry(task).or_default() += 1;
            state.extent.failure = Some(error.to_string());
            is_news = state.failing.get(&task).is_none_or(|logged| logged.elapsed() >= REMINDER_INTERVAL);
            if is_news {
                state.failing.insert(task, Instant::now());
            }
            // `set_conflict` logs a denial.
            is_news &= !(task == BackupTask::Listing && state.conflict.is_some());
        });
        if is_news {
            let lag_seconds = self.read(BackupState::lag).as_secs();
            warn!(?task, %error, lag_seconds, "the backup fails; the server goes on, and tries again");
        }
    }

    /// Asks for an immediate upload of all changes, and waits for it. Returns the bucket's revision, or why the upload
    /// failed.
    pub async fn upload_now(&self, with_full_snapshot: bool) -> Result<Revision, String> {
        let mut ticket = Tickets::default();
        let mut failures = 0;
        self.change(|state| {
            state.asked.any += 1;
            state.asked.full_snapshot += u64::from(with_full_snapshot);
            state.retry_requests += 1;
            ticket = Tickets {
                full_snapshot: if with_full_snapshot { state.asked.full_snapshot } else { 0 },
                ..state.asked
            };
            failures = state.failures();
        });
        let outcome = |state: &BackupState| match &state.extent.failure {
            _ if state.has_fulfilled(ticket) => Some(Ok(Revision(state.extent.revision))),
            _ if state.settings.is_none() => {
                Some(Err("the server has no backup: start it with --backup-to".to_owned()))
            }
            Some(failure) if state.failures() > failures => Some(Err(failure.clone())),
            _ => None,
        };
        let mut changes = self.0.subscribe();
        let state = changes.wait_for(|state| outcome(state).is_some()).await.expect("this desk is a sender");
        outcome(&state).expect("it was waited for")
    }

    /// As `upload_now`, for a user: it also fails unless this store is the only owner of the prefix. It lists the bucket,
    /// because the writer learns of a hand-over only at its next poll.
    pub async fn back_up_now(&self, with_full_snapshot: bool) -> Result<Revision, String> {
        let revision = self.upload_now(with_full_snapshot).await?;
        let own = self.read(|state| state.settings.clone().zip(state.timeline.as_ref().map(|timeline| timeline.id)));
        let (settings, timeline) = own.expect("an upload has settings and a timeline");

        let look = move || settings.bucket.outline().map(|catalog| settings.conflict_for(&catalog, timeline));
        // If the listing fails, the upload is done all the same, and the writer's last finding stands.
        if let Ok(Ok(conflict)) = tokio::task::spawn_blocking(look).await {
            self.set_conflict(conflict.as_deref());
        }
        match self.read(|state| state.conflict.clone()) {
            Some(conflict) => Err(conflict.why),
            None => Ok(revision),
        }
    }

    /// Waits until the backup no longer pins versions below a compacted revision. If the bucket does not take them in
    /// time, the backup gets a hole. Dropping the future cancels nothing.
    pub async fn release_below(&self, compacted: Revision) {
        let is_released = move |state: &BackupState| state.pinned.is_none_or(|pinned| pinned >= compacted);
        if self.read(is_released) {
            return;
        }
        let shared = self.clone();
        let release = async move {
            let mut changes = shared.0.subscribe();
            shared.change(|state| state.retry_requests += 1);
            if timeout(RELEASE_TIMEOUT, changes.wait_for(is_released)).await.is_err() {
                shared.change(|state| state.must_release = state.must_release.max(compacted));
                drop(timeout(RELEASE_TIMEOUT, changes.wait_for(is_released)).await);
            }
        };
        drop(tokio::spawn(release).await);
    }

    pub fn report(&self) -> BackupReport {
        self.read(|state| BackupReport {
            fingerprint: state.settings.as_ref().map(|settings| settings.fingerprint),
            line: state.timeline.clone(),
            written: state.is_writer.then(|| (state.reported_extent(), state.lag())),
        })
    }

    /// Takes in the report of another member. `label` names the member in the log.
    pub fn receive_report(&self, member: MemberId, label: &str, report: BackupReport) {
        let mut is_news = false;
        self.change(|state| {
            if report.fingerprint == state.settings.as_ref().map(|settings| settings.fingerprint) {
                state.differing.remove(&member);
            } else {
                is_news = state.differing.insert(member);
                state.needs_full_snapshot |= report.written.is_some() && !state.is_writer;
            }
            state.learn_timeline(report.line);
            if let Some((extent, lag)) = report.written.filter(|_| !state.is_writer) {
                state.extent = extent;
                state.covered_at = Instant::now().checked_sub(lag).or(state.covered_at);
            }
        });
        if is_news {
            warn!(member = label, "a member has other backup settings; give all members the same --backup flags");
        }
    }
}
