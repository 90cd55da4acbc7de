//! One request's changes: each takes the next sub-revision of one new revision.

use bytes::Bytes;

use crate::api::change::{Change, ChangeKind};
use crate::api::error::Error;
use crate::api::permit::ToTheEnd;
use crate::api::reply::{DeleteRangeReply, PutReply, RangeReply};
use crate::api::request::{DeleteRange, Put, PutLease, PutValue, RangeRequest};
use crate::api::types::{LeaseId, Revision, RevisionPair};
use crate::apply::deferred_reads::{DeferredRead, ReadKind};
use crate::apply::key_arena::KeyArena;
use crate::apply::txn::place;
use crate::apply::{Outcome, Reply, State};
use crate::read::range::RangeReader;
use crate::read::{FoundVersion, Sources};

/// The keys that a deletion reads at a time. Few, because a key can be as large as a request.
pub(super) const DELETION_STEP: usize = 64;

/// A request that is being carried out, after all its checks have passed.
pub(super) struct RequestWriter<'a> {
    pub(super) sources: &'a Sources,
    /// The revision before the request.
    pub(super) start_revision: Revision,
    /// The changes made so far.
    next_sub: i64,
    /// The operations carried out so far.
    next_op: usize,
    /// The deferred reads of those operations.
    reads: &'a mut Vec<DeferredRead>,
    deleted_keys: KeyArena,
}

