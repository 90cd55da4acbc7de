//! Keeps the count of the kept history up to date, in memory.
//!
//! The count consists of stretches of revisions. Nothing is ever subtracted: a stretch that has lost versions is
//! counted again, which costs about as much as dropping them did.

use compaction::history::{Demand, NamedBytes, busiest};

use crate::api::error::Error;
use crate::api::history::{HistoryBytes, KeyFloors};
use crate::api::request::{Key, KeyRange};
use crate::api::types::Revision;
use crate::base::{CountedStretch, KeptHistory, Snapshot};
use crate::engine::retention::Encodings;

/// The stretches that one step counts, so that a flush does not wait long for it.
const STEP_STRETCHES: usize = 4;

/// The bytes of kept history, by key prefix.
#[derive(Debug, Default)]
pub(super) struct HistoryTally {
    /// In ascending order. Uncounted revisions may lie between them.
    stretches: Vec<CountedStretch>,
    /// The history that the stretches describe, and how its values were encoded.
    described: Option<(KeptHistory, Encodings)>,
}

impl HistoryTally {
    /// Counts on, up to a revision that is compacted, flushed and swept. True if the count is complete. Errors: `Io`.
    pub(super) fn advance(&mut self, base: &Snapshot, upto: Revision) -> Result<bool, Error> {
        let Some(kept) = base.kept() else {
            *self = HistoryTally::default();
            return Ok(true);
        };
        self.drop_outdated(kept, Encodings::of(base));

        let floors = kept.floors(upto);
        for _ in 0..STEP_STRETCHES {
            if !self.count_first_hole(base, &floors, upto)? {
                return Ok(true);
            }
        }
        Ok(self.first_hole(floors.floor, upto).is_none())
    }

    pub(super) fn bytes(&self) -> HistoryBytes {
        self.stretches.iter().flat_map(|stretch| &stretch.counts).map(|count| count.bytes).sum()
    }

    /// The range with the most bytes of the demanded versions, and the bytes that it loses in the next step.
    pub(super) fn busiest(&self, Demand { versions, bytes, .. }: Demand, busy_gaps: usize) -> (KeyRange, u64) {
        let counts = self.stretches.iter().flat_map(|stretch| &stretch.counts);
        let names = counts.map(|count| NamedBytes {
            name: &count.name,
            is_whole_key: count.is_whole_key,
            bytes: count.bytes.of(versions),
        });
        let busy = busiest(names.filter(|named| named.bytes > 0).collect(), busy_gaps);

        let loss = busy.loss(bytes, self.bytes().of(versions));
        let range_of = if busy.is_whole_key { KeyRange::single } else { KeyRange::prefix };
        (Key::new(busy.name).map_or_else(|_| KeyRange::all(), range_of), loss)
    }

    /// Drops the stretches that a higher floor, a new gap, other settings or new encodings have changed.
    fn drop_outdated(&mut self, kept: &KeptHistory, encodings: Encodings) {
        let Some((before, encoded)) = self.described.replace((kept.clone(), encodings)) else { return };
        let is_recoded = encoded.compresses != encodings.compresses || encoded.has_backlog != encodings.has_backlog;
        if is_recoded || before.policy != kept.policy {
            return self.stretches.clear();
        }

        if encoded.differenced != encodings.differenced {
            self.stretches.retain(|stretch| stretch.upto <= encoded.differenced.min(encodings.differenced));
        }
        self.stretches.retain(|stretch| stretch.behind >= kept.floor);
        for gap in kept.gaps().iter().filter(|gap| !before.gaps().contains(gap)) {
            let from = if gap.is_busy { before.begins_of(&gap.range, gap.lacks()) } else { before.floor };
            self.stretches.retain(|stretch| stretch.upto <= from || stretch.behind >= gap.begins);
        }
    }

    /// The place of the first stretch that is missing, and its revisions as `(behind, upto)`.
    fn first_hole(&self, floor: Revision, upto: Revision) -> Option<(usize, (Revision, Revision))> {
        let begins = [floor.max(Revision::FIRST)].into_iter().chain(self.stretches.iter().map(|stretch| stretch.upto));
        let ends = self.stretches.iter().map(|stretch| stretch.behind).chain([upto]);
        begins.zip(ends).enumerate().find(|(_, (behind, upto))| behind < upto)
    }

    /// Counts one stretch. False if none is missing.
    fn count_first_hole(&mut self, base: &Snapshot, floors: &KeyFloors, upto: Revision) -> Result<bool, Error> {
        let Some((mut place, (mut behind, upto))) = self.first_hole(floors.floor, upto) else { return Ok(false) };
        if let Some(previous) = place.checked_sub(1)
            && self.stretches.get(previous).is_some_and(CountedStretch::is_short)
        {
            behind = self.stretches.remove(previous).behind;
            place = previous;
        }

        self.stretches.insert(place, base.count_history(floors, behind, upto)?);
        Ok(true)
    }
}
