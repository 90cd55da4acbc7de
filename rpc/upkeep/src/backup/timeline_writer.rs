//! Writes one timeline: decides when a round of incrementals or a full snapshot begins, and publishes how far the
//! bucket has come.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::{
    FullSnapshotUpload, IncrementalCutter, Misdating, ObjectKind, Point, Recipients, StoredObject, TimelineKey,
};
use rpc_net::memory::MemoryAccount;
use rpc_state::backup::{BackupExtent, BackupTask};
use storage::Revision;
use tracing::{error, info, warn};

use super::admission::AdmittedTimeline;
use super::incremental_stream::{IncrementalStream, RoundStart};
use super::job::{Backoff, Job};
use super::limits;
use super::owner_watch::OwnerWatch;
use super::review::Reviews;
use crate::backup::work::BackupWork;

/// The least time before a full snapshot that is due only because the incrementals outweigh the previous one.
const FULL_SNAPSHOT_INTERVAL_MIN: Duration = Duration::from_secs(3600);

struct RunningFullSnapshot {
    job: Job<StoredObject>,
    revision: Revision,
    /// The requests for a full snapshot that it fulfils.
    ticket: u64,
    begun: Instant,
}

/// The newest full snapshot in the bucket.
struct LastFullSnapshot {
    object: StoredObject,
    /// Its age was `age` at `seen`. So a later step of the clock does not move the next full snapshot.
    seen: Instant,
    age: Duration,
    later_incremental_bytes: u64,
}

pub(super) struct TimelineWriter {
    work: Arc<BackupWork>,
    timeline: TimelineKey,
    /// `None` after a hole, until the next full snapshot begins.
    stream: Option<IncrementalStream>,
    full_snapshot: Option<RunningFullSnapshot>,
    last_full_snapshot: Option<LastFullSnapshot>,
    backoff: Backoff,
    reviews: Reviews,
    /// It ends when the store must be admitted again.
    owner_watch: Job<()>,
    /// The keyspace at the last step.
    last_seen: Point,
    /// The time of the newest object. The next one is later, whatever the clock says.
    newest_ms: u64,
    /// That time was clearly in the future at the last step, or at the admission.
    was_ahead: bool,
}

impl TimelineWriter {
    pub(super) fn new(work: &Arc<BackupWork>, admitted: AdmittedTimeline, stream: Option<IncrementalStream>) -> Self {
        let AdmittedTimeline { timeline, catalog, stored, .. } = admitted;
        let now_ms = work.keyspace().server().wall_ms();
        let stored = stored.as_ref();
        if let Some(misdating) = stored.and_then(|stored| stored.misdating(now_ms)) {
            error!(%misdating, "times in the backup are wrong; if this clock is right, give --backup-to a new prefix");
        }
        let last_full_snapshot = stored.and_then(|stored| {
            let object = *stored.fulls().next_back()?;
            let later = stored.incrementals().filter(|incremental| **incremental > object);
            let age = Duration::from_millis(now_ms.saturating_sub(object.name.end.time_ms));
            Some(LastFullSnapshot {
                object,
                seen: Instant::now(),
                age,
                later_incremental_bytes: later.map(|incremental| incremental.bytes).sum(),
            })
        });
        let span = stored.and_then(|stored| stored.spans().pop());
        // The changes that the bucket lacks may be older than this process.
        let unsaved = span.map(|span| span.last.revision.next()).filter(|next| *next <= work.keyspace().revision());
        let unsaved_ms = unsaved.and_then(|next| work.keyspace().history().time_of(next).ok().flatten());
        let lag = unsaved_ms.map(|time_ms| Duration::from_millis(now_ms.saturating_sub(time_ms)));
        work.shared.change(|state| {
            state.covered_at = lag.and_then(|lag| Instant::now().checked_sub(lag)).or(state.covered_at);
            state.asked.full_snapshot += u64::from(std::mem::take(&mut state.needs_full_snapshot));
            state.extent = BackupExtent {
                oldest_ms: span.map_or(0, |span| span.first.time_ms),
                revision: span.map_or(0, |span| span.last.revision.0),
                success_ms: span.map_or(0, |span| span.last.time_ms),
                full_ms: last_full_snapshot.as_ref().map_or(0, |full_snapshot| full_snapshot.object.name.end.time_ms),
                failure: state.extent.failure.take(),
            };
        });

        let mut reviews = Reviews::new(work, &timeline, stored);
        if catalog.timeline(timeline.id).map(|outline| outline.fulls().count())
            > stored.map(|stored| stored.fulls().count())
        {
            // Only a review tells how far back the backup reaches.
            reviews.make_due();
        }
        let watching = Arc::clone(work);
        let watched = timeline.id;
        let owner_watch = Job::begin(move |context| {
            let applicant = catalog.claims.applicant();
            OwnerWatch { work: &watching, timeline: watched, seen: catalog.claims, applicant }.run(context);
            Ok(())
        });
        TimelineWriter {
            work: Arc::clone(work),
            stream,
            full_snapshot: None,
            last_full_snapshot,
            backoff: Backoff::default(),
            reviews,
            owner_watch,
            last_seen: Point::default(),
            newest_ms: stored.and_then(|stored| stored.newest()).map_or(0, |newest| newest.time_ms),
            was_ahead: true,
            timeline,
        }
    }

