//! The memtables: the changes that are in the write-ahead log (WAL), but not yet in the database file.
//!
//! A commit of the database file writes whole pages of its B-trees. Collecting many changes in memory first lets them
//! share those pages, while the WAL makes each change durable with one append.
//!
//! A store has one or two. `apply` adds each change to the *active* memtable. When that is full, the committer (the
//! one thread that applies writes) freezes it and starts a new one. A *flush* then writes the *frozen* memtable to the
//! database file in one commit, together with the WAL position that it has reached. A crash loses both memtables, and
//! the next start rebuilds them by replaying the WAL from that position.
//!
//! A memtable is multi-versioned (MVCC): no version is overwritten. A put adds a version with its version triple
//! (create revision, mod revision, version), and a deletion adds a tombstone. Each is listed twice: by key for reads,
//! and in revision order for watches. A reader ignores the versions above its revision, so it sees a fixed state while
//! the committer adds more.
//!
//! No version is removed from a memtable, not even by a compaction. The memtable is freed as a whole, after its flush,
//! when its last reader is done.
//!
//! A memtable also has the changes to the *small tables*: leases, alarms, users and so on. They are flushed in the same
//! commit, so the database file always has the whole state as some frame of the WAL left it.
//!
//! | file | contains |
//! |---|---|
//! | `bounds.rs` | when a memtable is full |
//! | `cost.rs` | the space that its changes will take in the database file |
//! | `cuts.rs` | splitting it for a nearly full disk |
//! | `key_changes.rs` | the versions of one key |
//! | `replaced.rs` | the space of the versions that its changes have replaced |
//! | `rows.rs` | the rows of the small tables |

mod bounds;
pub(crate) mod cost;
pub(crate) mod cuts;
pub(crate) mod key_changes;
pub(crate) mod replaced;
pub(crate) mod rows;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

pub(crate) use crate::memtable::bounds::Bounds;
use crate::memtable::cuts::Cut;
use crate::memtable::key_changes::KeyChanges;
use crate::memtable::rows::{AlarmRow, Applied, LeaseRow, ValueLocation, WriterRow};
use crate::model::access::Access;
use crate::model::change::Change;
use crate::model::history::HistoryGap;
use crate::model::types::{LeaseId, MemberId, Position, Revision, RevisionPair};

/// The least interval between two marks, in milliseconds. A mark records the wall-clock time of a revision.
pub(crate) const MARK_INTERVAL_MS: u64 = 1000;

/// A memtable. The committer is its only writer, and there may be any number of readers. A reader of the active
/// memtable makes the committer wait, so it holds the lock only to copy a bounded number of entries.
#[derive(Debug, Default)]
pub(crate) struct Memtable {
    data: RwLock<MemtableData>,
}

/// The contents of a memtable: the changes to every table since the previous memtable was frozen.
#[derive(Debug, Default)]
pub(crate) struct MemtableData {
    /// The versions of each key, oldest first. A hash table beside this tree makes puts no faster.
    pub(crate) keys: BTreeMap<Bytes, KeyChanges>,
    /// The same versions, in revision order.
    pub(crate) changes: Vec<Arc<Change>>,
    /// Where the large values lie in the WAL, each with the index of its change in `changes`, in ascending order.
    /// A flush may store such a location instead of copying the value.
    pub(crate) value_locations: Vec<(usize, ValueLocation)>,
    /// The length of each file of the WAL that `value_locations` names.
    pub(crate) segment_lens: BTreeMap<Position, u64>,
    /// The leases that were granted or altered (`Some`), and those that were revoked or expired (`None`).
    pub(crate) leases: BTreeMap<LeaseId, Option<LeaseRow>>,
    /// Every update of `leases`, in order, so that the memtable can be split at one of its `cuts`.
    pub(crate) lease_rows: Vec<(LeaseId, Option<LeaseRow>)>,
    /// Keys attached to (`true`) and detached from (`false`) a lease.
    pub(crate) lease_keys: BTreeMap<(LeaseId, Bytes), bool>,
    /// Alarms raised (`true`) and cleared (`false`).
    pub(crate) alarms: BTreeMap<(MemberId, AlarmRow), bool>,
    /// The last frame of each member that has written one, by which a frame that arrives twice is skipped.
    pub(crate) writers: BTreeMap<MemberId, WriterRow>,
    /// All users and roles, if any of them changed.
    pub(crate) access: Option<Arc<Access>>,
    /// The marks: the revision at each of these wall-clock times, in milliseconds.
    pub(crate) marks: BTreeMap<u64, Revision>,
    /// The key ranges that a `Forget` has excluded from kept history, each up to a revision; see `db/write/sweep.rs`.
    pub(crate) forgotten: Vec<HistoryGap>,
    /// The revision below which a `Forget` of all keys has ended the kept history; 0 if none has.
    pub(crate) erased: Revision,
    /// The revisions that undos have written, in ascending order.
    pub(crate) undos: Vec<Revision>,
    /// The WAL position and the revisions when the memtable was frozen. After its flush, a replay begins there.
    pub(crate) applied: Applied,
    /// The memory that the memtable takes, in bytes. This is what *weight* means below, for a change too.
    pub(crate) weight: usize,
    /// The estimated bytes of pages that the memtable will take in the database file.
    pub(crate) page_bytes: u64,
    /// The estimated disk space that stays reserved for the memtable's deletions until they are flushed.
    pub(crate) reserved_bytes: u64,
    /// The space of the versions that the changes have replaced or deleted. The parts of a split memtable lack it.
    pub(crate) replaced: replaced::ReplacedVersions,
    /// The estimated bytes of the memtable's frames in the WAL, including frames that changed nothing.
    pub(crate) log_bytes: usize,
    /// The points between two frames at which the memtable can be split, oldest first. A nearly full disk takes it in
    /// several smaller flushes.
    pub(crate) cuts: Vec<Cut>,
    /// The value of `weight` at the last cut.
    pub(crate) weight_at_cut: usize,
}

