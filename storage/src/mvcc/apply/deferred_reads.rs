//! The reads that a write's reply needs: the ranges of a transaction, and previous versions (`prev_kv`).
//!
//! Apply only records these reads. The caller performs them once its write is published, on the memtables and the
//! reader of the database file that apply used. MVCC keeps the result the same, and the reads delay neither other
//! writers nor a replay.

use std::fmt;

use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::reply::{KeyValue, OpReply, RangeReply, TxnReply};
use crate::model::request::{RangeEnd, RangeRequest};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::{Outcome, Reply};
use crate::mvcc::read::range::RangeReader;
use crate::mvcc::read::{FoundVersion, Sources, fetch_values};

/// A command's outcome and deferred reads, as sent to its caller.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) outcome: Outcome,
    pub(crate) deferred: Option<Box<DeferredReads>>,
}

/// The reads that a reply still needs, and the data that they read from.
pub(crate) struct DeferredReads {
    sources: Sources,
    reads: Vec<DeferredRead>,
}

/// A deferred read, with the index of its operation in execution order.
#[derive(Debug)]
pub(crate) struct DeferredRead {
    pub(super) op: usize,
    pub(super) read: ReadKind,
}

/// A read that waits until its request is published.
#[derive(Debug)]
pub(crate) enum ReadKind {
    /// A range, including the changes that the request made before this operation.
    Range { request: RangeRequest, at: RevisionPair, current: Revision },
    /// The versions that the operation replaced or deleted.
    Before(Vec<FoundVersion>),
}

/// The field of a reply that receives the result of a read.
enum ReplySlot<'a> {
    Range(&'a mut RangeReply),
    Put(&'a mut Option<KeyValue>),
    DeleteRange(&'a mut Vec<KeyValue>),
}

/// Up to this many single-key reads count as a short read.
const SHORT_READS_MAX: usize = 4;

impl DeferredReads {
    /// Returns `None` if `reads` is empty.
    pub(super) fn new(sources: &Sources, reads: Vec<DeferredRead>) -> Option<Box<DeferredReads>> {
        if reads.is_empty() {
            return None;
        }
        Some(Box::new(DeferredReads { sources: sources.clone(), reads }))
    }

    /// True if only a few single keys must be read.
    pub(crate) fn is_short(&self) -> bool {
        self.reads.len() <= SHORT_READS_MAX
            && self.reads.iter().all(|deferred| match &deferred.read {
                ReadKind::Range { request, .. } => request.range.end == RangeEnd::SingleKey,
                ReadKind::Before(found) => found.len() <= 1,
            })
    }

    /// Performs the reads and completes `reply`. Blocks on the disk. Errors: the permit's, `Io`, `Corrupt`.
    pub(crate) fn read_into(self, reply: &mut Reply, permit: &dyn ReadPermit) -> Result<(), Error> {
        let mut slots = Vec::new();
        match reply {
            Reply::Put(put) => slots.push(ReplySlot::Put(&mut put.prev_kv)),
            Reply::DeleteRange(deleted) => slots.push(ReplySlot::DeleteRange(&mut deleted.prev_kvs)),
            Reply::Txn(txn) => collect_slots(txn, &mut slots),
            Reply::LeaseGrant(_) | Reply::Done(..) | Reply::Refused(_) => {}
        }

        let mut reads = self.reads.into_iter().peekable();
        for (op, slot) in slots.into_iter().enumerate() {
            let Some(DeferredRead { read, .. }) = reads.next_if(|deferred| deferred.op == op) else { continue };
            match (slot, read) {
                (ReplySlot::Range(reply), ReadKind::Range { request, at, current }) => {
                    let sources = &self.sources;
                    let reader = RangeReader { sources, at, current, counts: None, known: None, permit };
                    *reply = reader.range(&request)?;
                }
                (ReplySlot::Put(prev_kv), ReadKind::Before(found)) => {
                    *prev_kv = fetch_values(&self.sources.db, None, found.into_iter(), permit)?.pop();
                }
                (ReplySlot::DeleteRange(prev_kvs), ReadKind::Before(found)) => {
                    *prev_kvs = fetch_values(&self.sources.db, None, found.into_iter(), permit)?;
                }
                _ => unreachable!("a deferred read matches the kind of its operation"),
            }
        }
        Ok(())
    }
}

/// Collects one slot for each operation of a transaction, in the order of execution.
fn collect_slots<'a>(txn: &'a mut TxnReply, slots: &mut Vec<ReplySlot<'a>>) {
    for response in &mut txn.responses {
        match response {
            OpReply::Range(range) => slots.push(ReplySlot::Range(range)),
            OpReply::Put(put) => slots.push(ReplySlot::Put(&mut put.prev_kv)),
            OpReply::DeleteRange(deleted) => slots.push(ReplySlot::DeleteRange(&mut deleted.prev_kvs)),
            OpReply::Txn(txn) => collect_slots(txn, slots),
        }
    }
}

impl fmt::Debug for DeferredReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unread").field("reads", &self.reads.len()).finish_non_exhaustive()
    }
}
