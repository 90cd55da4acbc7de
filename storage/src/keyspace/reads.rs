//! Ranges, listings and read-only transactions.
//!
//! A read takes a view: the current revision, both memtables, and a read transaction of the database
//! file. For each key, the newest version at or below the requested revision wins, and a tombstone hides the key. Later
//! writes have higher revisions, so they cannot change the result. A read logs nothing, and never enters the
//! committer's queue.
//!
//! `range` returns keys and values. `list` returns the keys, and reads their values when the caller takes them.

use std::sync::Arc;

use crate::engine::shared::{Shared, View};
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::server::listing::Listing;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::permit::{ReadPermit, ToTheEnd};
use crate::model::reply::{OpReply, RangeReply, TxnReply};
use crate::model::request::{At, Content, KeyRange, Op, RangeEnd, RangeRequest, Txn};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::txn::{read_only, resolve_at};
use crate::mvcc::read::CacheAccess;
use crate::mvcc::read::range::{RangeReader, Selected};
use crate::mvcc::read::range_count::Question;

impl Keyspace {
    /// Reads a range at the requested revision. Blocks on the disk. Errors: `Compacted`, `Future`.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeReply, Error> {
        self.server().range_with(request, &ToTheEnd)
    }

    /// Selects the keys of a range, and counts the request in the metrics.
    fn select(&self, request: &RangeRequest, permit: &dyn ReadPermit) -> Result<Selected, Error> {
        failpoint!(Read, Err);
        self.inner.shared.meters.ranges.add(1);
        self.select_unmetered(request, permit)
    }

    /// Takes a view, and selects the keys of a range in it.
    ///
    /// A page of a list must report the number of keys in the whole range. `question` asks the cache in
    /// `mvcc/read/range_count.rs` for that number. If the cache lacks it, the read counts the keys, and `settle` stores
    /// the result.
    fn select_unmetered(&self, request: &RangeRequest, permit: &dyn ReadPermit) -> Result<Selected, Error> {
        let (view, question) = self.inner.shared.view_for(request)?;
        let known = question.as_ref().and_then(Question::known);
        let selected = RangeReader { known, ..self.reader(&view, request.at, permit) }.select(request);

        if let Some(question) = &question {
            self.inner.shared.settle(question, selected.as_ref().ok().map(|selected| selected.count));
        }
        selected
    }

    /// A reader of `view` at the revision `at`.
    pub(super) fn reader<'a>(&'a self, view: &'a View, at: At, permit: &'a dyn ReadPermit) -> RangeReader<'a> {
        RangeReader {
            sources: &view.sources,
            at: resolve_at(at, RevisionPair::last_of(view.current)),
            current: view.current,
            counts: Some(&self.inner.shared.counts),
            known: None,
            permit,
        }
    }

    /// Evaluates the conditions, and selects the ranges of the chosen branch, all in one view.
    fn select_txn(
        &self,
        txn: &Txn,
        permit: &dyn ReadPermit,
        each: &mut dyn FnMut(Selected) -> Result<(), Error>,
    ) -> Result<(Revision, bool), Error> {
        assert!(txn.is_read_only(), "a read-only transaction must contain only ranges");
        self.check_open()?;

        let shared = &self.inner.shared;
        let (view, mut counts) = TxnCounts::ask(shared, txn);
        let mut ranges = 0;
        let succeeded =
            read_only(&self.reader(&view, At::Latest, permit), view.compacted, txn, &mut |reader, request| {
                let selected = counts.select(reader, request)?;
                ranges += 1;
                each(selected)
            });
        counts.settle(shared);

        self.check_open()?;
        let succeeded = succeeded?;
        self.inner.shared.meters.ranges.add(ranges);
        self.inner.shared.meters.txns.add(u64::from(ranges > 1));
        Ok((view.current, succeeded))
    }
}

