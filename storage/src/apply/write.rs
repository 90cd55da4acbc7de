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
    pub(super) base: Revision,
    /// The changes made so far.
    subs: i64,
    /// The operations carried out so far.
    ops: usize,
    /// The deferred reads of those operations.
    owed: &'a mut Vec<DeferredRead>,
    deleted_keys: KeyArena,
}

impl<'a> RequestWriter<'a> {
    pub(super) fn new(sources: &'a Sources, base: Revision, owed: &'a mut Vec<DeferredRead>) -> RequestWriter<'a> {
        RequestWriter { sources, base, subs: 0, ops: 0, owed, deleted_keys: KeyArena::default() }
    }

    /// The revision that a read within the request sees.
    pub(super) fn revision(&self) -> Revision {
        if self.subs > 0 { self.base.next() } else { self.base }
    }

    fn revision_pair(&mut self) -> RevisionPair {
        failpoint!(Change);
        let place = RevisionPair { main: self.base.next(), sub: self.subs };
        self.subs += 1;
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
        self.answer_later(before.filter(|_| put.prev_kv).map(|found| ReadKind::Before(vec![found])));
        Ok(PutReply { revision: at.main, prev_kv: None })
    }

    /// Deletes every key of a range, in key order.
    pub(super) fn delete_range(&mut self, delete: &DeleteRange) -> Result<DeleteRangeReply, Error> {
        let before = self.subs;
        let mut previous = Vec::new();
        self.reader(RevisionPair::MAX).visit_in_steps(&delete.range, small!(DELETION_STEP, 2), &mut |found| {
            self.delete(&found);
            previous.extend(delete.prev_kv.then_some(found));
            Ok(true)
        })?;

        let deleted = self.subs - before;
        self.answer_later(delete.prev_kv.then_some(ReadKind::Before(previous)));
        Ok(DeleteRangeReply { revision: self.revision(), deleted, prev_kvs: Vec::new() })
    }

    /// Defers a range read to the caller. The read sees the request's earlier changes, but no later ones.
    pub(super) fn range(&mut self, request: &RangeRequest) -> RangeReply {
        let newest = match self.subs {
            0 => RevisionPair::last_of(self.base),
            subs => RevisionPair { main: self.base.next(), sub: subs - 1 },
        };
        let at = place(request.at, newest);
        let current = self.revision();
        self.answer_later(Some(ReadKind::Range { request: request.clone(), at, current }));
        RangeReply::default()
    }

    /// Finishes an operation and records its deferred read, if any.
    fn answer_later(&mut self, read: Option<ReadKind>) {
        self.owed.extend(read.map(|read| DeferredRead { op: self.ops, read }));
        self.ops += 1;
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
    pub(super) fn put(&mut self, sources: &Sources, put: &Put, owed: &mut Vec<DeferredRead>) -> Outcome {
        let mut run = RequestWriter::new(sources, self.applied.revision, owed);
        self.check_put(&run, put)?;
        let reply = run.put(put)?;
        self.applied.revision = run.revision();
        Ok(Reply::Put(reply))
    }

    /// Checks a put against the state before the request: first its lease, then its key.
    pub(super) fn check_put(&self, run: &RequestWriter<'_>, put: &Put) -> Result<(), Error> {
        if let PutLease::Attach(id) = put.lease
            && !self.leases.contains_key(&id)
        {
            return Err(Error::LeaseNotFound(id));
        }
        let keeps = put.value == PutValue::Keep || put.lease == PutLease::Keep;
        if keeps && run.current(put.key.bytes())?.is_none() {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }

    pub(super) fn delete_range(
        &mut self,
        sources: &Sources,
        delete: &DeleteRange,
        owed: &mut Vec<DeferredRead>,
    ) -> Outcome {
        let mut run = RequestWriter::new(sources, self.applied.revision, owed);
        let reply = run.delete_range(delete)?;
        self.applied.revision = run.revision();
        Ok(Reply::DeleteRange(reply))
    }
}
