//! Counts the stored bytes of the kept history by key prefix, for one stretch of revisions at a time.

use std::ops::Bound;

use crate::db::read::retention_target::{tombstone_bytes, version_bytes};
use crate::db::read::successions::{Lookup, Succession, Visit};
use crate::db::{DbReader, Version};
use crate::model::error::Error;
use crate::model::history::{KeptBytes, OldestRetained};
use crate::model::types::{Revision, RevisionPair};

/// A stretch ends with the revision in which it has passed this many changes.
const CHANGES_MAX: usize = 32_000;
/// Keys are told apart by so many bytes.
const NAME_BYTES_MAX: usize = 256;
/// A key or prefix keeps its own count if it has this share of the stretch. Others are added to a shorter prefix.
const NAMED_SHARE: u64 = 64;
/// The revisions that stay uncounted behind a corrupt row.
const SKIPPED_REVISIONS: i64 = 1024;

/// The kept history that is dropped when the oldest retained revision rises from `behind` to `upto`. The deletions at
/// the oldest retained revision itself stay.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CountedStretch {
    pub(crate) behind: Revision,
    pub(crate) upto: Revision,
    pub(crate) changes: usize,
    /// True if corrupt rows went uncounted.
    pub(crate) has_corruption: bool,
    pub(crate) counts: Vec<PrefixCount>,
}

/// The kept history of one key, or of keys with a common prefix that no longer name counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PrefixCount {
    pub(crate) name: Vec<u8>,
    pub(crate) is_whole_key: bool,
    pub(crate) bytes: KeptBytes,
}

/// What the walk has found out about the version before a change.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Replaced {
    Unknown,
    /// The change creates its key, or the rule drops all that it ends.
    Nothing,
    /// The change is a put that replaces a value of this stored length.
    Value(u64),
    /// The change deletes a value of this stored length, and lies above its key's oldest retained revision.
    Deleted(u64),
}

/// Counts the changes of a walk in the order of revisions. The walk begins with the revision `behind` itself, whose
/// deletions belong to the stretch.
#[derive(Debug)]
pub(crate) struct KeptHistoryCounter {
    /// It ends with the last revision that was visited.
    stretch: CountedStretch,
    /// The deletions of that revision.
    deletions: Vec<PrefixCount>,
}

impl CountedStretch {
    /// The changes from which on a stretch is not worth counting again.
    pub(crate) const SHORT_CHANGES: usize = CHANGES_MAX / 8;

    fn empty(behind: Revision) -> CountedStretch {
        CountedStretch { behind, upto: behind, changes: 0, has_corruption: false, counts: Vec::new() }
    }

    /// One stretch that replaces this one and the next, if they belong together.
    ///
    /// A key of a much shorter stretch would lose its name, however often it came. So the next stretch must first grow
    /// to half of this one, by joining those that follow it.
    pub(crate) fn joined(&self, next: &CountedStretch) -> Option<CountedStretch> {
        let changes = self.changes + next.changes;
        let fits = changes <= CHANGES_MAX || self.changes < CountedStretch::SHORT_CHANGES;
        if self.upto != next.behind || !fits || 2 * next.changes < self.changes {
            return None;
        }

        let counts = folded([self.counts.as_slice(), &next.counts].concat());
        let has_corruption = self.has_corruption || next.has_corruption;
        Some(CountedStretch { behind: self.behind, upto: next.upto, changes, has_corruption, counts })
    }
}

impl KeptHistoryCounter {
    pub(crate) fn new(behind: Revision) -> KeptHistoryCounter {
        assert!(behind >= Revision::FIRST, "a stretch behind {behind}");
        KeptHistoryCounter { stretch: CountedStretch::empty(behind), deletions: Vec::new() }
    }

    /// True if the stretch should end before this change.
    pub(crate) fn is_full_before(&self, at: RevisionPair) -> bool {
        let CountedStretch { behind, upto, changes, .. } = self.stretch;
        at.main > upto && upto > behind && changes >= CHANGES_MAX
    }