impl MemtableData {
    /// Adds a version. It must be newer than all versions in the memtable, because reads use binary search.
    pub(crate) fn push(&mut self, change: Change) {
        self.push_shared(Arc::new(change));
    }

    /// Like `push`, for a change that has another owner too, such as the memtable that is being split.
    pub(crate) fn push_shared(&mut self, change: Arc<Change>) {
        debug_assert!(
            self.changes.last().is_none_or(|last| last.at < change.at),
            "a change must be newer than all changes in the memtable"
        );

        self.weight += change.weight();
        self.page_bytes += cost::change_bytes(&change);
        self.reserved_bytes += cost::reserved_bytes(&change);

        self.keys.entry(change.key.clone()).or_default().push(change.clone());
        self.changes.push(change);
    }

    /// Records the new state of a lease, or with `None` its end.
    pub(crate) fn set_lease(&mut self, id: LeaseId, row: Option<LeaseRow>) {
        self.weight += SMALL_ROW;
        if row.is_some() {
            self.page_bytes += cost::small_row_bytes(0);
        }
        self.leases.insert(id, row);
        self.lease_rows.push((id, row));
    }

    /// Records that a key is attached to a lease or detached from it.
    pub(crate) fn set_lease_key(&mut self, id: LeaseId, key: &Bytes, attached: bool) {
        self.weight += lease_key_weight(key);
        if attached {
            self.page_bytes += cost::small_row_bytes(key.len());
        }
        self.lease_keys.insert((id, key.clone()), attached);
    }
}

impl Memtable {
    /// Locks the memtable for reading.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, MemtableData> {
        // A poisoned lock is safe to use. A panic can leave only an unpublished revision incomplete, and readers ignore
        // the versions above their revision.
        self.data.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the memtable for writing. Only the committer does that, or the replay at a start.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, MemtableData> {
        self.data.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest version of `key` at or below `at`, which may be a tombstone.
    pub(crate) fn get(&self, key: &[u8], at: RevisionPair) -> Option<Arc<Change>> {
        let data = self.read();
        data.keys.get(key).and_then(|versions| newest(versions, at)).cloned()
    }

    /// The revision pairs of all versions of `key`, oldest first.
    pub(crate) fn revision_pairs_of(&self, key: &[u8]) -> Vec<RevisionPair> {
        self.read().keys.get(key).into_iter().flat_map(|changes| changes.iter()).map(|change| change.at).collect()
    }

    /// The newest version at or below `at` of each key in [start, end), in key order. Visits at most `limit` keys, and
    /// reports where it stopped.
    pub(crate) fn scan(&self, start: &[u8], end: Option<&[u8]>, at: RevisionPair, limit: usize) -> Scanned {
        let data = self.read();
        let mut scanned = Scanned::default();
        let bounds = (Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded));
        // `BTreeMap::range` panics on a reversed range, which a client may ask for.
        if end.is_some_and(|end| end <= start) {
            return scanned;
        }

        for (visited, (key, versions)) in data.keys.range::<[u8], _>(bounds).enumerate() {
            // Keys without a version at `at` count too: the limit bounds how long the committer waits for the lock.
            if visited == limit {
                scanned.horizon = Some(key.clone());
                break;
            }
            visited!(1);
            if let Some(change) = newest(versions, at) {
                scanned.found.push(Arc::clone(change));
            }
        }
        scanned
    }

