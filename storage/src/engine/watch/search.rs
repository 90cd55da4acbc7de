//! Finds the changes that are events for the watches of a catch-up step, and loads no others.
//!
//! A *scan* walks the changes in revision order, and skips those of other keys. That is cheap for a watch of a busy
//! range. The *index* lists the changes of the watched keys, and so tells the scan where to jump. That is cheap for a
//! watch of few keys.
//!
//! Neither cost is known in advance, so the two take turns. The search begins to scan. Whenever the rows that it has
//! skipped have grown fourfold, it tries the index, and gives up after half as many rows. So a step costs a small
//! multiple of the cheaper way. For example, a watch of one key skips 16 changes, and then needs one seek.
//!
//! Both ways are slow for a range of many quiet keys. The streams share the result of such a search (`known_events.rs`).

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use crate::engine::shared::View;
use crate::engine::watch::known_events::KnownEvents;
use crate::engine::watch::readers::Readers;
use crate::engine::watch::{Event, STEP_BYTES};
use crate::model::change_selection::{Candidate, ChangeList, Choice, LoadedChange};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// The rows that the scan skips before the first try of the index.
const FIRST_SKIPPED_ROWS: usize = 16;
/// Every try of the index may cost this many rows, which is enough for one key.
const INDEX_ROWS_MIN: usize = 48;
/// A search is spent after skipping this many rows, and as many more for each watch as a try of the index needs.
const SKIPPED_ROWS_MAX: usize = 32 << 10;
/// A skipped change counts as one row for each 256 bytes of its weight, but for no more than a page of them.
const ROW_BYTES: usize = 256;
const PAGE_ROWS: usize = 16;
/// A search is long once it has skipped this many rows for each watch, and this many more for each change it has found.
const LONG_ROWS_PER_WATCH: usize = 256;
const LONG_ROWS_PER_CHANGE: usize = 32;

/// The search of one step.
pub(super) struct ChangeSearch<'a> {
    view: &'a View,
    readers: &'a Readers,
    known: &'a KnownEvents,
    /// Held by a long search that `known` could not answer, until it has recorded its result.
    turn: Option<MutexGuard<'a, ()>>,
    /// Every event below this revision pair was returned.
    next: RevisionPair,
    /// The search ends after this revision. A list from the index may lower it.
    upto: Revision,
    skipped_rows: usize,
    found_changes: usize,
    /// The value of `skipped_rows` at which the index is tried next.
    index_due: usize,
    is_spent: bool,
    /// Once the index has answered: all changes of the watched keys from `next` up to `upto`.
    listed: Option<BTreeMap<RevisionPair, usize>>,
}

