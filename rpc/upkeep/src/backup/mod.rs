//! Writes the continuous backup, while this server is a single node or the leader.
//!
//! This module is the schedule. The objects and their format are in the crate `backup`, which also defines the terms.
//!
//! Before the server serves, `start_check` compares its directory with the bucket. Then:
//!
//! 1. `start` pins the changes that the bucket may lack, so that no compaction deletes them.
//! 2. `admission` settles whether this store may write to the prefix, and on which timeline.
//! 3. `timeline_writer` decides when a full snapshot or a round begins. A **round** brings the backup up to the store's
//!    state at one moment, with one incremental or several. `incremental_stream` cuts and uploads them.
//! 4. Meanwhile `owner_watch` refuses other stores, and `review` lists the bucket to find lost objects and to prune. If
//!    the owner has changed, or the bucket disagrees with the store, the writer begins again at 1.
//!
//! The store has priority. If the pinned changes take space that puts need, `limits` ends the pin, and the backup gets
//! a hole.
//!
//! One thread decides, and never waits for the bucket. Each upload and each listing is a `job` on a thread of its own.
//! A deposed leader can only upload committed changes, so it needs no fence.

mod admission;
mod incremental_stream;
mod job;
mod limits;
mod owner_watch;
mod review;
mod start;
mod start_check;
mod timeline_writer;
mod work;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use backup::{BackupError, Catalog, TimelineId, TimelineObjects, TimelinePart};
use parking_lot::Mutex;
use rpc_members::Node;
use rpc_state::backup::BackupSettings;
use rpc_state::backup::timeline_file::{self, TimelineRecord};
use rpc_state::state::ServerState;
use storage::{Keyspace, Revision};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use crate::backup::work::{BackupWork, TICK};
use start::WriterStart;
pub use start_check::StartCheck;
use timeline_writer::TimelineWriter;

/// The time between two exchanges with the other members.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two log lines about a backup that is late on another member.
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);

/// The backup of a serving node. Dropping it ends the work.
pub struct RunningBackup {
    work: Arc<BackupWork>,
    reports: AbortHandle,
}

enum Role {
    Follower,
    Starting(WriterStart),
    Writing(Box<TimelineWriter>),
}

impl RunningBackup {
    /// How long a stop waits for the upload of the last incremental.
    pub const LAST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(2);

    /// Call it after the [`StartCheck`], which has read the timeline.
    pub fn start(node: &Node, settings: &BackupSettings, dir: &Path, state: &ServerState) -> RunningBackup {
        let shared = state.backup.clone();
        let timeline_record = timeline_file::read(dir);
        let saved = match &timeline_record {
            Some(TimelineRecord::Writes { line, .. }) => Some(line.id),
            // This record must stay until the store has a newer timeline.
            Some(TimelineRecord::Diverged(timeline)) => Some(*timeline),
            _ => None,
        };
        let bucket = &settings.bucket;
        info!(to = %bucket, encrypted = settings.recipients.is_some(), credentials = bucket.credentials(), "backing up");
        let work = Arc::new(BackupWork {
            node: node.clone(),
            replica: state.replica.get().cloned(),
            settings: settings.clone(),
            shared,
            memory: Arc::clone(&state.memory.requests),
            runtime: Handle::current(),
            dir: dir.to_owned(),
            timeline_record,
            saved: Mutex::new(saved),
            denial: Mutex::default(),
            candidate: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
        });
        let for_thread = Arc::clone(&work);
        if let Err(error) = thread::Builder::new().name("backup".to_owned()).spawn(move || for_thread.run()) {
            error!(%error, "no backup is written, because its thread cannot start; restart the server");
        }
        RunningBackup { reports: tokio::spawn(Arc::clone(&work).exchange_reports()).abort_handle(), work }
    }

    /// Call it before the server hands its leadership over. Soon after a start, it waits for the admission to the prefix.
    pub async fn prepare_stop(&self) {
        let shared = &self.work.shared;
        // A new leader becomes the writer at the thread's next step.
        let deadline = Instant::now() + 5 * TICK;
        while self.work.keyspace().replica().keeps_time()
            && !shared.read(|state| state.is_writer)
            && Instant::now() < deadline
        {
            sleep(TICK / 10).await;
        }
        self.work.is_stopping.store(true, Ordering::Relaxed);

        if shared.read(|state| state.is_writer && state.extent.success_ms == 0) {
            // `finish` reports a failure.
            drop(timeout(admission::REFUSAL_WAIT + RunningBackup::LAST_UPLOAD_TIMEOUT, shared.upload_now(false)).await);
        }
    }

    /// Uploads the last changes, if this server writes and the bucket is quick.
    pub async fn finish(&self) {
        let shared = &self.work.shared;
        if shared.read(|state| state.is_writer)
            && !matches!(timeout(RunningBackup::LAST_UPLOAD_TIMEOUT, shared.upload_now(false)).await, Ok(Ok(_)))
        {
            warn!("the last changes are not in the backup; the data directory has them");
        }
        self.work.has_ended.store(true, Ordering::Relaxed);
    }
}

