//! Reads changes in revision order, as a watch does: from the database file, then from the frozen memtable, then from
//! the active one.

use std::ops::Bound;
use std::sync::Arc;

use crate::memtable::Memtable;
use crate::model::change::Change;
use crate::model::change_selection::{Candidate, ChangeList, Choice, LoadedChange};
use crate::model::error::Error;
use crate::model::request::KeyRange;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::Sources;

/// The most weight of changes that a selection takes from a memtable under one lock.
const LOCKED_BYTES_MAX: usize = 256 << 10;

impl Sources {
    /// The next changes from the revision `from` up to `upto`: whole revisions, of about `max_bytes`. They all come
    /// from one source, so call again until the result is empty.
    pub(crate) fn changes(&self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        self.changes_cut(RevisionPair { main: from, sub: 0 }, upto, max_bytes, usize::MAX)
    }

    /// Like `changes`, but stops even within a revision once the changes weigh `cut_bytes`, which must be above 0.
    pub(crate) fn changes_cut(
        &self,
        from: RevisionPair,
        upto: Revision,
        max_bytes: usize,
        cut_bytes: usize,
    ) -> Result<Vec<Arc<Change>>, Error> {
        let flushed = self.db.applied().revision;
        if from.main <= flushed {
            let stored = self.db.changes_cut(from, upto.min(flushed), max_bytes, cut_bytes)?;
            if !stored.is_empty() {
                return Ok(stored);
            }
        }

        for memtable in self.frozen.iter().chain(std::iter::once(&self.active)) {
            let changes = memtable.changes(from, upto, max_bytes, cut_bytes);
            if !changes.is_empty() {
                return Ok(changes);
            }
        }
        Ok(Vec::new())
    }

    /// Offers the changes from `from` up to `upto` to `choose`, in order, until it stops the read. Returns those that
    /// it has chosen to load. No other value is read. Errors: `Io`, `Corrupt`.
    pub(crate) fn select_changes(
        &self,
        mut from: RevisionPair,
        upto: Revision,
        choose: &mut dyn FnMut(Candidate<'_>) -> Choice,
    ) -> Result<Vec<LoadedChange>, Error> {
        let mut loaded = Vec::new();
        let flushed = self.db.applied().revision;
        if from.main <= flushed {
            if !self.db.select_changes(from, upto.min(flushed), choose, &mut loaded)? {
                return Ok(loaded);
            }
            from = RevisionPair { main: flushed.next(), sub: 0 };
        }

        // The chunks begin small, because many reads stop after one change.
        let mut chunk_bytes = 2 * Change::OVERHEAD;
        for memtable in self.frozen.iter().chain(std::iter::once(&self.active)) {
            loop {
                let chunk = memtable.changes(from, upto, chunk_bytes, chunk_bytes);
                let Some(last) = chunk.last() else { break };
                from = RevisionPair { sub: last.at.sub + 1, ..last.at };
                chunk_bytes = LOCKED_BYTES_MAX.min(2 * chunk_bytes);

                visited!(chunk.len());
                for change in chunk {
                    match choose(Candidate::of(&change)) {
                        Choice::Load | Choice::LoadWithPrevious => loaded.push(LoadedChange { change, previous: None }),
                        Choice::Skip => {}
                        Choice::Stop => return Ok(loaded),
                    }
                }
            }
        }
        Ok(loaded)
    }

    /// Adds the changes of the keys in `range` from `from` on to `list`, until that is abandoned. Finds them by key,
    /// and reads no value. Errors: `Io`, `Corrupt`.
    pub(crate) fn list_changes(
        &self,
        range: &KeyRange,
        from: RevisionPair,
        list: &mut ChangeList,
    ) -> Result<(), Error> {
        let start = range.start.bytes();
        let end = range.exclusive_end();

        let flushed = self.db.applied().revision;
        if from.main <= flushed {
            self.db.list_changes(start, end.as_deref(), from, list)?;
        }
        for memtable in self.frozen.iter().chain(std::iter::once(&self.active)) {
            if list.upto > flushed {
                list_from(memtable, start, end.as_deref(), from, list);
            }
        }
        Ok(())
    }
}

/// `list_changes` for one memtable. It is locked for one key at a time, because the committer waits for that lock.
fn list_from(memtable: &Memtable, start: &[u8], end: Option<&[u8]>, from: RevisionPair, list: &mut ChangeList) {
    let mut last_key = None;
    while !list.is_abandoned() {
        visited!(1);
        list.spend(2);
        let data = memtable.read();
        let start = last_key.as_deref().map_or(Bound::Included(start), Bound::Excluded);
        let Some((key, changes)) = data.keys.range::<[u8], _>((start, Bound::Unbounded)).next() else { return };
        if end.is_some_and(|end| key >= end) {
            return;
        }

        for change in changes.iter().skip(changes.partition_point(|change| change.at < from)) {
            if change.at.main > list.upto {
                break;
            }
            list.add(change.at, change.weight());
        }
        last_key = Some(key.clone());
    }
}