    /// False if the bucket is not as this writer has left it, so that the writer must start again.
    pub(super) fn step(&mut self) -> bool {
        if self.owner_watch.outcome().is_some() || self.was_clock_set_back() {
            return false;
        }
        self.collect_full_snapshot();

        let now = RoundStart::now(&self.work);
        self.end_round_at_change_of_access(now);
        // An incremental must have the recipients of the full snapshot before it, because its own name does not state
        // them.
        let awaits_full_snapshot = self.has_other_recipients();
        if awaits_full_snapshot || self.stream.as_ref().is_none_or(IncrementalStream::is_between_rounds) {
            self.begin_due_work(now, awaits_full_snapshot);
        }

        self.step_stream(awaits_full_snapshot);
        self.publish(&now);
        self.reviews.step(self.stream.as_ref().filter(|stream| stream.has_full_snapshot).map(|stream| stream.confirmed))
    }

    /// True once for each backward step of the clock. The admission then decides whether a new timeline begins.
    fn was_clock_set_back(&mut self) -> bool {
        let is_ahead = self.newest_ms > self.work.keyspace().server().wall_ms() + Misdating::STEP_MS_MIN;
        let is_news = !std::mem::replace(&mut self.was_ahead, is_ahead) && is_ahead;
        if is_news {
            warn!("the clock was set back, so the newest objects of the backup are dated in the future");
        }
        is_news
    }

    fn begin_due_work(&mut self, now: RoundStart, awaits_full_snapshot: bool) {
        let memory =
            self.is_full_snapshot_due().then(|| limits::reserve(&self.work, 2 * FullSnapshotUpload::PART_BYTES));
        if let Some(memory) = memory.flatten() {
            if let Err(error) = self.begin_full_snapshot(now, memory) {
                self.backoff.record_failure(&self.work.shared, BackupTask::Full, &error.into());
            }
        } else if let Some(stream) =
            self.stream.as_mut().filter(|stream| !awaits_full_snapshot && stream.is_round_due(&now))
        {
            let revision = self.work.keyspace().revision();
            self.newest_ms = self.work.complete_until_ms().max(self.newest_ms + 1);
            stream.begin_round(now, Point { revision, time_ms: self.newest_ms }, false);
        }
    }

    /// A restored moment has the users of the last round before it. So when users or roles change, one round ends just
    /// before the change and one just after it.
    fn end_round_at_change_of_access(&mut self, now: RoundStart) {
        let keyspace = self.work.keyspace();
        let seen = Point { revision: keyspace.revision(), time_ms: self.work.complete_until_ms() };
        let before = std::mem::replace(&mut self.last_seen, seen);
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.misses_change_of_access()) else { return };

