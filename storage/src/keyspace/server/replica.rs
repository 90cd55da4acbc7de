//! The calls with which a server keeps a replica equal to its source. `mvcc/apply/replica.rs` has the rules.

use crate::engine::queue::QueueSlot;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::leases::done;
use crate::keyspace::pending::Pending;
use crate::keyspace::server::compaction_prelude::CompactionPrelude;
use crate::model::types::{LeaseId, Revision};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::replica::SourceRecord;

impl ServerHandle<'_> {
    /// True if the keyspace follows an etcd, and refuses all other writes.
    pub fn is_replica(self) -> bool {
        self.0.inner.is_replica
    }

    /// Resolves when reads see this revision, and never if the keyspace ends before that.
    pub async fn reach(self, revision: Revision) {
        self.0.inner.hub.wait_for(revision).await;
        if self.0.revision() < revision {
            std::future::pending().await
        }
    }

    /// True if the store has this lease.
    pub fn has_lease(self, id: LeaseId) -> bool {
        let shared = &self.0.inner.shared;
        shared.lease_clock.time_to_live(id, shared.clock.monotonic()).is_some()
    }

    /// Logs a record of the source. Replies false if its revision or a version triple does not continue the store.
    ///
    /// Records take effect in the order of the calls. The queue takes each, so the caller must limit the unanswered ones.
    pub fn replicate(self, record: SourceRecord) -> Pending<bool> {
        assert!(self.is_replica(), "only a replica takes revisions that another store has assigned");
        let command = Command::Replicate(Box::new(record));
        self.0.send_to(QueueSlot::Reserved, command, |reply| done(reply).map(|(_, is_taken)| is_taken))
    }

    /// Repeats a compaction of the source, and keeps history.
    pub fn replicate_compaction(self, upto: Revision, prelude: CompactionPrelude) -> Pending<()> {
        let compaction = prelude.compact(self.0.unowned(), None, upto);
        Pending::new(async move { compaction.await.map(drop) })
    }
}
