//! Lists the bucket now and then: finds lost objects and stores of earlier releases, and prunes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::{
    BackupError, Catalog, Loss, LossWatch, Point, Pruning, PruningOutcome, Resumption, StoredObject, TimelineKey,
    TimelineObjects,
};
use parking_lot::Mutex;
use storage::Revision;
use tracing::{debug, error, info, warn};

use super::job::Job;
use crate::backup::work::BackupWork;

/// The time between two reviews is this many intervals, within bounds.
const REVIEW_INTERVALS: u32 = 30;
const REVIEW_INTERVAL_MAX: Duration = Duration::from_secs(6 * 3600);
/// After a review comes a rest this many times as long, because a cloud charges for each page of a listing.
const REST_FACTOR: u32 = 100;
/// A listing may lack the newest objects, so it must have only those that are older than this.
const LISTING_LAG: Duration = Duration::from_secs(20);
/// A review lists only the incrementals of this period, so that it stays short in a backup that is never pruned.
const REVIEWED_MS: u64 = 14 * 24 * 3_600_000;
/// The time between two warnings that a review fails.
const REMINDER_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// One review.
struct Review {
    work: Arc<BackupWork>,
    timeline: TimelineKey,
    /// The listing must reach this revision.
    expected: Option<Revision>,
    losses: Arc<Mutex<LossWatch>>,
}

/// The reviews of one timeline.
pub(super) struct Reviews {
    work: Arc<BackupWork>,
    timeline: TimelineKey,
    /// The running review. It returns false if the writer must start again.
    job: Option<Job<bool>>,
    last_begun: Instant,
    last_took: Duration,
    last_confirmed: Option<Revision>,
    is_forced: bool,
    warned: Option<Instant>,
    losses: Arc<Mutex<LossWatch>>,
}

impl Reviews {
    pub(super) fn new(work: &Arc<BackupWork>, timeline: &TimelineKey, stored: Option<&TimelineObjects>) -> Reviews {
        Reviews {
            work: Arc::clone(work),
            timeline: timeline.clone(),
            job: None,
            last_begun: Instant::now(),
            last_took: Duration::ZERO,
            last_confirmed: None,
            is_forced: false,
            warned: None,
            losses: Arc::new(Mutex::new(stored.map(LossWatch::of).unwrap_or_default())),
        }
    }

    /// Records an object that later listings must show.
    pub(super) fn record_upload(&self, object: StoredObject) {
        self.losses.lock().note_upload(object);
    }

    /// Records the first full snapshot of the timeline, or one after a hole that is already reported.
    pub(super) fn record_span_start(&self, full_snapshot: Point) {
        self.losses.lock().note_span_start(full_snapshot);
    }

    /// Makes the next review due, because a new full snapshot may have made older objects needless.
    pub(super) fn make_due(&mut self) {
        self.is_forced = true;
    }

    /// `confirmed` is the revision that the bucket has taken. Returns false if the writer must start again.
    pub(super) fn step(&mut self, confirmed: Option<Revision>) -> bool {
        if let Some(outcome) = self.job.as_ref().and_then(Job::outcome) {
            self.job = None;
            self.last_took = self.last_begun.elapsed();
            match outcome {
                Ok(may_continue) => return may_continue,
                Err(error) if self.warned.is_some_and(|at| at.elapsed() < REMINDER_INTERVAL) => {
                    debug!(%error, "no review")
                }
                Err(error) => {
                    self.warned = Some(Instant::now());
                    warn!(%error, "old backups cannot be listed or deleted; uploads go on");
                }
            }
        }
        let interval = self.work.settings.interval.saturating_mul(REVIEW_INTERVALS);
        let interval = interval.max(self.last_took * REST_FACTOR).min(REVIEW_INTERVAL_MAX);
        let pause = self.last_begun.elapsed();
        if self.job.is_none() && confirmed.is_some() && (self.is_forced || pause >= interval) {
            let review = Review {
                work: Arc::clone(&self.work),
                timeline: self.timeline.clone(),
                expected: std::mem::replace(&mut self.last_confirmed, confirmed).filter(|_| pause >= LISTING_LAG),
                losses: Arc::clone(&self.losses),
            };
            self.job = Some(Job::begin(move |_| review.run()));
            self.last_begun = Instant::now();
            self.is_forced = false;
        }
        true
    }
}