impl<'a> RequestWriter<'a> {
    pub(super) fn new(
        sources: &'a Sources,
        start_revision: Revision,
        reads: &'a mut Vec<DeferredRead>,
    ) -> RequestWriter<'a> {
        RequestWriter { sources, start_revision, next_sub: 0, next_op: 0, reads, deleted_keys: KeyArena::default() }
    }

    /// The revision that a read within the request sees.
    pub(super) fn revision(&self) -> Revision {
        if self.next_sub > 0 { self.start_revision.next() } else { self.start_revision }
    }

    fn revision_pair(&mut self) -> RevisionPair {
        failpoint!(Change);
        let place = RevisionPair { main: self.start_revision.next(), sub: self.next_sub };
        self.next_sub += 1;
        place
    }

    pub(super) fn current(&self, key: &[u8]) -> Result<Option<FoundVersion>, Error> {
        self.sources.get_live(key, RevisionPair::MAX)
    }

    /// Writes a key. `check_put` has verified the preconditions, but the same transaction may have deleted the key
    /// since.
    pub(super) fn put(&mut self, put: &Put) -> Result<PutReply, Error> {
        let before = self.current(put.key.bytes())?;
        let old = before.as_ref().map(FoundVersion::without_value).unwrap_or_default();
        let value = match (&put.value, &before) {
            // Copied, so that a small key or value never holds a large request in memory.
            (PutValue::Set(value), _) => Bytes::copy_from_slice(value),
            (PutValue::Keep, Some(found)) => self.sources.key_value(found)?.value,
            (PutValue::Keep, None) => Bytes::new(),
        };
        let lease = match put.lease {
            PutLease::Detach => 0,
            PutLease::Attach(id) => id.0,
            PutLease::Keep => old.lease,
        };
        let key = before.as_ref().map_or_else(|| Bytes::copy_from_slice(put.key.bytes()), |found| found.key().clone());
        let at = self.revision_pair();
        let create = if before.is_some() { Revision(old.create_revision) } else { at.main };
        if let (Some(hollow), Some(before)) = (&self.sources.hollow, &before) {
            hollow.put_over(before.revision_pair(), put, &key, at);
        }
        let kind = ChangeKind::Put { create, version: old.version + 1, lease, value };
        self.reattach(&key, old.lease, lease);
        self.sources.active.write().push(Change { key, at, kind });
        self.finish_op(before.filter(|_| put.prev_kv).map(|found| ReadKind::Before(vec![found])));
        Ok(PutReply { revision: at.main, prev_kv: None })
    }

    /// Deletes every key of a range, in key order.
    pub(super) fn delete_range(&mut self, delete: &DeleteRange) -> Result<DeleteRangeReply, Error> {
        let before = self.next_sub;
        let mut previous = Vec::new();
        self.reader(RevisionPair::MAX).visit_in_steps(&delete.range, small!(DELETION_STEP, 2), &mut |found| {
            self.delete(&found);
            previous.extend(delete.prev_kv.then_some(found));
            Ok(true)
        })?;

        let deleted = self.next_sub - before;
        self.finish_op(delete.prev_kv.then_some(ReadKind::Before(previous)));
        Ok(DeleteRangeReply { revision: self.revision(), deleted, prev_kvs: Vec::new() })
    }

    /// Defers a range read to the caller. The read sees the request's earlier changes, but no later ones.
    pub(super) fn range(&mut self, request: &RangeRequest) -> RangeReply {
        let newest = match self.next_sub {
            0 => RevisionPair::last_of(self.start_revision),
            next_sub => RevisionPair { main: self.start_revision.next(), sub: next_sub - 1 },
        };
        let at = place(request.at, newest);
        let current = self.revision();
        self.finish_op(Some(ReadKind::Range { request: request.clone(), at, current }));
        RangeReply::default()
    }

    /// Finishes an operation and records its deferred read, if any.
    fn finish_op(&mut self, read: Option<ReadKind>) {
        self.reads.extend(read.map(|read| DeferredRead { op: self.next_op, read }));
        self.next_op += 1;
    }

    /// Deletes one key, known to exist.
    pub(super) fn delete(&mut self, found: &FoundVersion) {
        let key = self.deleted_keys.store(found.key());
        let at = self.revision_pair();
        self.reattach(&key, found.numbers().lease, 0);
        self.sources.active.write().push(Change { key, at, kind: ChangeKind::Tombstone });
    }

    /// A reader that can see the request's changes so far.
    pub(super) fn reader(&self, at: RevisionPair) -> RangeReader<'a> {
        RangeReader {
            sources: self.sources,
            at,
            current: self.revision(),
            counts: None,
            known: None,
            permit: &ToTheEnd,
        }
    }

    fn reattach(&self, key: &Bytes, old: i64, new: i64) {
        if old == new {
            return;
        }
        let mut active = self.sources.active.write();
        if old != 0 {
            active.set_lease_key(LeaseId(old), key, false);
        }
        if new != 0 {
            active.set_lease_key(LeaseId(new), key, true);
        }
    }
}

impl State {
    pub(super) fn put(&mut self, sources: &Sources, put: &Put, reads: &mut Vec<DeferredRead>) -> Outcome {
        let mut writer = RequestWriter::new(sources, self.applied.revision, reads);
        self.check_put(&writer, put)?;
        let reply = writer.put(put)?;
        self.applied.revision = writer.revision();
        Ok(Reply::Put(reply))
    }

    /// Checks a put against the state before the request: first its lease, then its key.
    pub(super) fn check_put(&self, writer: &RequestWriter<'_>, put: &Put) -> Result<(), Error> {
        if let PutLease::Attach(id) = put.lease
            && !self.leases.contains_key(&id)
        {
            return Err(Error::LeaseNotFound(id));
        }
        let keeps = put.value == PutValue::Keep || put.lease == PutLease::Keep;
        if keeps && writer.current(put.key.bytes())?.is_none() {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }

    pub(super) fn delete_range(
        &mut self,
        sources: &Sources,
        delete: &DeleteRange,
        reads: &mut Vec<DeferredRead>,
    ) -> Outcome {
        let mut writer = RequestWriter::new(sources, self.applied.revision, reads);
        let reply = writer.delete_range(delete)?;
        self.applied.revision = writer.revision();
        Ok(Reply::DeleteRange(reply))
    }
}
