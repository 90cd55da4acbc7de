//! Plans a step of the retire pass: reads each version that has become kept history, and decides how it is stored.
//!
//! One walk serves four purposes, so that a compaction reads each page once:
//!
//! - A server's rule may drop the version or its value (`fates.rs`).
//! - With compression, a version that stays becomes a delta (`deltas.rs`).
//! - The walk learns the final size of each version, so it also counts the kept history.
//! - Its visits are those from which `sweep.rs` deletes and moves rows.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use bytes::Bytes;

use crate::db::read::history_count::{CountedStretch, KeptHistoryCounter, Replaced};
use crate::db::read::successions::{Succession, Visit};
use crate::db::read::values::ValueCursor;
use crate::db::schema::layout::{self, Encoding, Row};
use crate::db::usage::worst_sweep_bytes;
use crate::db::{Db, DbReader, IndexValue, Version};
use crate::model::error::Error;
use crate::model::history::{DroppedKeys, HistoryGap, OldestRetained, SweepRule};
use crate::model::types::{Revision, RevisionPair};

/// A step ends when it has read this share of the cache. Its commit then finds the pages there, beside those that it
/// writes.
const CACHE_SHARE: u64 = 3;
/// With a tiny cache, a step still reads this much.
const STEP_BYTES_MIN: u64 = 4 << 20;

/// What one step of the retire pass writes.
#[derive(Debug, Default)]
pub(super) struct RetireStep {
    /// The changes up to this revision have been visited.
    pub(super) reached: Revision,
    /// True if the step ended before the compacted revision.
    pub(super) is_cut_short: bool,
    /// In the order of `each_succession`. They include the revision at which the previous step ended.
    pub(super) visits: Vec<Visit>,
    /// The visited puts that create their key or join its row of `index`. The sweep has no row to move for them.
    pub(super) ending_no_row: Vec<RevisionPair>,
    /// The new rows of versions that become deltas, and of deltas whose source loses its value.
    pub(super) deltas: BTreeMap<RevisionPair, Vec<Row>>,
    pub(super) whole_values: BTreeMap<RevisionPair, Vec<Row>>,
    /// The puts that lose their value, with their keys.
    pub(super) without_value: BTreeMap<RevisionPair, Vec<u8>>,
    /// The keys that lose all versions before a visit.
    pub(super) drops: HashMap<Vec<u8>, RevisionPair>,
    pub(super) dropped: DroppedKeys,
    /// The gaps that a provisional rule leaves.
    pub(super) gaps: Vec<HistoryGap>,
    /// The kept history of the visited revisions, once the step is written.
    pub(super) counted: Vec<CountedStretch>,
    /// Set if the step changes more than it has counted: the count above this revision is out of date.
    pub(super) recount_from: Option<Revision>,
    /// The most disk space that the step takes.
    pub(super) worst_bytes: u64,
}

/// The walk that plans a step. It changes nothing.
pub(super) struct Review<'a> {
    pub(super) db: &'a DbReader,
    pub(super) oldest_by_key: &'a OldestRetained,
    /// The revision up to which the pass may go.
    pub(super) upto: Revision,
    pub(super) step: RetireStep,
    read_bytes: u64,
    /// The values of the current change and of the version before it. The rule and the delta need the same two.
    values: Vec<(RevisionPair, Bytes, Option<Encoding>)>,
    /// The change under review.
    current: RevisionPair,
    /// The cursors for the values of the changes, and for those of the versions that they end.
    new_values: ValueCursor<'a>,
    old_values: ValueCursor<'a>,
}

impl Db {
    /// Plans a step from the revision `behind` towards `upto`, of about `changes_max` changes. Errors: `Io`, `Corrupt`.
    pub(super) fn plan_retire_step(
        &self,
        db: &DbReader,
        oldest_by_key: &OldestRetained,
        behind: Revision,
        upto: Revision,
        rule: Option<&SweepRule>,
        changes_max: usize,
    ) -> Result<RetireStep, Error> {
        let step = RetireStep { reached: behind, ..RetireStep::default() };
        let mut review = Review {
            db,
            oldest_by_key,
            upto,
            step,
            read_bytes: 0,
            values: Vec::new(),
            current: RevisionPair::last_of(behind),
            new_values: db.value_cursor(),
            old_values: db.value_cursor(),
        };
        review.walk(rule, changes_max, STEP_BYTES_MIN.max(self.cache_bytes as u64 / CACHE_SHARE))?;
        let mut step = review.step;

        // On a full disk the sweep must go on, so these versions stay whole.
        let new_rows = step.deltas.values().chain(step.whole_values.values()).flatten();
        let new_bytes: usize = new_rows.map(|(_, row)| row.len()).sum();
        step.worst_bytes = worst_sweep_bytes(changes_max + step.deltas.len(), self.size_bytes()) + 2 * new_bytes as u64;
        match self.free_bytes()?.checked_sub(step.worst_bytes) {
            Some(spare) => self.backend.allow_ahead(spare),
            None => {
                step.deltas.clear();
                step.recount_from.get_or_insert(behind);
            }
        }
        Ok(step)
    }
}