impl<'a> ChangeSearch<'a> {
    pub(super) fn new(
        view: &'a View,
        readers: &'a Readers,
        known: &'a KnownEvents,
        from: Revision,
        upto: Revision,
    ) -> ChangeSearch<'a> {
        ChangeSearch {
            view,
            readers,
            known,
            turn: None,
            next: RevisionPair { main: from, sub: 0 },
            upto,
            skipped_rows: 0,
            found_changes: 0,
            index_due: small!(FIRST_SKIPPED_ROWS, 1),
            is_spent: false,
            listed: None,
        }
    }

    /// Ends the search, and shares its result if it was long. `events` has all events of each reader up to `upto`.
    pub(super) fn finish(self, events: &[Vec<Arc<Event>>], upto: Revision) {
        if self.turn.is_none() {
            return;
        }
        for (reader, events) in self.readers.all.iter().zip(events) {
            if reader.takes_part && reader.next <= upto {
                self.known.record(&reader.spec, reader.next, upto, events);
            }
        }
    }

    /// Every event up to this revision was returned.
    pub(super) fn complete_upto(&self) -> Revision {
        Revision(self.next.main.0 - 1)
    }

    pub(super) fn is_done(&self) -> bool {
        self.next.main > self.upto
    }

    /// True if the scan has skipped enough for one step, and the index is no help. It can still go on.
    pub(super) fn is_spent(&self) -> bool {
        self.is_spent && self.listed.is_none()
    }

    fn skipped_rows_max(&self) -> usize {
        small!(SKIPPED_ROWS_MAX, 4) + INDEX_ROWS_MIN * (self.readers.all.len() - 1)
    }

    fn is_long(&self) -> bool {
        let rows = LONG_ROWS_PER_WATCH * self.readers.all.len() + LONG_ROWS_PER_CHANGE * self.found_changes;
        self.skipped_rows >= small!(rows, 1)
    }

    /// The next changes that are events, in order, until they weigh `bytes_max`. There may be fewer, or none, although
    /// the search is not done. Errors: `Io`, `Corrupt`.
    pub(super) fn read(&mut self, bytes_max: usize) -> Result<Vec<LoadedChange>, Error> {
        if self.listed.is_none() && self.skipped_rows >= self.index_due {
            self.try_index()?;
            return Ok(Vec::new());
        }

        let view = self.view;
        let from = self.next;
        let mut bytes = 0;
        let mut stopped_at = None;
        let changes = view.sources.select_changes(from, self.upto, &mut |change| {
            if bytes >= bytes_max || !self.admits(change) {
                stopped_at = Some(change.at);
                return Choice::Stop;
            }

            let mut choice = Choice::Skip;
            self.readers.each_taking(change, |_, reader| {
                if choice != Choice::LoadWithPrevious {
                    choice = reader.choice(change, view.compacted);
                }
            });
            if choice == Choice::Skip {
                self.skipped_rows += (change.weight / ROW_BYTES).clamp(1, PAGE_ROWS);
            } else {
                bytes += change.weight;
            }
            choice
        })?;

        self.found_changes += changes.len();
        self.move_to(stopped_at);
        if self.next == from {
            let reason = format!("change {} of revision {} is in the index, but is missing", from.sub, from.main);
            return Err(Error::corrupt("history", reason));
        }
        Ok(changes)
    }

    /// False if the scan must stop before this change: to jump to the next listed one, or to try the index.
    fn admits(&mut self, change: Candidate<'_>) -> bool {
        let Some(listed) = &mut self.listed else { return self.skipped_rows < self.index_due };
        let is_listed = listed.keys().next() == Some(&change.at);
        if is_listed {
            listed.pop_first();
        }
        is_listed
    }

    /// Moves on to the next listed change, or without a list to where the scan has stopped.
    fn move_to(&mut self, stopped_at: Option<RevisionPair>) {
        let next = self.listed.as_ref().map_or(stopped_at, |listed| listed.keys().next().copied());
        self.next = next.unwrap_or(RevisionPair { main: self.upto.next(), sub: 0 });
    }

    /// Lists the next changes of the watched keys, unless that costs too much.
    fn try_index(&mut self) -> Result<(), Error> {
        let skipped_rows = self.skipped_rows;
        let rows_max = self.skipped_rows_max();
        self.is_spent = skipped_rows >= rows_max;
        // A spent search goes on only to finish its first revision, and must return when it has.
        self.index_due = if self.is_spent { skipped_rows + rows_max } else { rows_max.min(4 * skipped_rows) };

        let is_long = self.is_long();
        // A turn from an earlier try means that the scan since then is news, even if it has now run into a known span.
        let mut is_news = self.turn.is_some();
        let taking_part = self.readers.all.iter().filter(|reader| reader.takes_part);
        if is_long && self.turn.is_none() {
            self.turn = taking_part.clone().next().map(|first| self.known.await_turn(&first.spec.range));
        }

        let mut list =
            ChangeList::new(self.upto, small!(STEP_BYTES, 1), INDEX_ROWS_MIN + skipped_rows.min(rows_max) / 2);
        for reader in taking_part {
            let from = self.next.max(RevisionPair { main: reader.next, sub: 0 });
            if from.main <= list.upto && !(is_long && self.known.list(&reader.spec, from, &mut list)) {
                is_news = true;
                self.view.sources.list_changes(&reader.spec.range, from, &mut list)?;
            }
            if list.is_abandoned() {
                return Ok(());
            }
        }

        if !is_news {
            self.turn = None;
        }

        debug_assert!(list.upto >= self.next.main, "a list keeps its first revision");
        self.upto = list.upto;
        self.listed = Some(list.weights);
        self.move_to(None);
        Ok(())
    }
}