    /// The first key in [start, end) that passes `test`. The committer waits meanwhile, so the test must end the search
    /// after a bounded number of keys.
    pub(crate) fn find_key(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        mut test: impl FnMut(&[u8]) -> bool,
    ) -> Option<Bytes> {
        let data = self.read();
        let keys = data.keys.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)).map(|(key, _)| key);
        keys.take_while(|key| end.is_none_or(|end| &key[..] < end)).find(|key| test(key)).cloned()
    }

    /// The changes from `from` up to the revision `upto`, in order, for a watch.
    ///
    /// Stops after the revision in which their weight reaches `max_bytes`, and so returns at least one revision. Stops
    /// even within a revision once their weight reaches `cut_bytes`.
    pub(crate) fn changes(
        &self,
        from: RevisionPair,
        upto: Revision,
        max_bytes: usize,
        cut_bytes: usize,
    ) -> Vec<Arc<Change>> {
        let data = self.read();
        let begin = data.changes.partition_point(|change| change.at < from);

        let mut bytes = 0;
        let mut taken: Vec<Arc<Change>> = Vec::new();
        for change in data.changes.iter().skip(begin) {
            let new_revision = taken.last().is_none_or(|last| last.at.main != change.at.main);
            let has_enough = bytes >= cut_bytes || (new_revision && bytes >= max_bytes && !taken.is_empty());
            if change.at.main > upto || has_enough {
                break;
            }
            bytes += change.weight();
            taken.push(change.clone());
        }
        taken
    }

    /// The newest changes below `below`, oldest first. Stops once their weight reaches `max_bytes`, so any limit above
    /// 0 returns at least one.
    pub(crate) fn changes_below(&self, below: RevisionPair, max_bytes: usize) -> Vec<Arc<Change>> {
        let data = self.read();
        let end = data.changes.partition_point(|change| change.at < below);

        let mut bytes = 0;
        let mut taken: Vec<Arc<Change>> = Vec::new();
        for change in data.changes.iter().take(end).rev() {
            if bytes >= max_bytes {
                break;
            }
            bytes += change.weight();
            taken.push(Arc::clone(change));
        }

        taken.reverse();
        taken
    }

    /// The lowest and the highest key that this memtable attaches to a lease or detaches from it.
    pub(crate) fn lease_bounds(&self, lease: LeaseId) -> Vec<Bytes> {
        let data = self.read();
        let end =
            lease.0.checked_add(1).map_or(Bound::Unbounded, |next| Bound::Excluded((LeaseId(next), Bytes::new())));
        let mut rows = data.lease_keys.range((Bound::Included((lease, Bytes::new())), end));
        [rows.next(), rows.next_back()].into_iter().flatten().map(|((_, key), _)| key.clone()).collect()
    }

    /// The keys that this memtable attaches to a lease (`true`) or detaches from it (`false`), in key order. Returns at
    /// most `limit` keys, from `start` on.
    pub(crate) fn lease_keys_from(&self, lease: LeaseId, start: &Bytes, limit: usize) -> Vec<(Bytes, bool)> {
        let data = self.read();
        let bounds = (lease, start.clone())..;
        let rows = data.lease_keys.range(bounds).take_while(|((id, _), _)| *id == lease).take(limit);
        rows.map(|((_, key), attached)| (key.clone(), *attached)).collect()
    }
}

/// The newest of a key's `versions` at or below `at`. They are sorted oldest first.
fn newest(versions: &[Arc<Change>], at: RevisionPair) -> Option<&Arc<Change>> {
    let above = versions.partition_point(|change| change.at <= at);
    above.checked_sub(1).and_then(|index| versions.get(index))
}

/// The result of one bounded scan of a memtable.
#[derive(Debug, Default)]
pub(crate) struct Scanned {
    pub(crate) found: Vec<Arc<Change>>,
    /// The first key that the scan did not visit; `None` if it reached the end of the range.
    pub(crate) horizon: Option<Bytes>,
}

impl From<MemtableData> for Memtable {
    fn from(data: MemtableData) -> Memtable {
        Memtable { data: RwLock::new(data) }
    }
}

/// The memory that a row of a small table takes, in bytes, rounded up.
const SMALL_ROW: usize = 96;

