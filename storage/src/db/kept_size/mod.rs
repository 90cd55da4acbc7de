//! The count of the kept history, which each commit of the database file keeps true and stores.
//!
//! The count consists of stretches of revisions. Nothing is ever subtracted: a commit drops the stretches whose
//! versions it changes, and they are counted again, which costs about as much as changing them did. A sweep brings the
//! stretches of the revisions that it retires. So a missing stretch costs time, and never gives a wrong count.

mod rows;

use std::sync::Arc;

use compaction::history::{Demand, NamedBytes, busiest};
use redb::WriteTransaction;

use self::rows::StoredRows;
use crate::db::read::history_count::CountedStretch;
use crate::db::schema::compression::Compression;
use crate::db::schema::meta::Meta;
use crate::db::usage::COMMIT_BYTES;
use crate::db::{Db, KeptHistory, open};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::history::KeptBytes;
use crate::model::request::{Key, KeyRange};
use crate::model::types::Revision;

/// The stretches that one step counts, so that a flush does not wait long for it.
const STEP_STRETCHES: usize = 4;
/// A commit stores about so many bytes of stretches beside its own work. Its reserve, `COMMIT_BYTES`, covers them.
const BESIDE_BYTES: usize = 32 << 10;

/// The bytes of kept history, by key prefix.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptHistorySize {
    /// In ascending order. Uncounted revisions may lie between them.
    stretches: Vec<Arc<CountedStretch>>,
    stored: StoredRows,
}

/// The facts of a commit on which the count depends, beside the versions themselves.
#[derive(Debug)]
pub(super) struct CountBasis {
    kept: Option<KeptHistory>,
    meta: Meta,
}

/// What a commit knows about the kept history above a revision. It replaces the earlier count there.
#[derive(Debug)]
pub(super) struct NewCount {
    pub(super) above: Revision,
    pub(super) stretches: Vec<CountedStretch>,
}

impl CountBasis {
    pub(super) fn read(txn: &WriteTransaction, meta: &Meta) -> Result<CountBasis, Error> {
        Ok(CountBasis { kept: KeptHistory::read_in(txn, meta)?, meta: *meta })
    }
}

impl KeptHistorySize {
    pub(crate) fn bytes(&self) -> KeptBytes {
        self.stretches.iter().flat_map(|stretch| &stretch.counts).map(|count| count.bytes).sum()
    }

    /// The range with the most bytes of the demanded versions, and the bytes that it loses in the next step.
    pub(crate) fn busiest(&self, Demand { versions, bytes, .. }: Demand, evicted_gaps: usize) -> (KeyRange, u64) {
        let counts = self.stretches.iter().flat_map(|stretch| &stretch.counts);
        let names = counts.map(|count| NamedBytes {
            name: &count.name,
            is_whole_key: count.is_whole_key,
            bytes: count.bytes.of(versions),
        });
        let chosen = busiest(names.filter(|named| named.bytes > 0).collect(), evicted_gaps);

        let loss = chosen.loss(bytes, self.bytes().of(versions));
        let range_of = if chosen.is_whole_key { KeyRange::single } else { KeyRange::prefix };
        (Key::new(chosen.name).map_or_else(|_| KeyRange::all(), range_of), loss)
    }

    /// Follows a commit from `before` to `after`, within that commit. `counted` describes the state after it.
    pub(super) fn follow(
        &mut self,
        txn: &WriteTransaction,
        before: &CountBasis,
        after: &CountBasis,
        counted: Option<NewCount>,
    ) -> Result<(), Error> {
        self.drop_outdated(before, after);
        if let Some(NewCount { above, stretches }) = counted {
            self.stretches.retain(|stretch| stretch.upto <= above);
            stretches.into_iter().for_each(|stretch| self.insert(stretch));
        }
        self.stored.write(txn, &self.stretches, after, BESIDE_BYTES)
    }

    /// Drops the stretches that a higher oldest retained revision, a new gap, other settings or new encodings have
    /// changed.
    fn drop_outdated(&mut self, before: &CountBasis, after: &CountBasis) {
        let (Some(old), Some(kept)) = (&before.kept, &after.kept) else { return self.stretches.clear() };
        let [was, is] = [before, after].map(|basis| basis.meta.compression);
        // The first defragmentation of any store works off a backlog, which mostly has no value to recode.
        let backlog = |Compression { backlog_from, backlog_end, .. }| (backlog_from, backlog_end);
        let is_recoded = backlog(was) != backlog(is) && was.bytes != is.bytes;
        if was.is_on != is.is_on || is_recoded || old.policy != kept.policy {
            return self.stretches.clear();
        }

        self.stretches.retain(|stretch| stretch.behind >= kept.oldest_retained);
        for gap in kept.gaps().iter().filter(|gap| !old.gaps().contains(gap)) {
            let from =
                if gap.is_evicted() { old.begins_of(&gap.range, gap.lacks()) } else { old.forgotten_below(&gap.range) };
            self.stretches.retain(|stretch| stretch.upto <= from || stretch.behind >= gap.begins);
        }
    }

