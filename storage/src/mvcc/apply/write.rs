//! Puts and deletions: the MVCC rule that gives each change its revision, and each put its version triple.
//!
//! Nothing is overwritten. Each `Change` adds a new *version* of its key: a put, or for a deletion a tombstone. All
//! changes of one request share one new revision, and are ordered by their sub-revisions 0, 1, 2 and so on. A
//! `RevisionPair` is the two numbers together, and identifies a version. etcd's field `version` only counts the puts.
//!
//! This code runs after the request is in the write-ahead log (WAL), and again if the WAL is replayed after a crash.
//! So its result must depend only on the request and on the state, never on a clock or the machine. It writes only to
//! the active memtable, in memory. No reader sees the new revision before `engine/commit/frames.rs` publishes it.
//!
//! `RequestWriter::put` assigns the three numbers of etcd's `KeyValue`, the *version triple*:
//!
//! | the key | `create_revision` | `mod_revision` | `version` |
//! |---|---|---|---|
//! | is missing or deleted | the new revision | the new revision | 1 |
//! | exists | unchanged | the new revision | one more |
//!
//! One thread applies all writes, so it reads as little as it can. The values for `prev_kv` and the ranges inside a
//! transaction are *deferred reads*: this file only records them, and the caller's thread performs them.

use bytes::Bytes;

use crate::memtable::replaced::VersionSpace;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::permit::ToTheEnd;
use crate::model::reply::{DeleteRangeReply, PutReply, RangeReply};
use crate::model::request::{DeleteRange, Put, PutLease, PutValue, RangeRequest};
use crate::model::types::{LeaseId, Revision, RevisionPair};
use crate::mvcc::apply::deferred_reads::{DeferredRead, ReadKind};
use crate::mvcc::apply::key_arena::KeyArena;
use crate::mvcc::apply::txn::resolve_at;
use crate::mvcc::apply::{Outcome, Reply, State};
use crate::mvcc::read::range::RangeReader;
use crate::mvcc::read::{FoundVersion, Sources};

/// How many keys a deletion reads at a time. The number is small, because a key can be as large as a request.
pub(super) const DELETION_STEP: usize = 64;