impl Review<'_> {
    /// Visits the changes from the revision `step.reached` on, in whole revisions.
    fn walk(&mut self, rule: Option<&SweepRule>, changes_max: usize, bytes_max: u64) -> Result<(), Error> {
        let Review { db, oldest_by_key, .. } = *self;
        let behind = self.step.reached;
        let first = RevisionPair { main: behind, sub: 0 };
        let revision_range = (Bound::Included(first), Bound::Included(RevisionPair::last_of(self.upto)));
        let mut counter = KeptHistoryCounter::new(behind);
        let mut changes = 0;
        let mut failure = None;

        let is_kept = |at: RevisionPair, key: &[u8]| at.main >= oldest_by_key.of(key);
        let is_done = db.each_succession(revision_range, &is_kept, &mut |visit, lookup| {
            let at = visit.at;
            if at.main > self.step.reached && (changes >= changes_max || self.read_bytes >= bytes_max) {
                return false;
            }
            if counter.is_full_before(at) {
                self.step.counted.push(counter.cut());
            }
            if at.main > behind {
                changes += 1;
                self.step.reached = at.main;
                self.read_bytes += visit.key.len() as u64;
            }

            // The versions of a corrupt row stay as they are, and the scrub reports it.
            let replaced = match &lookup {
                Ok(Some(succession)) => self.review(rule, &visit, succession, behind),
                Ok(None) | Err(_) => Ok(Replaced::Unknown),
            };
            failure = replaced.and_then(|left| counter.add(db, oldest_by_key, &visit.key, at, left, lookup)).err();
            self.step.visits.push(visit);
            failure.is_none()
        })?;
        failure.map_or(Ok(()), Err)?;

        self.step.is_cut_short = !is_done;
        if is_done {
            self.step.reached = self.upto;
        }
        counter.reach(self.step.reached);
        self.step.counted.push(counter.cut());
        Ok(())
    }

    /// Decides about the version that one change ends, and returns what is left of it. Errors: `Io`.
    fn review(
        &mut self,
        rule: Option<&SweepRule>,
        visit: &Visit,
        succession: &Succession,
        behind: Revision,
    ) -> Result<Replaced, Error> {
        let ((at, change), previous) = succession;
        self.current = *at;
        self.values.clear();

        // The previous step has decided about its last revision, except for what a watch from there needed.
        let is_new = at.main > behind;
        let was_watched = visit.tombstone && previous.as_ref().is_none_or(|(previous, _)| previous.main == at.main);
        let left = match rule {
            Some(rule) if is_new || was_watched => match self.apply_rule(rule, visit, succession) {
                Err(Error::Corrupt { .. }) => None,
                other => other?,
            },
            _ => None,
        };
        if !is_new || at.main <= self.oldest_by_key.of(&visit.key) {
            return Ok(left.unwrap_or(Replaced::Unknown));
        }

        if let Version::Put { version, value, .. } = change {
            if let IndexValue::InChanges(len) = value
                && self.values.iter().all(|(read, ..)| read != at)
            {
                // The walk has passed the pages of this value.
                self.read_bytes += len;
            }
            if *version == 1 || !layout::begins_row(change) {
                self.step.ending_no_row.push(*at);
            }
        }
        Ok(match left {
            Some(left) => left,
            None if self.db.compression().is_on => self.plan_delta(&visit.key, succession),
            None => Replaced::Unknown,
        })
    }

    /// The value of the put at `at`. Errors: `Io`, `Corrupt`.
    pub(super) fn value(&mut self, at: RevisionPair, stored: &IndexValue) -> Result<Bytes, Error> {
        if let IndexValue::Inline(value) = stored {
            return Ok(value.clone());
        }
        if let Some((_, value, _)) = self.values.iter().find(|(read, ..)| *read == at) {
            return Ok(value.clone());
        }

        let cursor = if at == self.current { &mut self.new_values } else { &mut self.old_values };
        let (value, encoding) = cursor.read(at)?;
        self.read_bytes += value.len() as u64;
        if self.values.len() < 2 {
            self.values.push((at, value.clone(), encoding));
        }
        Ok(value)
    }

    /// The encoding of the put at `at`. Errors: `Io`, `Corrupt`.
    pub(super) fn encoding(&self, at: RevisionPair) -> Result<Option<Encoding>, Error> {
        match self.values.iter().find(|(read, ..)| *read == at) {
            Some((_, _, encoding)) => Ok(*encoding),
            None => self.db.encoding_at(at),
        }
    }
}