    /// The revisions of the first stretch that is missing, as `(behind, upto)`.
    fn first_hole(&self, oldest_retained: Revision, upto: Revision) -> Option<(Revision, Revision)> {
        let begins =
            [oldest_retained.max(Revision::FIRST)].into_iter().chain(self.stretches.iter().map(|stretch| stretch.upto));
        let ends = self.stretches.iter().map(|stretch| stretch.behind).chain([upto]);
        begins.zip(ends).find(|(behind, upto)| behind < upto)
    }

    /// Fills a hole, or a part of one, and joins short stretches.
    fn insert(&mut self, mut new: CountedStretch) {
        let mut index = self.stretches.partition_point(|stretch| stretch.upto <= new.behind);
        let fits = self.stretches.get(index).is_none_or(|next| new.upto <= next.behind);
        assert!(new.behind < new.upto && fits, "the revisions from {} to {} are no hole", new.behind, new.upto);

        while let Some(previous) = index.checked_sub(1)
            && let Some(joined) = self.stretches.get(previous).and_then(|previous| previous.joined(&new))
        {
            self.stretches.remove(previous);
            new = joined;
            index = previous;
        }
        self.stretches.insert(index, Arc::new(new));
    }
}

impl Db {
    /// The count as far as it has come.
    pub(crate) fn kept_size(&self) -> KeptHistorySize {
        lock(&self.kept_size).clone()
    }

    /// Counts on, up to a revision that is compacted, flushed and swept. True if the count is complete. Only the thread
    /// that removes value files may call this. Errors: `Io`, `Corrupt`.
    pub(crate) fn advance_kept_size(&self, upto: Revision) -> Result<bool, Error> {
        let _commits = lock(&self.commits);
        let reader = self.reader()?;
        let Some(oldest_by_key) = reader.kept().map(|kept| kept.oldest_retained_by_key(upto)) else { return Ok(true) };

        let mut kept_size = self.kept_size();
        // After a start, a member may not have applied a compaction again that it has swept already.
        kept_size.stretches.retain(|stretch| stretch.upto <= upto);
        for _ in 0..STEP_STRETCHES {
            let Some((behind, upto)) = kept_size.first_hole(oldest_by_key.of_all_keys, upto) else { break };
            kept_size.insert(reader.count_kept_history(&oldest_by_key, behind, upto)?);
        }

        let is_complete = kept_size.first_hole(oldest_by_key.of_all_keys, upto).is_none();
        *lock(&self.kept_size) = kept_size;
        Ok(is_complete)
    }

    /// Stores the count in a commit of its own, if counting it again would take long and the volume has space. True if
    /// it has committed. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn store_kept_size(&self) -> Result<bool, Error> {
        let kept_size = self.kept_size();
        let missing: Vec<_> = kept_size.stored.missing(&kept_size.stretches).collect();
        if missing.iter().map(|stretch| stretch.changes).sum::<usize>() < small!(CountedStretch::SHORT_CHANGES, 8) {
            return Ok(false);
        }

        let bytes: usize = missing.iter().map(|stretch| rows::row_bytes(stretch)).sum();
        match open::reserve(&self.fs, &self.file, &self.backend, 2 * bytes as u64 + COMMIT_BYTES) {
            Err(Error::NoSpace) => return Ok(false),
            reserved => reserved?,
        }
        self.commit_with_kept_size(|txn, meta, kept_size| {
            kept_size.stored.write(txn.redb, &kept_size.stretches, &CountBasis::read(txn.redb, meta)?, usize::MAX)?;
            Ok((*meta, None, true))
        })
    }

    /// Compares each stretch with a walk over its revisions. Returns their number.
    #[cfg(test)]
    pub(crate) fn check_kept_size(&self) -> u64 {
        let _commits = lock(&self.commits);
        let reader = self.reader().expect("a snapshot");
        let stretches = self.kept_size().stretches;
        for stretch in &stretches {
            let oldest_by_key =
                reader.kept().expect("only kept history is counted").oldest_retained_by_key(stretch.upto);
            assert!(stretch.behind >= oldest_by_key.of_all_keys, "{stretch:?} lies below the oldest retained revision");

            let mut walked = Vec::new();
            let mut behind = stretch.behind;
            while behind < stretch.upto {
                let chunk = reader.count_kept_history(&oldest_by_key, behind, stretch.upto).expect("a count");
                behind = chunk.upto;
                walked.extend(chunk.counts);
            }
            let [found, expected] =
                [&stretch.counts, &walked].map(|counts| counts.iter().map(|count| count.bytes).sum::<KeptBytes>());
            assert_eq!(found, expected, "from {} to {}", stretch.behind, stretch.upto);
        }
        stretches.len() as u64
    }

    /// Takes over the count of a database file of which this one is a verified copy. Errors: `Io`, `Corrupt`.
    pub(super) fn take_over_kept_size(&self, original: &Db) -> Result<(), Error> {
        lock(&self.kept_size).stretches = original.kept_size().stretches;
        self.store_kept_size().map(drop)
    }
}