    /// Counts the next change. It needs its `lookup` unless it lies below its key's oldest retained revision. A corrupt
    /// row counts for nothing: the scrub reports it. Errors: `Io`.
    pub(crate) fn add(
        &mut self,
        db: &DbReader,
        oldest_by_key: &OldestRetained,
        key: &[u8],
        at: RevisionPair,
        replaced: Replaced,
        lookup: Lookup,
    ) -> Result<(), Error> {
        self.reach(at.main);
        self.stretch.changes += 1;

        let ended = match replaced {
            // The previous stretch has counted what its last revision ends, so those values are not read again.
            Replaced::Unknown => lookup.and_then(|found| {
                let is_new = at.main > self.stretch.behind;
                let found = found.map(|(change, previous)| (change, if is_new { previous } else { None }));
                db.ended_by(oldest_by_key, key, at, found)
            }),
            Replaced::Value(len) if at.main > oldest_by_key.complete_from(key) => {
                Ok((KeptBytes { replaced: version_bytes(key, len), deleted: 0 }, 0))
            }
            Replaced::Deleted(len) => {
                Ok((KeptBytes { replaced: 0, deleted: version_bytes(key, len) }, tombstone_bytes(key)))
            }
            Replaced::Value(_) | Replaced::Nothing => return Ok(()),
        };
        match ended {
            Ok((ended, deletion)) => {
                if at.main > self.stretch.behind {
                    add(&mut self.stretch.counts, key, ended);
                }
                add(&mut self.deletions, key, KeptBytes { replaced: 0, deleted: deletion });
            }
            Err(Error::Corrupt { .. }) => self.stretch.has_corruption = true,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Records that all changes before this revision are counted.
    pub(crate) fn reach(&mut self, revision: Revision) {
        if revision > self.stretch.upto {
            self.stretch.counts.append(&mut self.deletions);
            self.stretch.upto = revision;
        }
    }

    /// Ends the stretch, at the end of a revision. The counter goes on with the next one.
    pub(crate) fn cut(&mut self) -> CountedStretch {
        let next = CountedStretch::empty(self.stretch.upto);
        let stretch = std::mem::replace(&mut self.stretch, next);
        CountedStretch { counts: folded(stretch.counts), ..stretch }
    }
}

impl DbReader {
    /// Counts the next stretch after `behind`, which ends at `upto` or earlier. Corrupt rows count for nothing: the
    /// scrub reports them. Errors: `Io`.
    pub(crate) fn count_kept_history(
        &self,
        oldest_by_key: &OldestRetained,
        behind: Revision,
        upto: Revision,
    ) -> Result<CountedStretch, Error> {
        assert!((Revision::FIRST..upto).contains(&behind), "a stretch from {behind} to {upto}");
        let first = RevisionPair { main: behind, sub: 0 };
        let revision_range = (Bound::Included(first), Bound::Included(RevisionPair::last_of(upto)));
        let mut counter = KeptHistoryCounter::new(behind);
        let mut failure = None;

        let is_kept = |at: RevisionPair, key: &[u8]| at.main >= oldest_by_key.of(key);
        let walked = self.each_succession(revision_range, &is_kept, &mut |Visit { at, key, .. }, lookup| {
            if counter.is_full_before(at) {
                return false;
            }
            failure = counter.add(self, oldest_by_key, &key, at, Replaced::Unknown, lookup).err();
            failure.is_none()
        });
        failure.map_or(Ok(()), Err)?;

        match walked {
            Ok(true) => counter.reach(upto),
            Ok(false) => {}
            Err(Error::Corrupt { .. }) => {
                counter.reach(Revision(counter.stretch.upto.0.saturating_add(SKIPPED_REVISIONS)).min(upto));
                counter.stretch.has_corruption = true;
            }
            Err(error) => return Err(error),
        }
        Ok(counter.cut())
    }

    /// The bytes of the next stretch of revisions that are not compacted, and its end. Errors: `Io`.
    pub(crate) fn bytes_replaced(&self, behind: Revision, upto: Revision) -> Result<(u64, Revision), Error> {
        let upto = upto.min(self.applied().revision);
        let from = behind.max(Revision::FIRST);
        if from >= upto {
            return Ok((0, behind));
        }
        let stretch = self.count_kept_history(&OldestRetained::even(from), from, upto)?;
        Ok((sum(&stretch.counts).total(), stretch.upto))
    }

    /// The kept history that ends with the change at `at`, and the bytes of that change if it is a kept deletion.
    fn ended_by(
        &self,
        oldest_by_key: &OldestRetained,
        key: &[u8],
        at: RevisionPair,
        found: Option<Succession>,
    ) -> Result<(KeptBytes, u64), Error> {
        let mut bytes = KeptBytes::default();
        let Some(((_, change), previous)) = found else { return Ok((bytes, 0)) };
        let oldest_retained = oldest_by_key.of(key);
        match change {
            Version::Tombstone => {
                bytes.deleted = if at.main > oldest_retained { self.replaced_bytes(key, previous)? } else { 0 };
                return Ok((bytes, tombstone_bytes(key)));
            }
            Version::Put { version: 2.., .. } if at.main > oldest_by_key.complete_from(key) => {
                bytes.replaced = self.replaced_bytes(key, previous)?;
            }
            Version::Put { .. } => {}
        }
        Ok((bytes, 0))
    }
}

/// One revision may delete millions of keys, so the counts are folded on the way too.
fn add(counts: &mut Vec<PrefixCount>, key: &[u8], bytes: KeptBytes) {
    if bytes.total() == 0 {
        return;
    }
    let name = key.get(..NAME_BYTES_MAX).unwrap_or(key).to_vec();
    counts.push(PrefixCount { is_whole_key: name.len() == key.len(), name, bytes });
    if counts.len() >= 2 * CHANGES_MAX {
        *counts = folded(std::mem::take(counts));
    }
}

/// At most `2 * NAMED_SHARE + 1` counts with the same sum.
fn folded(mut counts: Vec<PrefixCount>) -> Vec<PrefixCount> {
    counts.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let all = sum(&counts);
    let least = KeptBytes { replaced: all.replaced / NAMED_SHARE + 1, deleted: all.deleted / NAMED_SHARE + 1 };

    let mut named = Vec::new();
    let rest = fold(&counts, least, &mut named);
    if rest.total() > 0 {
        named.push(PrefixCount { name: Vec::new(), is_whole_key: false, bytes: rest });
    }
    assert_eq!(sum(&named), all, "folding loses no byte");
    named
}

/// Names the keys and prefixes among the sorted `counts` that reach `least`. Returns the bytes that got no name.
fn fold(counts: &[PrefixCount], least: KeptBytes, named: &mut Vec<PrefixCount>) -> KeptBytes {
    let is_enough = |bytes: KeptBytes| bytes.replaced >= least.replaced || bytes.deleted >= least.deleted;
    let (Some(first), Some(last)) = (counts.first(), counts.last()) else { return KeptBytes::default() };
    let all = sum(counts);
    if !is_enough(all) {
        return all;
    }

    let common = first.name.iter().zip(&last.name).take_while(|(one, other)| one == other).count();
    let is_one_name = first.name == last.name;
    let branches = counts.chunk_by(|one, other| one.name.get(common) == other.name.get(common));
    let bytes = if is_one_name { all } else { branches.map(|branch| fold(branch, least, named)).sum() };
    if !is_enough(bytes) {
        return bytes;
    }

    let is_whole_key = is_one_name && counts.iter().all(|count| count.is_whole_key);
    named.push(PrefixCount { name: first.name.split_at(common).0.to_vec(), is_whole_key, bytes });
    KeptBytes::default()
}

fn sum(counts: &[PrefixCount]) -> KeptBytes {
    counts.iter().map(|count| count.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_keys_keep_their_names_and_light_ones_their_prefix() {
        let mut counts = Vec::new();
        add(&mut counts, b"/secrets/big", KeptBytes { replaced: 900_000, deleted: 0 });
        add(&mut counts, b"/secrets/gone", KeptBytes { replaced: 0, deleted: 7 });
        for nth in 0..100_000 {
            add(&mut counts, format!("/pods/{nth}").as_bytes(), KeptBytes { replaced: 10, deleted: 0 });
        }
        let counts = folded(counts);

        assert!(counts.len() <= 129, "{}", counts.len());
        let keys: Vec<_> = counts.iter().filter(|count| count.is_whole_key).map(|count| &count.name).collect();
        assert_eq!(keys, [b"/secrets/big".as_slice(), b"/secrets/gone"]);
        let pods = counts.iter().filter(|count| count.name.starts_with(b"/pods/"));
        let of_pods: u64 = pods.map(|count| count.bytes.replaced).sum();
        assert!((940_000..=1_000_000).contains(&of_pods), "{of_pods}");
    }
}
