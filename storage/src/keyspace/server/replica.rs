//! The calls with which a server keeps a replica equal to its source. `mvcc/apply/replica.rs` has the rules.

use std::collections::BTreeSet;

use crate::engine::queue::QueueSlot;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::leases::done;
use crate::keyspace::pending::Pending;
use crate::keyspace::server::compaction_prelude::CompactionPrelude;
use crate::model::error::Error;
use crate::model::types::{LeaseId, Revision, RevisionPair};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::replica::{SourceChange, SourceRecord, has_keys};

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

    /// The leases of these changes' puts whose TTL only the source knows. Blocks on the disk. Errors: `Io`, `Corrupt`.
    ///
    /// A lease that has keys here, and loses none in these changes, is still the same. Any other may be new, or may have
    /// ended and been granted again.
    pub fn unconfirmed_leases<'c>(
        self,
        changes: impl Iterator<Item = &'c SourceChange> + Clone,
    ) -> Result<BTreeSet<LeaseId>, Error> {
        let mut named: BTreeSet<i64> = changes.clone().filter_map(|change| Some(change.put.as_ref()?.lease)).collect();
        named.remove(&0);
        let mut unconfirmed = BTreeSet::new();
        if named.is_empty() {
            return Ok(unconfirmed);
        }

        let sources = self.0.inner.shared.view().sources;
        for deletion in changes.filter(|change| change.put.is_none()) {
            if let Some(found) = sources.get_live(&deletion.key, RevisionPair::MAX)?
                && let Some(id) = named.take(&found.numbers().lease)
            {
                unconfirmed.insert(LeaseId(id));
            }
        }
        for id in named.into_iter().map(LeaseId) {
            if !has_keys(&sources, id)? {
                unconfirmed.insert(id);
            }
        }
        Ok(unconfirmed)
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