impl Drop for RunningBackup {
    fn drop(&mut self) {
        self.work.has_ended.store(true, Ordering::Relaxed);
        self.reports.abort();
    }
}

impl BackupWork {
    /// The time for an object that ends at the store's revision. A restore trusts that no change up to then is missing.
    ///
    /// A replica knows that only up to its last change, or its last contact with etcd.
    fn complete_until_ms(&self) -> u64 {
        let now_ms = self.keyspace().server().wall_ms();
        let Some(replica) = &self.replica else { return now_ms };

        let confirmed_ms = now_ms.saturating_sub(replica.unconfirmed_for().as_millis().try_into().unwrap_or(u64::MAX));
        let view = self.keyspace().history();
        // A change is up to a second later than its recorded time.
        let changed_ms = view.time_since(view.current()).ok().flatten().map_or(0, |time_ms| time_ms + 1000);
        confirmed_ms.max(changed_ms).min(now_ms)
    }

    fn keyspace(&self) -> &Keyspace {
        self.node.keyspace()
    }

    fn run(self: Arc<Self>) {
        let mut role = Role::Follower;
        while !self.has_ended.load(Ordering::Relaxed) {
            role = self.step(role);
            self.save_timeline();
            thread::park_timeout(TICK);
        }
    }

    /// Stores the newest timeline in the data directory, unless it is there.
    fn save_timeline(&self) {
        let mut saved = self.saved.lock();
        if let Some(timeline) =
            self.shared.read(|state| state.timeline.clone()).filter(|timeline| Some(timeline.id) != *saved)
        {
            *saved = Some(timeline.id);
            if let Err(error) = timeline_file::keep_timeline(&self.dir, &timeline) {
                warn!(%error, "cannot note the line of the backup; the next start may need `sternpost backup hand-over`");
            }
        }
    }

    fn step(self: &Arc<Self>, role: Role) -> Role {
        let leads = self.keyspace().replica().keeps_time();
        let is_stopping = self.is_stopping.load(Ordering::Relaxed);
        match role {
            Role::Follower if leads && !is_stopping => {
                // The store may have been denied under another leader.
                let was_denied = self.shared.read(|state| {
                    state.timeline.is_some() && state.extent.failure.is_some() && state.extent.success_ms == 0
                });
                if was_denied {
                    self.denial.lock().get_or_insert_with(admission::Denial::begin);
                }
                self.shared.set_writer(true);
                *self.candidate.lock() = None;
                Role::Starting(WriterStart::new(self))
            }
            Role::Follower => Role::Follower,
            _ if !leads && !is_stopping => {
                self.shared.set_writer(false);
                Role::Follower
            }
            Role::Starting(mut start) => {
                start.step().map_or(Role::Starting(start), |writer| Role::Writing(writer.into()))
            }
            Role::Writing(mut writer) => {
                if writer.step() {
                    Role::Writing(writer)
                } else {
                    Role::Starting(WriterStart::new(self))
                }
            }
        }
    }

    /// A revision that no listed object of this store exceeds, even if another member wrote the object. Blocks.
    fn settled_revision(&self) -> Result<Revision, storage::Error> {
        self.runtime.block_on(self.node.barrier())?;
        Ok(self.keyspace().revision())
    }

    /// Lists a part of a timeline, without the objects that a writer has emptied. Blocks.
    fn objects_of(&self, outline: &TimelineObjects, part: TimelinePart) -> Result<TimelineObjects, BackupError> {
        let mut stored = self.settings.bucket.objects_of(outline, part)?;
        stored.drop_empty_objects();
        Ok(stored)
    }

    /// Tells the operator if another store contests the prefix that this one writes `timeline` to.
    fn report_conflict(&self, catalog: &Catalog, timeline: TimelineId) {
        self.shared.set_conflict(self.settings.conflict_for(catalog, timeline).as_deref());
    }

    /// Logs and counts a hole.
    fn report_hole(&self, after: Revision, why: impl std::fmt::Display) {
        self.shared.change(|state| state.holes += 1);
        error!(%after, %why, "the backup has a hole; it goes on with a full as soon as the bucket takes one");
    }

    async fn exchange_reports(self: Arc<Self>) {
        let mut warned = None::<Instant>;
        while let Node::Member(_) = self.node {
            self.node.exchange_backup_reports().await;
            let is_writer = self.shared.read(|state| state.is_writer);
            if let Some(status) = self.shared.status().filter(|status| status.is_late() && !is_writer)
                && warned.is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL)
            {
                warned = Some(Instant::now());
                let guess = "there is no leader, or it lacks --backup-to";
                let why = status.extent.failure.as_deref().unwrap_or(guess);
                warn!(lag_seconds = status.lag.as_secs(), why, "the leader's backup is late");
            }
            sleep(REPORT_INTERVAL).await;
        }
    }
}
