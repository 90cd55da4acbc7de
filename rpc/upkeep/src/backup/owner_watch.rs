//! Guards the prefix while this store writes: refuses other stores, and notices a new owner or an unmounted volume.

use std::thread;
use std::time::Duration;

use backup::{BackupError, Claim, ClaimLog, TimelineId};
use rpc_state::backup::BackupTask;
use tracing::{debug, warn};

use super::job::JobContext;
use crate::backup::work::BackupWork;

/// The time between two HEAD requests. Other stores rely on it, so it is no setting.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After a listing without new claims, the next poll waits this many intervals. Without the right to read, each poll
/// may cause a listing.
const IDLE_POLLS: u32 = 10;

pub(super) struct OwnerWatch<'a> {
    pub(super) work: &'a BackupWork,
    pub(super) timeline: TimelineId,
    pub(super) seen: ClaimLog,
    /// A store that asked before this watch began, as during a change of the leader, and has no answer yet.
    pub(super) applicant: Option<TimelineId>,
}

/// What one poll has found.
enum Finding {
    Nothing,
    UnchangedListing,
    OwnerMayHaveChanged,
}

impl OwnerWatch<'_> {
    /// Returns once the store must be admitted again.
    pub(super) fn run(mut self, context: &JobContext) {
        let mut pause = POLL_INTERVAL;
        let mut is_unmounted = false;
        loop {
            thread::sleep(pause);
            if !context.is_wanted() {
                return;
            }

            // An idle store has no upload that would fail.
            if let Err(error) = self.work.settings.bucket.check_mounted() {
                self.work.shared.failed(BackupTask::Listing, &error);
                is_unmounted = true;
                continue;
            }
            if std::mem::take(&mut is_unmounted) {
                self.work.shared.succeeded(BackupTask::Listing, 0);
            }

            pause = match self.poll(context) {
                Ok(Finding::Nothing) => POLL_INTERVAL,
                Ok(Finding::UnchangedListing) => POLL_INTERVAL * IDLE_POLLS,
                Ok(Finding::OwnerMayHaveChanged) => return,
                Err(error) => {
                    // The uploads report a bucket that fails.
                    debug!(%error, "cannot look for other stores");
                    POLL_INTERVAL
                }
            };
        }
    }

    fn poll(&mut self, context: &JobContext) -> Result<Finding, BackupError> {
        if let Some(applicant) = self.applicant {
            self.refuse(&self.seen, applicant, context)?;
            self.applicant = None;
        }

        let bucket = &self.work.settings.bucket;
        if !bucket.may_have_claims_after(&self.seen)? {
            return Ok(Finding::Nothing);
        }

        let log = bucket.claims()?;
        let candidate = self.work.candidate.lock().as_ref().map(|timeline| timeline.id);
        let changes_owner = |claim: Claim| match claim {
            Claim::Ask { .. } => false,
            Claim::Refuse(timeline) => Some(timeline) == candidate,
            Claim::Begin { .. } | Claim::Contest(_) | Claim::HandOver(_) => true,
        };
        if log.since(&self.seen).any(changes_owner) {
            return Ok(Finding::OwnerMayHaveChanged);
        }

        for claim in log.since(&self.seen) {
            // The store of a rival timeline may restart.
            if let Claim::Ask { timeline, resumes } = claim
                && resumes.is_none_or(|resumed| resumed == self.timeline)
            {
                self.refuse(&log, timeline, context)?;
            }
        }
        let has_news = log != self.seen;
        self.seen = log;
        Ok(if has_news { Finding::Nothing } else { Finding::UnchangedListing })
    }

    fn refuse(&self, log: &ClaimLog, timeline: TimelineId, context: &JobContext) -> Result<(), BackupError> {
        // The question may be that of the next leader of this very cluster.
        self.work.settled_revision()?;
        if !self.work.keyspace().replica().keeps_time() || !context.is_wanted() {
            return Err(BackupError::Cancelled);
        }

        self.work.settings.bucket.refuse(log, timeline)?;
        warn!(line = %timeline, "another store writes its backup to the same place, and is refused; give it a prefix of its own");
        Ok(())
    }
}
