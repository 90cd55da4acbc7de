//! Settles whether this store may write to the prefix, and on which timeline.
//!
//! A restored or copied directory knows that it is one, and uploads to an owned prefix only after a hand-over. But a store
//! cannot tell a restart from a cloned volume. So it writes a question into the bucket and waits. A running owner sees the
//! question, and refuses it. This wait delays the first upload after a start. A new leader of a running cluster does not
//! ask, and neither does the new store of a hand-over.
//!
//! A store that is denied asks too, without waiting, and again and again, because the owner may stop. Until the owner
//! answers, `backup list` and `backup check` fail.

use std::thread;
use std::time::{Duration, Instant};

use backup::{
    Admission, BackupError, Catalog, Claim, Resumption, StoreOrigin, TimelineKey, TimelineObjects, TimelineParent,
    TimelinePart,
};
use rpc_state::backup::BackupSettings;
use rpc_state::backup::timeline_file::TimelineRecord;
use storage::{Revision, SystemEntropy};
use tracing::{info, warn};

use super::job::JobContext;
use super::owner_watch::POLL_INTERVAL;
use crate::backup::work::BackupWork;

/// The time that a running owner has for its refusal.
pub(super) const REFUSAL_WAIT: Duration = POLL_INTERVAL.saturating_mul(3);
/// Each listing is followed by a question, a claim or the end. Only another store's claims cause more than three.
const LISTINGS_MAX: usize = 6;

/// Each answer stays in the bucket, so the pause between two questions of a denied store doubles up to this.
const QUESTION_PAUSE_MAX: Duration = Duration::from_hours(1);

/// The time that this process has spent without the prefix.
#[derive(Clone, Copy)]
pub(super) struct Denial {
    began: Instant,
    asked: Instant,
}

impl Denial {
    pub(super) fn begin() -> Denial {
        let now = Instant::now();
        Denial { began: now, asked: now }
    }

    fn is_question_due(self) -> bool {
        self.asked.elapsed() >= (self.asked - self.began).clamp(REFUSAL_WAIT, QUESTION_PAUSE_MAX)
    }
}

/// The outcome for this store.
pub(super) enum Verdict {
    Writes(Box<AdmittedTimeline>),
    /// The message for the operator.
    Denied(String),
}

pub(super) struct AdmittedTimeline {
    pub(super) timeline: TimelineKey,
    pub(super) catalog: Catalog,
    /// The objects from the second newest full snapshot on.
    pub(super) stored: Option<TimelineObjects>,
    /// No object that this store has written has a higher revision.
    pub(super) current: Revision,
}

/// One attempt to be admitted.
pub(super) struct AdmissionAttempt<'a> {
    pub(super) work: &'a BackupWork,
    pub(super) context: &'a JobContext,
    /// The timeline that is known to disagree with the store's data.
    pub(super) diverged: Option<backup::TimelineId>,
}

/// What one listing says about this store.
struct Assessment {
    catalog: Catalog,
    stored: Option<TimelineObjects>,
    current: Revision,
    origin: StoreOrigin,
    /// The parent of a timeline that the store begins.
    parent: Option<TimelineParent>,
}