        let before = Point { time_ms: before.time_ms.max(self.newest_ms + 1), ..before };
        self.newest_ms = self.work.complete_until_ms().max(before.time_ms + 1);
        stream.begin_rounds_around_access(
            now,
            before,
            Point { revision: keyspace.revision(), time_ms: self.newest_ms },
        );
    }

    fn has_other_recipients(&self) -> bool {
        let recipients = self.work.settings.recipients.as_ref().map_or(0, Recipients::fingerprint);
        self.last_full_snapshot.as_ref().is_some_and(|last| last.object.name.kind != ObjectKind::Full { recipients })
    }

    fn step_stream(&mut self, awaits_full_snapshot: bool) {
        let Some(stream) = &mut self.stream else { return };
        stream.is_paused = awaits_full_snapshot;
        match stream.step() {
            Ok(incrementals) => {
                incrementals.iter().for_each(|incremental| self.reviews.record_upload(*incremental));
                let bytes: u64 = incrementals.iter().map(|incremental| incremental.bytes).sum();
                self.last_full_snapshot
                    .iter_mut()
                    .for_each(|full_snapshot| full_snapshot.later_incremental_bytes += bytes);
                if let Some(last) = incrementals.last().filter(|_| stream.has_full_snapshot) {
                    self.work.shared.change(|state| state.extent.success_ms = last.name.end.time_ms);
                }
            }
            Err(why) => {
                if stream.has_full_snapshot {
                    self.work.report_hole(stream.confirmed, why);
                }
                self.stream = None;
            }
        }
    }

    fn publish(&self, now: &RoundStart) {
        self.work.shared.change(|state| {
            let of_full_snapshot = self
                .full_snapshot
                .as_ref()
                .map(|full_snapshot| full_snapshot.revision)
                .filter(|pinned| *pinned >= state.must_release);
            state.pinned =
                self.stream.as_ref().map(IncrementalStream::pinned).into_iter().chain(of_full_snapshot).min();
            let Some(stream) = self.stream.as_ref().filter(|stream| stream.has_full_snapshot) else { return };
            state.extent.revision = stream.confirmed.0;
            if let Some(round) = stream.confirmed_round {
                state.covered_at = Some(if stream.is_up_to_date(now) { now.at } else { round.at });
                state.done.any = round.ticket;
            }
        });
    }

    fn is_full_snapshot_due(&self) -> bool {
        let settings = &self.work.settings;
        if self.full_snapshot.is_some() || !self.backoff.is_over(&self.work.shared) {
            return false;
        }
        let Some(last) = self.last_full_snapshot.as_ref().filter(|_| self.stream.is_some()) else { return true };
        let age = last.age + last.seen.elapsed();
        age >= settings.full_interval
            || (age >= FULL_SNAPSHOT_INTERVAL_MIN && last.later_incremental_bytes > last.object.bytes)
            || self.has_other_recipients()
            || self.work.shared.read(|state| state.asked.full_snapshot > state.done.full_snapshot)
    }

    fn begin_full_snapshot(&mut self, start: RoundStart, memory: MemoryAccount) -> Result<(), storage::Error> {
        let work = Arc::clone(&self.work);
        let ticket = work.shared.read(|state| state.asked.full_snapshot);
        let written_bytes = work.keyspace().server().written_bytes();
        let pin = work.keyspace().server().hold_changes();
        let time_ms = || work.complete_until_ms().max(self.newest_ms + 1);
        let full_snapshot = FullSnapshotUpload::begin(work.keyspace(), &self.timeline, time_ms)?;
        let end = full_snapshot.end();
        self.newest_ms = end.time_ms;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let cutter = IncrementalCutter::after(self.timeline.clone(), pin, end)?;
                none.insert(IncrementalStream::after_full_snapshot(&work, self.timeline.id, cutter, end))
            }
        };
        stream.begin_round(start, end, true);
        let job = Job::begin(move |context| {
            let _memory = memory;
            let may_continue =
                || context.is_wanted() && limits::may_full_snapshot_continue(&work, end.revision, written_bytes);
            let full_snapshot = full_snapshot.keeping(work.settings.keep);
            full_snapshot.upload(&work.settings.bucket, work.settings.recipients.as_ref(), &may_continue)
        });
        self.full_snapshot = Some(RunningFullSnapshot { job, revision: end.revision, ticket, begun: start.at });
        Ok(())
    }

    fn collect_full_snapshot(&mut self) {
        let Some(outcome) = self.full_snapshot.as_ref().and_then(|full_snapshot| full_snapshot.job.outcome()) else {
            return;
        };
        let Some(full_snapshot) = self.full_snapshot.take() else { return };
        match outcome {
            Ok(object) => self.record_full_snapshot(&full_snapshot, object),
            Err(error) => {
                self.stream.take_if(|stream| !stream.has_full_snapshot);
                self.backoff.record_failure(&self.work.shared, BackupTask::Full, &error);
            }
        }
    }

    fn record_full_snapshot(&mut self, full_snapshot: &RunningFullSnapshot, object: StoredObject) {
        let Point { revision, time_ms } = object.name.end;
        let age = full_snapshot.begun.elapsed();
        info!(%revision, bytes = object.bytes, seconds = age.as_secs_f64(), "wrote a full backup");
        let begins_span = self.stream.as_ref().is_none_or(|stream| !stream.has_full_snapshot);
        match &mut self.stream {
            Some(stream) => stream.has_full_snapshot = true,
            None => self.work.report_hole(revision, "later changes could not wait for the upload of the full"),
        }
        self.last_full_snapshot =
            Some(LastFullSnapshot { object, seen: Instant::now(), age, later_incremental_bytes: 0 });
        self.backoff = Backoff::default();
        self.work.shared.succeeded(BackupTask::Full, object.bytes);
        self.work.shared.change(|state| {
            state.done.full_snapshot = full_snapshot.ticket;
            state.extent.full_ms = time_ms;
            state.extent.success_ms = state.extent.success_ms.max(time_ms);
            if begins_span {
                state.extent.oldest_ms = time_ms;
            }
        });
        if begins_span {
            self.reviews.record_span_start(object.name.end);
        }
        self.reviews.record_upload(object);
        self.reviews.make_due();
    }
}
