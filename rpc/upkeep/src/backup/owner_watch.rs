//! Guards the prefix while this store writes: refuses other stores, and notices a change of the owner.

use std::thread;
use std::time::Duration;

use archive::{ArchiveError, Claim, ClaimLog, LineId};
use tracing::{debug, warn};

use super::job::Interest;
use crate::backup::work::BackupWork;

/// The time between two HEAD requests. Other stores rely on it, so it is no setting.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// After a listing without news, this many looks are left out. Without the right to read, each look may cause one.
const IDLE_LOOKS: u32 = 10;

pub(super) struct OwnerWatch<'a> {
    pub(super) work: &'a BackupWork,
    pub(super) line: LineId,
    pub(super) seen: ClaimLog,
}

/// What one look has found.
enum Finding {
    Nothing,
    NeedlessListing,
    OwnerMayHaveChanged,
}

impl OwnerWatch<'_> {
    /// Returns once the store must be admitted again.
    pub(super) fn run(mut self, interest: &Interest) {
        let mut pause = LOOK_INTERVAL;
        loop {
            thread::sleep(pause);
            if !interest.lasts() {
                return;
            }

            pause = match self.look(interest) {
                Ok(Finding::Nothing) => LOOK_INTERVAL,
                Ok(Finding::NeedlessListing) => LOOK_INTERVAL * IDLE_LOOKS,
                Ok(Finding::OwnerMayHaveChanged) => return,
                Err(error) => {
                    // The uploads report a bucket that fails.
                    debug!(%error, "cannot look for other stores");
                    LOOK_INTERVAL
                }
            };
        }
    }

    fn look(&mut self, interest: &Interest) -> Result<Finding, ArchiveError> {
        let bucket = &self.work.settings.bucket;
        if !bucket.may_have_claims_after(&self.seen)? {
            return Ok(Finding::Nothing);
        }

        let log = bucket.claims()?;
        let candidate = self.work.candidate.lock().as_ref().map(|line| line.id);
        let changes_owner = |claim: Claim| match claim {
            Claim::Ask { .. } => false,
            Claim::Refuse(line) => Some(line) == candidate,
            Claim::Begin { .. } | Claim::Contest(_) | Claim::HandOver(_) => true,
        };
        if log.since(&self.seen).any(changes_owner) {
            return Ok(Finding::OwnerMayHaveChanged);
        }

        for claim in log.since(&self.seen) {
            // The store of a rival timeline may restart.
            if let Claim::Ask { line, resumes } = claim
                && resumes.is_none_or(|resumed| resumed == self.line)
            {
                self.refuse(&log, line, interest)?;
            }
        }
        let has_news = log != self.seen;
        self.seen = log;
        Ok(if has_news { Finding::Nothing } else { Finding::NeedlessListing })
    }

    fn refuse(&self, log: &ClaimLog, line: LineId, interest: &Interest) -> Result<(), ArchiveError> {
        // The question may be that of the next leader of this very cluster.
        self.work.settled_revision()?;
        if !self.work.keyspace().keeps_time() || !interest.lasts() {
            return Err(ArchiveError::Cancelled);
        }

        self.work.settings.bucket.refuse(log, line)?;
        warn!(%line, "another store writes its backup to the same place, and is refused; give it a prefix of its own");
        Ok(())
    }
}
