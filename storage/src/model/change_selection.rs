//! How a reader selects stored changes before their values are loaded: one by one, or from a list made by key.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::change::Change;
use crate::model::types::{Revision, RevisionPair};

/// What is known of a change without its value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) at: RevisionPair,
    pub(crate) key: &'a [u8],
    pub(crate) is_tombstone: bool,
    /// The change's weight, or slightly more.
    pub(crate) weight: usize,
}

impl Candidate<'_> {
    pub(crate) fn of(change: &Change) -> Candidate<'_> {
        Candidate { at: change.at, key: &change.key, is_tombstone: change.is_tombstone(), weight: change.weight() }
    }
}

/// What a read does with a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Load,
    /// Load the version that the change replaces too, if it is at hand. The change must lie above the compacted revision.
    LoadWithPrevious,
    Skip,
    /// The read ends before this change.
    Stop,
}

/// A change that was chosen.
#[derive(Debug)]
pub(crate) struct LoadedChange {
    pub(crate) change: Arc<Change>,
    /// The key's version at the preceding revision, if that was asked for and was at hand. `None` says nothing.
    pub(crate) previous: Option<Arc<Change>>,
}

/// The oldest changes of some keys. They arrive in any order, so a full list drops its newest revision to make room.
#[derive(Debug)]
pub(crate) struct ChangeList {
    /// The list has every added change up to this revision, and none above it.
    pub(crate) upto: Revision,
    /// The weight of each change.
    pub(crate) weights: BTreeMap<RevisionPair, usize>,
    bytes: usize,
    bytes_max: usize,
    rows_left: usize,
}

impl ChangeList {
    /// A list of changes that weigh at most `bytes_max`, or are one revision. Making it may cost `rows_max` rows.
    pub(crate) fn new(upto: Revision, bytes_max: usize, rows_max: usize) -> ChangeList {
        ChangeList { upto, weights: BTreeMap::new(), bytes: 0, bytes_max, rows_left: rows_max }
    }

    /// Two watches may list one change, and one source only estimates its weight. The first weight counts.
    pub(crate) fn add(&mut self, at: RevisionPair, weight: usize) {
        if at.main > self.upto {
            return;
        }
        if self.weights.contains_key(&at) {
            return self.spend(1);
        }

        self.weights.insert(at, weight);
        self.bytes += weight;
        while let Some(oldest) = self.weights.keys().next().map(|at| at.main)
            && let Some(newest) = self.weights.last_entry()
            && newest.key().main > oldest
            && (self.bytes > self.bytes_max || newest.key().main > self.upto)
        {
            self.upto = Revision(newest.key().main.0 - 1);
            self.bytes -= newest.remove();
            self.spend(1);
        }
    }

    /// Drops the changes from `revision` on, and takes no more of them.
    pub(crate) fn end_before(&mut self, revision: Revision) {
        self.upto = self.upto.min(Revision(revision.0 - 1));
        self.bytes -= self.weights.split_off(&RevisionPair { main: revision, sub: 0 }).values().sum::<usize>();
    }

    /// Records work that costs as much as visiting so many rows.
    pub(crate) fn spend(&mut self, rows: usize) {
        self.rows_left = self.rows_left.saturating_sub(rows);
    }

    /// True if the list has cost too much. It may then lack changes, and must not be used.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.rows_left == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_is_added_again_with_another_weight_counts_once() {
        let at = |main| RevisionPair { main: Revision(main), sub: 0 };
        let mut list = ChangeList::new(Revision(9), 100, usize::MAX);
        list.add(at(5), 10);
        list.add(at(5), 14);
        list.end_before(Revision(5));
        assert_eq!(list.bytes, 0);

        list.add(at(2), 50);
        list.add(at(3), 50);
        assert_eq!((list.upto, list.weights.len()), (Revision(4), 2));
    }
}