/// Writes the changes of one request to the active memtable. Nothing is rolled back, so all checks must pass first.
pub(super) struct RequestWriter<'a> {
    /// The memtables and the database file, from which the keys' current versions are read.
    pub(super) sources: &'a Sources,
    /// The store's revision before the request.
    pub(super) start_revision: Revision,
    /// The sub-revision of the next change, which is the number of changes so far.
    next_sub: i64,
    /// The index of the current operation, in the order of execution. It tells a deferred read which reply to fill.
    next_op: usize,
    /// The deferred reads of the operations so far.
    reads: &'a mut Vec<DeferredRead>,
    /// Shared buffers for the keys of tombstones, so that a large deletion need not allocate for each key.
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

    /// Adds a new version of a key, and assigns its version triple.
    ///
    /// `check_put` has passed, but the same transaction may have deleted the key since. A value or lease that the put
    /// wants to keep is then empty.
    pub(super) fn put(&mut self, put: &Put) -> Result<PutReply, Error> {
        let previous = self.current(put.key.bytes())?;
        let old = previous.as_ref().map(FoundVersion::without_value).unwrap_or_default();
        let value = self.value_to_store(put, previous.as_ref())?;
        let lease = match put.lease {
            PutLease::Detach => 0,
            PutLease::Attach(id) => id.0,
            PutLease::Keep => old.lease,
        };
        // The versions of a key share its bytes.
        let key = match &previous {
            Some(found) => found.key().clone(),
            None => Bytes::copy_from_slice(put.key.bytes()),
        };

        // The version triple. A tombstone is no previous version, so a key that was deleted begins again at 1.
        let at = self.next_revision_pair();
        let mod_revision = at.main;
        let (create_revision, version) = match previous {
            Some(_) => (Revision(old.create_revision), old.version + 1),
            None => (mod_revision, 1),
        };

        // Neither step can fail. So the lease's keys never disagree with the key's newest version.
        self.reattach(&key, old.lease, lease);
        let kind = ChangeKind::Put { create: create_revision, version, lease, value };
        self.push(Change { key, at, kind }, previous.as_ref());

        if put.prev_kv
            && let Some(found) = previous
        {
            self.defer(ReadKind::Before(vec![found]));
        }
        self.next_op += 1;
        Ok(PutReply { revision: mod_revision, prev_kv: None })
    }

    /// Deletes every key of a range, in key order.
    pub(super) fn delete_range(&mut self, delete: &DeleteRange) -> Result<DeleteRangeReply, Error> {
        let first_sub = self.next_sub;
        let mut previous = Vec::new();
        // Reading at `MAX` includes the request's own changes, so no key is deleted or counted twice.
        self.reader(RevisionPair::MAX).visit_in_chunks(&delete.range, small!(DELETION_STEP, 2), &mut |found| {
            self.delete(&found);
            if delete.prev_kv {
                previous.push(found);
            }
            Ok(true)
        })?;
        let deleted = self.next_sub - first_sub;

        if delete.prev_kv {
            self.defer(ReadKind::Before(previous));
        }
        self.next_op += 1;
        Ok(DeleteRangeReply { revision: self.revision(), deleted, prev_kvs: Vec::new() })
    }

    /// Deletes an existing key by adding a tombstone. Its earlier versions stay readable until a compaction.
    pub(super) fn delete(&mut self, found: &FoundVersion) {
        debug_assert!(!found.is_tombstone(), "a watch would deliver a second deletion of the key");
        let key = self.deleted_keys.store(found.key());
        let at = self.next_revision_pair();

        self.reattach(&key, found.numbers().lease, 0);
        self.push(Change { key, at, kind: ChangeKind::Tombstone }, Some(found));
    }

    /// Adds a change to the active memtable, and counts the version that it replaces or deletes.
    pub(super) fn push(&self, change: Change, previous: Option<&FoundVersion>) {
        let mut active = self.sources.active.write();
        if let Some(previous) = previous {
            let first = active.changes.first().map_or(RevisionPair::MAX, |first| first.at);
            let space = match previous {
                FoundVersion::Memtables(previous) if previous.at >= first => VersionSpace::in_memtable(previous),
                _ => VersionSpace::in_file(previous.key().len(), previous.numbers().value_len),
            };
            let weight = active.replaced.add(&change, space);
            active.weight += weight;
        }
        active.push(change);
    }

    /// Defers a range read to the caller, and returns an empty reply for it to fill. The read sees the request's
    /// earlier changes, but no later ones.
    pub(super) fn range(&mut self, request: &RangeRequest) -> RangeReply {
        // The read runs later, when there may be newer versions. So it names the last change that it may see.
        let newest = match self.next_sub {
            0 => RevisionPair::last_of(self.start_revision),
            next_sub => RevisionPair { main: self.start_revision.next(), sub: next_sub - 1 },
        };
        let at = resolve_at(request.at, newest);

        self.defer(ReadKind::Range { request: request.clone(), at, current: self.revision() });
        self.next_op += 1;
        RangeReply::default()
    }

    /// The store's revision with the request's changes so far. A request that changes nothing uses up no revision.
    pub(super) fn revision(&self) -> Revision {
        if self.next_sub > 0 { self.start_revision.next() } else { self.start_revision }
    }

    /// Assigns the main revision and the sub-revision of the next change.
    fn next_revision_pair(&mut self) -> RevisionPair {
        failpoint!(Change);
        let at = RevisionPair { main: self.start_revision.next(), sub: self.next_sub };
        self.next_sub += 1;
        at
    }

    /// The newest version of a key, with the request's changes so far. `None` if the key is missing or deleted.
    pub(super) fn current(&self, key: &[u8]) -> Result<Option<FoundVersion>, Error> {
        self.sources.get_live(key, RevisionPair::MAX)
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

    fn value_to_store(&self, put: &Put, previous: Option<&FoundVersion>) -> Result<Bytes, Error> {
        Ok(match (&put.value, previous) {
            // A slice would keep the whole request in memory, so the value is copied, as a new key is.
            (PutValue::Set(value), _) => Bytes::copy_from_slice(value),
            (PutValue::Keep, Some(found)) => self.sources.key_value(found)?.value,
            (PutValue::Keep, None) => Bytes::new(),
        })
    }

    /// Moves a key from the key set of its old lease to that of its new lease. 0 means no lease. A lease that ends
    /// deletes the keys of its set.
    pub(super) fn reattach(&self, key: &Bytes, old: i64, new: i64) {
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

    /// Records a read that the caller performs for the reply of the current operation.
    fn defer(&mut self, read: ReadKind) {
        self.reads.push(DeferredRead { op: self.next_op, read });
    }
}

impl State {
    /// Applies a put that is a request of its own.
    pub(super) fn put(&mut self, sources: &Sources, put: &Put, reads: &mut Vec<DeferredRead>) -> Outcome {
        let mut writer = RequestWriter::new(sources, self.applied.revision, reads);
        self.check_put(&writer, put)?;
        let reply = writer.put(put)?;

        // A refused put has returned above, and has used up no revision.
        debug_assert_eq!(writer.revision(), self.applied.revision.next(), "a put takes exactly one revision");
        self.applied.revision = writer.revision();
        Ok(Reply::Put(reply))
    }

    /// Checks a put against the state before the request: first its lease, then its key. A put that keeps the value or
    /// the lease (etcd's `ignore_value`, `ignore_lease`) needs an existing key.
    ///
    /// A put that fails here is in the WAL already, and fails again in a replay.
    pub(super) fn check_put(&self, writer: &RequestWriter<'_>, put: &Put) -> Result<(), Error> {
        assert_eq!(writer.next_sub, 0, "nothing is rolled back, so every check precedes the first change");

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

    /// Applies a deletion that is a request of its own. It needs no check: an empty range just deletes nothing.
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