impl Review {
    fn run(&self) -> Result<bool, BackupError> {
        let catalog = self.work.settings.bucket.outline()?.without_empty_objects();
        let since_ms = self.work.keyspace().server().wall_ms().saturating_sub(REVIEWED_MS);
        let outline = catalog.timeline(self.timeline.id);
        let stored =
            outline.map(|timeline| self.work.objects_of(timeline, timeline.part_since(since_ms))).transpose()?;
        let stored = stored.as_ref();

        let current = self.work.settled_revision()?;
        let pin = self.work.keyspace().server().hold_changes();
        let resumption = Resumption::of_objects(stored, &self.timeline, &pin, current)?;
        self.report_losses(stored, pin.revision(), since_ms);
        drop(pin);
        let reached = match resumption {
            Resumption::Diverged(_) => return Ok(false),
            Resumption::Empty => Revision(0),
            Resumption::After(point) | Resumption::Hole(point) => point.revision,
        };
        if let Some(expected) = self.expected.filter(|expected| reached < *expected) {
            error!(%reached, %expected, "the bucket has lost objects of the backup; what is still stored is written again");
            if resumption == Resumption::Empty {
                self.work.report_hole(reached, "the bucket has no full of this line any more");
            }
            return Ok(false);
        }
        if !catalog.is_empty() && !catalog.ownership.admits(self.timeline.id) {
            return Ok(false);
        }

        self.work.report_conflict(&catalog, self.timeline.id);
        self.replace_lost_upload(stored);
        let pruned = self.prune(&catalog).inspect_err(|_| self.work.shared.change(|state| state.failed_prunings += 1));
        self.publish_oldest(stored)?;
        pruned.map(|()| true)
    }

    /// Changes from `stored` on can be written again.
    fn report_losses(&self, timeline: Option<&TimelineObjects>, stored: Revision, since_ms: u64) {
        let Some((timeline, settled)) = timeline.zip(self.expected) else { return };
        let kept_ms =
            self.keep_ms().map_or(0, |keep_ms| self.work.keyspace().server().wall_ms().saturating_sub(keep_ms));
        let losses = self.losses.lock().compare(timeline, settled, stored, kept_ms.max(since_ms));
        for loss in losses {
            match loss {
                Loss::Hole(hole) => {
                    self.work.shared.change(|state| state.holes += 1);
                    error!(%hole, "the backup has a hole, because the bucket has lost an object");
                }
                Loss::Before(first) => {
                    warn!(%first, "`backup prune` or a rule of the bucket has removed backups within --backup-keep");
                }
            }
        }
    }

    /// Asks for a full snapshot if an upload is lost. The spans do not show the loss of an incremental without
    /// revisions, nor a truncated object.
    fn replace_lost_upload(&self, timeline: Option<&TimelineObjects>) {
        let Some(timeline) = timeline.filter(|_| self.expected.is_some()) else { return };
        let Some(object) = self.losses.lock().lost_upload(timeline) else { return };
        self.work.report_hole(object.end.revision, format_args!("the bucket has lost or cut {object}"));
        self.work.shared.change(|state| state.asked.full_snapshot += 1);
    }

    fn keep_ms(&self) -> Option<u64> {
        self.work.settings.keep.and_then(|keep| keep.as_millis().try_into().ok())
    }

    fn prune(&self, catalog: &Catalog) -> Result<(), BackupError> {
        let Some(keep_ms) = self.keep_ms() else { return Ok(()) };
        let now_ms = self.work.keyspace().server().wall_ms();
        // A directory has no clock of its own that would contradict a jump ahead.
        let kept_from_ms = self.work.keyspace().server().time_ago_ms(Duration::from_millis(keep_ms));
        let steady_ms = now_ms.min(kept_from_ms.saturating_add(keep_ms));
        let pruning = Pruning::of_owner(catalog, &self.timeline, steady_ms, keep_ms);

        let PruningOutcome { report, refusal, .. } =
            pruning.carry_out_past_locks(&self.work.settings.bucket, catalog, now_ms)?;
        if report.objects > 0 {
            info!(objects = report.objects, bytes = report.bytes, "pruned the backup");
        }
        refusal.map_or(Ok(()), Err)
    }

    fn publish_oldest(&self, stored: Option<&TimelineObjects>) -> Result<(), BackupError> {
        let Some(stored) = stored else { return Ok(()) };
        let spans = stored.spans();
        // What lies before the reviewed part was reviewed earlier.
        let first = spans.last().filter(|_| spans.len() > 1).map(|span| span.first).unwrap_or_default();

        let full_snapshots = self.work.settings.bucket.fulls(self.timeline.id)?;
        if let Some(oldest) =
            full_snapshots.iter().find(|full_snapshot| full_snapshot.bytes > 0 && full_snapshot.name.end >= first)
        {
            self.work.shared.change(|state| state.extent.oldest_ms = oldest.name.end.time_ms);
        }
        Ok(())
    }
}
