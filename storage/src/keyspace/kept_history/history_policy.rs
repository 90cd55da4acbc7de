//! Keeps versions after their compaction, and forgets them for single keys.

use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;
use crate::keyspace::server::on_behalf::revision;
use crate::model::error::Error;
use crate::model::history::HistoryPolicy;
use crate::model::request::KeyRange;
use crate::model::types::Revision;
use crate::mvcc::apply::command::Command;

impl Keyspace {
    /// Keeps versions for [`Keyspace::history`] after they are compacted; `None` drops them again. All other reads and
    /// watches answer as before. Kept history is dropped early above its limit, and if that lets a put through: first
    /// in the range with the most bytes, the last versions of deleted keys last, and never a small reserve. Such a put
    /// waits, and later writes pass it unless they concern its keys or its lease.
    ///
    /// The directory stores the policy until the next call, and meanwhile has format 5 or later. Blocks until the
    /// policy is durable. Errors: `NoSpace`, and the policy takes effect once there is space; the error that ended the
    /// keyspace.
    pub fn keep_history(&self, policy: Option<HistoryPolicy>) -> Result<(), Error> {
        let shared = &self.inner.shared;
        shared.publish_db(|head| head.retention.ask_for(policy));
        shared.wait_for_db(|head| {
            let is_stored = !head.retention.policy_waits() && !head.retention.rows_are_due();
            if is_stored || shared.test_turns.is_by_turns() {
                return Some(Ok(()));
            }
            shared.over().or_else(|| head.disk.is_commit_blocked().then_some(Error::NoSpace)).map(Err)
        })
    }

    /// Ends the kept history of `range` below `upto`, or below the compacted revision if that is higher. To hide those
    /// versions from `range` and from watches too, it compacts up to `upto`: [`crate::HistoryView::last_replaced`]
    /// gives the least revision that hides all old versions. `wait_swept` waits for their removal, and
    /// [`Keyspace::erase_forgotten`] takes their bytes out of the files.
    ///
    /// Begins when it is polled. Replies with the compacted revision. Errors: `Future`.
    pub fn forget(&self, range: KeyRange, upto: Revision) -> Pending<Revision> {
        let keyspace = self.unowned();
        Pending::new(async move {
            keyspace.inner.hub.wait_for(upto.min(keyspace.revision())).await;
            keyspace.send(Command::Forget(range, upto.0), revision).await
        })
    }
}
