//! A bounded wait for a revision that the leader has named.
//!
//! The answer to a renewal has the leader's revision, and the client's next serializable read here should not be older.
//! But a lagging follower must not cost a lease. So the wait has a timeout. After one timeout, nobody waits until the
//! follower has that revision: a stream renews only a few leases at once, and the others would expire in its queue.
//! Meanwhile `RevisionFloor` guards the reads of the same connection, which then need a quorum.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use storage::Revision;
use tokio::time::timeout;

#[derive(Debug, Default)]
pub(crate) struct RevisionWait {
    /// The highest revision whose wait has timed out.
    missed: AtomicI64,
}

impl RevisionWait {
    /// Waits for `catch_up` if `applied` is below `wanted`, but no longer than `limit`.
    pub(super) async fn wait(&self, applied: Revision, wanted: Revision, limit: Duration, catch_up: impl Future) {
        let is_lagging = applied.0 < self.missed.load(Ordering::Relaxed);
        if applied >= wanted || is_lagging {
            return;
        }

        if timeout(limit, catch_up).await.is_err() {
            self.missed.fetch_max(wanted.0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lagging_follower_waits_once_until_it_has_the_missed_revision() {
        let revisions = RevisionWait::default();
        for (applied, wanted, hangs, waits) in [
            (5, 5, true, false),
            (5, 6, false, true),
            (5, 7, true, true),
            (5, 8, true, false),
            (6, 8, true, false),
            (7, 8, false, true),
        ] {
            let mut waited = false;
            let catch_up = async {
                waited = true;
                if hangs {
                    std::future::pending::<()>().await;
                }
            };
            revisions.wait(Revision(applied), Revision(wanted), Duration::from_millis(1), catch_up).await;
            assert_eq!(waited, waits, "at {applied} for {wanted}");
        }
    }
}
