//! Records each *proposal*, an attempt at an automatic compaction, with its result and duration.

use std::time::Duration;

use storage_types::Revision;

/// The latest results of automatic compaction, for logs and metrics. Times are on the caller's monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of compactions attempted.
    pub proposals: u64,
    /// The number of attempted compactions that failed.
    pub failures: u64,
    /// The revision of the last proposed compaction.
    pub proposed: Option<Revision>,
    /// The revision of the last compaction that succeeded. Older revisions cannot be read.
    pub accepted: Option<Revision>,
    /// The time from requesting the compaction at `accepted` until it succeeded.
    pub accepted_after: Duration,
    /// The revision of the last successful compaction whose sweep, the deletion of the old versions, is complete.
    pub swept: Option<Revision>,
    /// The time from the success of the compaction at `swept` until its sweep was seen to be complete.
    pub swept_after: Duration,
    /// The reason of the last failure. Cleared when a later proposal succeeds.
    pub failure: Option<String>,
    proposed_at: Duration,
    accepted_at: Duration,
}

impl Progress {
    /// Records that a compaction at `revision` is requested.
    pub fn propose(&mut self, revision: Revision, now: Duration) {
        self.proposals += 1;
        self.proposed = Some(revision);
        self.proposed_at = now;
    }

    /// Records that the last requested compaction succeeded.
    pub fn accept(&mut self, now: Duration) {
        self.accepted = self.proposed;
        self.accepted_after = now.saturating_sub(self.proposed_at);
        self.accepted_at = now;
        self.failure = None;
    }

    /// Records that the last requested compaction failed.
    pub fn fail(&mut self, why: String) {
        self.failures += 1;
        self.failure = Some(why);
    }

    /// Returns the revision of the last successful compaction while its old versions are still being deleted; `None` if
    /// no such sweep is pending.
    pub fn sweeping(&self) -> Option<Revision> {
        self.accepted.filter(|accepted| self.swept.is_none_or(|swept| swept < *accepted))
    }

    /// Records that the sweep has deleted the old versions up to `reached`. Returns true if this call completes the
    /// sweep of the last successful compaction.
    pub fn sweep(&mut self, reached: Revision, now: Duration) -> bool {
        let complete = self.sweeping().filter(|target| reached >= *target);
        if complete.is_some() {
            self.swept = complete;
            self.swept_after = now.saturating_sub(self.accepted_at);
        }
        complete.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_proposal_is_followed_until_it_is_swept() {
        let mut progress = Progress::default();
        assert_eq!((progress.sweeping(), progress.sweep(Revision(9), seconds(1))), (None, false));
        progress.propose(Revision(10), seconds(5));
        assert_eq!(progress.sweeping(), None);
        progress.accept(seconds(7));
        assert_eq!((progress.accepted, progress.accepted_after), (Some(Revision(10)), seconds(2)));
        assert_eq!(progress.sweeping(), Some(Revision(10)));
        assert!(!progress.sweep(Revision(9), seconds(8)));
        assert!(progress.sweep(Revision(12), seconds(20)));
        assert_eq!((progress.swept, progress.swept_after), (Some(Revision(10)), seconds(13)));
        assert_eq!((progress.sweeping(), progress.sweep(Revision(12), seconds(30))), (None, false));
    }

    #[test]
    fn a_failure_is_kept_until_a_proposal_is_applied() {
        let mut progress = Progress::default();
        progress.propose(Revision(10), seconds(1));
        progress.fail("no".to_owned());
        assert_eq!((progress.accepted, progress.failure.as_deref()), (None, Some("no")));
        progress.propose(Revision(11), seconds(2));
        progress.accept(seconds(2));
        assert_eq!((progress.accepted, progress.failure.as_deref()), (Some(Revision(11)), None));
        assert_eq!((progress.proposals, progress.failures), (2, 1));
    }
}