impl ServerHandle<'_> {
    /// Like `range`, but asks `permit` from time to time whether it may continue. Errors: `Compacted`, `Future`, those
    /// of `permit`.
    pub fn range_with(self, request: &RangeRequest, permit: &dyn ReadPermit) -> Result<RangeReply, Error> {
        self.0.while_open(|| {
            let selected = self.0.select(request, permit)?;
            let kind = if request.range.end == RangeEnd::SingleKey { CacheAccess::Get } else { CacheAccess::Scan };
            let cache = self.0.inner.shared.values.for_read(selected.at, kind);
            selected.into_reply(cache, permit)
        })
    }

    /// Reads the keys of a range; the listing fetches the values on demand. Blocks on the disk. Errors: `Compacted`,
    /// `Future`.
    pub fn list(self, request: &RangeRequest) -> Result<Listing, Error> {
        self.list_with(request, &ToTheEnd)
    }

    /// Like `list`, but asks `permit` from time to time whether it may continue. Errors: `Compacted`, `Future`, those
    /// of `permit`.
    pub fn list_with(self, request: &RangeRequest, permit: &dyn ReadPermit) -> Result<Listing, Error> {
        self.0.while_open(|| self.0.select(request, permit)).map(Listing::new)
    }

    /// Runs a read-only transaction (`Txn::is_read_only`) without logging it. Blocks on the disk. Errors: `Compacted`,
    /// `Future`.
    ///
    /// # Panics
    ///
    /// If the transaction may write.
    pub fn read_txn(self, txn: &Txn) -> Result<TxnReply, Error> {
        let mut responses = Vec::new();
        let (revision, succeeded) = self.0.select_txn(txn, &ToTheEnd, &mut |selected| {
            responses.push(OpReply::Range(selected.into_reply(None, &ToTheEnd)?));
            Ok(())
        })?;
        Ok(TxnReply { revision, succeeded, responses })
    }

    /// Like `read_txn`, but calls `each` with a listing for every range, in order. Returns the store's revision, and
    /// whether the conditions were true. Errors: those of `read_txn`; an error of `permit` or `each` aborts the
    /// transaction.
    ///
    /// # Panics
    ///
    /// If the transaction may write.
    pub fn list_txn(
        self,
        txn: &Txn,
        permit: &dyn ReadPermit,
        each: &mut dyn FnMut(Listing) -> Result<(), Error>,
    ) -> Result<(Revision, bool), Error> {
        self.0.select_txn(txn, permit, &mut |selected| each(Listing::new(selected)))
    }

    /// The number of live keys. The first call blocks on the disk to count them; writes then keep the count up to date.
    /// The metrics do not count this call as a range. Errors: `Io`, `Corrupt`.
    pub fn count_keys(self) -> Result<i64, Error> {
        let request = RangeRequest { content: Content::CountOnly, ..RangeRequest::new(KeyRange::all()) };
        Ok(self.0.while_open(|| self.0.select_unmetered(&request, &ToTheEnd))?.count)
    }

    /// Waits until reads see every write that was acknowledged before this call, which makes the next read
    /// linearizable. Only a member of a cluster has to wait. Errors: the error that ended the keyspace; `Stopped` if it
    /// is closed.
    pub fn barrier(self) -> Result<(), Error> {
        if self.0.inner.shared.sequencer.is_shared() {
            return self.0.replica().caught_up().wait();
        }
        // A keyspace that has lost its directory still has every write, and may be their last copy. It stays readable.
        match self.0.inner.shared.failure() {
            Some(failure) if self.0.server().directory_loss().is_none() => Err(failure),
            _ => self.0.check_open(),
        }
    }

    /// Reads the stored changes of the revisions `from..=upto`, in order, for hashing and export. One call returns
    /// whole revisions of about `max_bytes` together, and at least one. The result is empty if no change is left.
    ///
    /// It may include compacted versions that are not deleted yet. Blocks on the disk. Errors: `Io`, `Corrupt`,
    /// `Stopped`.
    pub fn stored_changes(self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        self.0.while_open(|| self.0.inner.shared.view().sources.changes(from, upto, max_bytes))
    }
}

/// The cached key counts for the ranges of a read-only transaction; see `mvcc/read/range_count.rs`. Each entry has a
/// request, the cache's answer, and the count that the read has found.
struct TxnCounts<'a>(Vec<(&'a RangeRequest, Question, Option<i64>)>);

impl<'a> TxnCounts<'a> {
    /// Takes a view, and asks the cache under the same lock, because a count is valid for one view only. The branch is
    /// not known yet, so it asks for the ranges of both.
    fn ask(shared: &Shared, txn: &'a Txn) -> (View, TxnCounts<'a>) {
        let mut head = shared.published();
        let mut counts = Vec::new();
        for op in txn.success.iter().chain(&txn.failure) {
            if let Op::Range(read) = op
                && let Some(question) = head.ask_count(read)
            {
                counts.push((read, question, None));
            }
        }
        (head.view(), TxnCounts(counts))
    }

    /// Selects the keys of one range, with the cached count if there is one.
    fn select(&mut self, reader: &RangeReader<'_>, request: &RangeRequest) -> Result<Selected, Error> {
        let asked = if request.counts_unread_keys() {
            self.0.iter_mut().find(|(read, ..)| (&read.range, read.at) == (&request.range, request.at))
        } else {
            None
        };

        let known = asked.as_ref().and_then(|(_, question, _)| question.known());
        let selected = RangeReader { known, ..*reader }.select(request)?;
        if let Some((.., counted)) = asked {
            *counted = Some(selected.count);
        }
        Ok(selected)
    }

    /// Reports to the cache what was counted. Every question must be settled, even after an error.
    fn settle(&self, shared: &Shared) {
        for (_, question, counted) in &self.0 {
            shared.settle(question, *counted);
        }
    }
}