/// The memory of the row that attaches a key to a lease or detaches it, in bytes.
pub(crate) fn lease_key_weight(key: &[u8]) -> usize {
    SMALL_ROW + key.len()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::model::change::ChangeKind;

    /// A memtable with changes at these revision pairs, and the weight of each change. Each has a key of its own.
    fn memtable(revision_pairs: &[(i64, i64)]) -> (Memtable, usize) {
        let memtable = Memtable::default();
        let change = |(main, sub): (i64, i64)| Change {
            key: Bytes::from(format!("{main:03}/{sub}")),
            at: RevisionPair { main: Revision(main), sub },
            kind: ChangeKind::Tombstone,
        };
        revision_pairs.iter().for_each(|at| memtable.write().push(change(*at)));
        (memtable, change((1, 0)).weight())
    }

    fn revision_pairs(changes: &[Arc<Change>]) -> Vec<(i64, i64)> {
        changes.iter().map(|change| (change.at.main.0, change.at.sub)).collect()
    }

    #[test]
    fn changes_come_in_whole_revisions_one_at_least() {
        let (memtable, weight) = memtable(&[(2, 0), (3, 0), (3, 1), (3, 2), (5, 0), (6, 0)]);
        let taken = |from, upto, max| {
            revision_pairs(&memtable.changes(
                RevisionPair { main: Revision(from), sub: 0 },
                Revision(upto),
                max,
                usize::MAX,
            ))
        };
        assert_eq!(taken(1, 9, usize::MAX), [(2, 0), (3, 0), (3, 1), (3, 2), (5, 0), (6, 0)]);
        assert_eq!(taken(3, 5, usize::MAX), [(3, 0), (3, 1), (3, 2), (5, 0)]);
        assert_eq!(taken(3, 9, 0), [(3, 0), (3, 1), (3, 2)]);
        assert_eq!(taken(3, 9, 3 * weight), [(3, 0), (3, 1), (3, 2)]);
        assert_eq!(taken(3, 9, 3 * weight + 1), [(3, 0), (3, 1), (3, 2), (5, 0)]);
        assert_eq!(taken(4, 4, usize::MAX), []);
    }

    #[test]
    fn changes_below_a_revision_pair_come_from_the_end_one_at_least() {
        let (memtable, weight) = memtable(&[(2, 0), (3, 0), (3, 1), (5, 0)]);
        let taken =
            |main, sub, max| revision_pairs(&memtable.changes_below(RevisionPair { main: Revision(main), sub }, max));
        assert_eq!(taken(9, 0, usize::MAX), [(2, 0), (3, 0), (3, 1), (5, 0)]);
        assert_eq!(taken(3, 1, usize::MAX), [(2, 0), (3, 0)]);
        assert_eq!(taken(9, 0, 1), [(5, 0)]);
        assert_eq!(taken(9, 0, weight + 1), [(3, 1), (5, 0)]);
        assert_eq!(taken(2, 0, usize::MAX), []);
    }

    #[test]
    fn a_scan_looks_at_so_many_keys_and_says_where_it_stopped() {
        let (memtable, _) = memtable(&[(2, 0), (3, 0), (4, 0), (5, 0)]);
        let scan = |start: &str, end: Option<&str>, at, limit| {
            let at = RevisionPair::last_of(Revision(at));
            let scanned = memtable.scan(start.as_bytes(), end.map(str::as_bytes), at, limit);
            (revision_pairs(&scanned.found), scanned.horizon)
        };
        assert_eq!(scan("", None, 9, 9), (vec![(2, 0), (3, 0), (4, 0), (5, 0)], None));
        assert_eq!(scan("003", Some("005"), 9, 2), (vec![(3, 0), (4, 0)], None));
        assert_eq!(scan("003", None, 9, 2), (vec![(3, 0), (4, 0)], Some(Bytes::from("005/0"))));
        assert_eq!(scan("", None, 3, 9), (vec![(2, 0), (3, 0)], None));
        assert_eq!(scan("005", Some("003"), 9, 9), (vec![], None));
        assert_eq!(memtable.get(b"004/0", RevisionPair::last_of(Revision(3))), None);
        assert_eq!(memtable.get(b"004/0", RevisionPair { main: Revision(4), sub: 0 }).unwrap().at.main, Revision(4));
    }

    #[test]
    fn a_part_weighs_what_is_in_it_and_knows_the_keys_of_each_lease() {
        let (memtable, weight) = memtable(&[(2, 0), (3, 0)]);
        assert_eq!(memtable.read().weight, 2 * weight);
        let a = Bytes::from("a");
        let b = Bytes::from("bb");
        memtable.write().set_lease(LeaseId(1), None);
        memtable.write().set_lease_key(LeaseId(1), &b, true);
        memtable.write().set_lease_key(LeaseId(1), &a, false);
        memtable.write().set_lease_key(LeaseId(2), &a, true);
        assert_eq!(memtable.read().weight, 2 * weight + 4 * SMALL_ROW + 4);
        assert_eq!(memtable.lease_keys_from(LeaseId(1), &Bytes::new(), 9), [(a.clone(), false), (b, true)]);
        assert_eq!(memtable.lease_keys_from(LeaseId(2), &Bytes::new(), 9), [(a, true)]);
        assert_eq!(memtable.lease_keys_from(LeaseId(3), &Bytes::new(), 9), []);
    }
}