impl AdmissionAttempt<'_> {
    /// Blocks. Errors: `Bucket`, `Storage`, `Cancelled`.
    pub(super) fn run(&self) -> Result<Verdict, BackupError> {
        let work = self.work;
        // Another member may know a newer timeline.
        work.runtime.block_on(work.node.exchange_backup_reports());
        if work.shared.read(|state| state.timeline.is_some()) {
            work.settings.bucket.forbid_creation();
        }

        // A store that has written since its members started is no copy.
        let mut may_resume = work.shared.read(|state| state.extent.success_ms > 0);
        let mut asked = None;

        for _ in 0..LISTINGS_MAX {
            let assessment = self.assess()?;
            let catalog = &assessment.catalog;
            let is_free = (catalog.is_empty() && catalog.claims.is_empty()) || catalog.ownership.awaits_new_store();
            let own = work.shared.read(|state| state.timeline.clone());
            match (catalog.admission(assessment.origin), own) {
                // That hand-over is for the next store that starts. This one may be a drill that somebody forgot.
                _ if catalog.ownership.awaits_new_store() && work.denial.lock().is_some() => {
                    return self.deny(&assessment).map(Verdict::Denied);
                }
                (Admission::Resume, Some(timeline)) if may_resume || asked.is_some() => {
                    let Assessment { catalog, stored, current, .. } = assessment;
                    return Ok(Verdict::Writes(AdmittedTimeline { timeline, catalog, stored, current }.into()));
                }
                (Admission::Resume, Some(timeline)) => {
                    let fallback = self.ask(&assessment, Some(timeline.id))?;
                    let question = Claim::Ask { timeline: fallback.id, resumes: Some(timeline.id) };
                    asked = Some(fallback);

                    // Another assessment needs a quorum, and the other members may have stopped meanwhile. So it is
                    // made only if the bucket has changed.
                    let later = work.settings.bucket.outline()?.without_empty_objects();
                    if is_only_change(question, catalog, &later) {
                        let Assessment { stored, current, .. } = assessment;
                        return Ok(Verdict::Writes(
                            AdmittedTimeline { timeline, catalog: later, stored, current }.into(),
                        ));
                    }
                }
                (Admission::Return, Some(timeline)) => {
                    self.claim(catalog, Claim::Contest(timeline.id))?;
                    may_resume = true;
                }
                (Admission::Succeed | Admission::Contest, _) if asked.is_none() && !is_free => {
                    asked = Some(self.ask(&assessment, None)?);
                }
                (admission @ (Admission::Succeed | Admission::Contest), own) => {
                    // The store keeps its timeline, so that it still owns its former prefix if this URL is a mistake.
                    let kept = own.filter(|_| catalog.is_empty());
                    if kept.is_some() {
                        warn!(to = %work.settings.bucket, "the earlier backups of this store are not at this URL");
                    }
                    let timeline = kept.or(asked.take()).map_or_else(|| self.candidate(&assessment), Ok)?;
                    self.begin(&assessment, timeline, admission)?;
                    may_resume = true;
                }
                _ => return self.deny(&assessment).map(Verdict::Denied),
            }
        }
        Err(BackupError::Bucket(format!("other stores keep claiming {}", work.settings.bucket)))
    }

    fn assess(&self) -> Result<Assessment, BackupError> {
        let work = self.work;
        let catalog = work.settings.bucket.outline()?.without_empty_objects();
        let candidate = work.candidate.lock().clone();
        // The bucket already has a decision on the candidate: a refusal, or our claim whose answer was lost.
        if let Some(timeline) =
            candidate.filter(|timeline| catalog.ownership.bars(timeline.id) || catalog.ownership.admits(timeline.id))
        {
            self.adopt(timeline)?;
        }

        let own = work.shared.read(|state| state.timeline.clone());
        let key = own.as_ref();
        let outline = key.and_then(|key| catalog.timeline(key.id));
        let recent_part =
            TimelinePart { first: outline.and_then(|timeline| timeline.fulls().nth_back(1).copied()), last: None };
        let stored = outline.map(|timeline| work.objects_of(timeline, recent_part)).transpose()?;

        let current = work.settled_revision()?;
        let child_of = |timeline| Some(TimelineParent { timeline, revision: current });
        let is_misdated = stored.as_ref().is_some_and(|stored| {
            catalog.ownership.owners().eq([stored.id])
                && catalog.ownership.admits(stored.id)
                && catalog.needs_new_timeline(&work.settings.bucket, stored, work.keyspace().server().wall_ms())
        });
        let (origin, parent) = match (key, &work.timeline_record) {
            (Some(key), _) if self.has_diverged(key, stored.as_ref(), current)? => {
                (StoreOrigin::Diverged(key.id), child_of(key.id))
            }
            (Some(key), _) if is_misdated => (StoreOrigin::Continues(key.id), child_of(key.id)),
            (Some(key), _) => {
                (StoreOrigin::Writes(key.id), if stored.is_some() { child_of(key.id) } else { key.parent })
            }
            (None, record) => origin_by_record(record.as_ref(), &work.settings, current),
        };
        Ok(Assessment { catalog, stored, current, origin, parent })
    }

    fn has_diverged(
        &self,
        key: &TimelineKey,
        stored: Option<&TimelineObjects>,
        current: Revision,
    ) -> Result<bool, BackupError> {
        let resumption = Resumption::of_objects(stored, key, &self.work.keyspace().server().hold_changes(), current)?;
        // A start that found this has raised the revision since, so the objects no longer show it.
        let was_found = matches!(self.work.timeline_record, Some(TimelineRecord::Diverged(other)) if other == key.id);
        Ok(was_found || self.diverged == Some(key.id) || matches!(resumption, Resumption::Diverged(_)))
    }

    /// A new timeline, which the store does not use yet.
    fn candidate(&self, assessment: &Assessment) -> Result<TimelineKey, BackupError> {
        let work = self.work;
        let own = work.shared.read(|state| state.timeline.as_ref().map(|timeline| timeline.id));
        let newest = assessment.catalog.newest_id().max(own).max(assessment.parent.map(|parent| parent.timeline));
        let timeline =
            TimelineKey::begin(work.keyspace().server().wall_ms(), newest, assessment.parent, &SystemEntropy);

        self.check_cancelled()?;
        *work.candidate.lock() = Some(timeline.clone());
        Ok(timeline)
    }

    /// Returns the timeline that the question names.
    fn ask(&self, assessment: &Assessment, resumes: Option<backup::TimelineId>) -> Result<TimelineKey, BackupError> {
        let timeline = self.candidate(assessment)?;
        self.claim(&assessment.catalog, Claim::Ask { timeline: timeline.id, resumes })?;
        thread::sleep(REFUSAL_WAIT);
        Ok(timeline)
    }

    fn begin(&self, assessment: &Assessment, timeline: TimelineKey, admission: Admission) -> Result<(), BackupError> {
        let catalog = &assessment.catalog;
        if let StoreOrigin::Diverged(other) = assessment.origin {
            warn!(line = %other, "the backup has another past than this data directory, which was copied or rolled back");
        }

        let claim = if admission == Admission::Contest {
            Claim::Contest(timeline.id)
        } else {
            catalog.succession_by(timeline.id)
        };
        self.claim(catalog, claim)?;
        info!(line = %timeline.id, other_lines = catalog.timelines().count(), "the backup begins a new line (timeline)");
        self.adopt(timeline)
    }

    /// Returns the message for the operator. The store gets a timeline, so that a hand-over can name it.
    fn deny(&self, assessment: &Assessment) -> Result<String, BackupError> {
        let catalog = &assessment.catalog;
        let denial = *self.work.denial.lock();
        let timeline = match assessment.origin {
            StoreOrigin::Writes(timeline) => {
                // An operator has decided about a former owner. An open question needs no second one.
                let is_settled = catalog.ownership.was_current(timeline)
                    || catalog.ownership.awaits_new_store()
                    || catalog.claims.applicant().is_some();
                if !is_settled && denial.is_none_or(Denial::is_question_due) {
                    self.claim(catalog, Claim::Ask { timeline, resumes: None })?;
                    *self.work.denial.lock() = denial.map(|denial| Denial { asked: Instant::now(), ..denial });
                }
                timeline
            }
            _ => {
                let candidate = self.candidate(assessment)?;
                let timeline = candidate.id;
                self.claim(catalog, Claim::Ask { timeline, resumes: None })?;
                self.adopt(candidate)?;
                timeline
            }
        };
        self.work.denial.lock().get_or_insert_with(Denial::begin);
        Ok(self.work.settings.conflict_for(catalog, timeline).unwrap_or_default())
    }

    fn claim(&self, catalog: &Catalog, claim: Claim) -> Result<(), BackupError> {
        self.check_cancelled()?;
        self.work.settings.bucket.claim(catalog, claim)
    }

    /// The other members learn of a timeline before it has an object, so that the next leader is no stranger to it.
    fn adopt(&self, timeline: TimelineKey) -> Result<(), BackupError> {
        let work = self.work;
        self.check_cancelled()?;
        *work.candidate.lock() = None;
        work.shared.change(|state| state.timeline = Some(timeline));
        work.save_timeline();
        work.runtime.block_on(work.node.exchange_backup_reports());
        Ok(())
    }

    /// A member that no longer leads must not speak for the store.
    fn check_cancelled(&self) -> Result<(), BackupError> {
        if self.context.is_wanted() { Ok(()) } else { Err(BackupError::Cancelled) }
    }
}

/// The origin of a store that knows no timeline of its own, and the parent of the one that it would begin.
pub(super) fn origin_by_record(
    record: Option<&TimelineRecord>,
    settings: &BackupSettings,
    current: Revision,
) -> (StoreOrigin, Option<TimelineParent>) {
    let child_of = |timeline| Some(TimelineParent { timeline, revision: current });
    match record {
        Some(TimelineRecord::Restored(parent)) if settings.restores_with.is_some() => {
            (StoreOrigin::Restored(parent.timeline), Some(*parent))
        }
        Some(TimelineRecord::Restored(parent)) => (StoreOrigin::Unknown, Some(*parent)),
        Some(TimelineRecord::Served { parent, .. }) => (StoreOrigin::Unknown, *parent),
        Some(TimelineRecord::Left(timeline)) => (StoreOrigin::Continues(*timeline), child_of(*timeline)),
        Some(TimelineRecord::Diverged(timeline)) => (StoreOrigin::Diverged(*timeline), child_of(*timeline)),
        Some(TimelineRecord::Copied(timeline)) => (StoreOrigin::Unknown, child_of(timeline.id)),
        Some(TimelineRecord::Writes { .. }) | None => (StoreOrigin::Unknown, None),
    }
}

/// True if two listings differ by this claim alone. Revisions cannot tell: a change of users or leases raises none.
fn is_only_change(claim: Claim, earlier: &Catalog, later: &Catalog) -> bool {
    let [before, after] =
        [earlier, later].map(|catalog| catalog.timelines().map(|timeline| (timeline.id, &timeline.objects)));
    before.eq(after) && later.claims.since(&earlier.claims).eq([claim])
}
