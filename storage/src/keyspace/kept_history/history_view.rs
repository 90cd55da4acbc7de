//! Reads the kept history: any revision from the oldest retained one on, compacted or not.

use std::collections::BinaryHeap;
use std::ops::RangeInclusive;
use std::ops::{Bound, RangeBounds};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

use crate::db::Tombstones;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::kept_history::unswept::{KeyFate, RuleInView};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::history::{HistoryGap, OldestRetained};
use crate::model::permit::ReadPermit;
use crate::model::reply::KeyValue;
use crate::model::request::{At, KeyRange};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::time::StoreTime;
use crate::mvcc::apply::txn::check_at;
use crate::mvcc::read::times::SharedTime;
use crate::mvcc::read::{FoundVersion, Sources};

/// The keys that are read under one lock of a memtable.
const STEP_KEYS: usize = 1024;
/// The keys that `skip_unwanted` passes in the database file, and in each memtable under one lock.
const SKIPPED_KEYS_MAX: usize = 8192;

/// The kept history at one moment. It keeps pages of the database file in use: take a new view for each task.
///
/// Its reads block on the disk, and may fail with `Io` or `Corrupt`. They fail with `Stopped` once the keyspace is
/// closed; a view does not keep it open.
#[derive(Debug)]
pub struct HistoryView {
    pub(super) keyspace: Keyspace,
    pub(super) sources: Sources,
    retained: OldestRetained,
    /// `None` in a library, and until a server's rule applies.
    pub(super) rule: Option<RuleInView>,
    oldest_retained_if_quiet: Revision,
    current: Revision,
    bytes_max: u64,
    time: StoreTime,
    /// The last answer of `time_of`. A search takes dozens of reads, and a listing asks for neighbouring revisions.
    last_time: Mutex<Option<SharedTime>>,
    /// The last value that was read from `changes`. The version before it may be a delta from it.
    last_value: Mutex<Option<(RevisionPair, Bytes)>>,
}

/// A put or a deletion, without its value. Only the view that found it can fetch the value.
#[derive(Clone, Debug)]
pub struct PastVersion {
    found: FoundVersion,
    /// True if the version may have ended at or below the compacted revision, so that a server's rule decides about it.
    may_be_old: bool,
}

impl PastVersion {
    /// The key.
    pub fn key(&self) -> &Bytes {
        self.found.key()
    }

    /// The revision pair of this version.
    pub fn place(&self) -> RevisionPair {
        self.found.revision_pair()
    }

    /// True for a deletion.
    pub fn is_deletion(&self) -> bool {
        self.found.is_tombstone()
    }

    /// The length of the value.
    pub fn value_len(&self) -> usize {
        self.found.numbers().value_len
    }

    /// The key and its numbers. A deletion has only `mod_revision`.
    pub fn without_value(&self) -> KeyValue {
        self.found.without_value()
    }
}

impl Keyspace {
    /// A view of the kept history. Without `keep_history` its oldest retained revision is the compacted revision. Only
    /// skipped and forgotten keys lack versions above that revision.
    pub fn history(&self) -> HistoryView {
        let mut view = self.server().uneven_history();
        view.retained.of_all_keys = view.oldest_retained_of_all();
        view.retained.gaps.retain(|gap| gap.begins > view.retained.of_all_keys);
        view
    }
}

impl ServerHandle<'_> {
    /// The same, as far back as any key has kept history. When space is short, the keys that change most lose their
    /// kept history first. Reads below [`HistoryView::oldest_retained_of_all`] leave those keys out, so ask
    /// [`HistoryView::gaps`] for them. A gap that [keeps its deletions](HistoryGap::keeps_deletions) still shows those,
    /// and the version before each.
    pub fn uneven_history(self) -> HistoryView {
        let head = self.0.inner.shared.published();
        let mut retained = head
            .retention
            .kept()
            .map_or(OldestRetained::even(head.compacted), |kept| kept.oldest_retained_by_key(head.compacted));
        retained.gaps.extend(head.sources.memtables().flat_map(|memtable| memtable.read().forgotten.clone()));
        retained.of_all_keys = retained.of_all_keys.max(head.retention.erased()).max(Revision::FIRST);
        retained.gaps.retain(|gap| gap.begins > retained.of_all_keys);

        let progress = head.retention.rule_progress().unwrap_or_default();
        let rule = head.retention.version_rule().map(|given| RuleInView {
            cursor: progress.cursor_of(&given),
            compacted: head.compacted,
            drops_upto: given.drops_upto,
            rule: given.rule,
        });
        HistoryView {
            keyspace: self.0.unowned(),
            sources: head.sources.clone(),
            oldest_retained_if_quiet: retained.of_all_keys,
            retained,
            rule,
            current: head.revision,
            time: head.time,
            last_time: Mutex::new(None),
            last_value: Mutex::new(None),
            bytes_max: head.retention.bytes_max(head.disk.steady_limit()),
        }
    }
}

impl HistoryView {
    /// The oldest retained revision: the lowest that this view can read.
    pub fn oldest_retained(&self) -> Revision {
        self.retained.of_all_keys
    }

    /// The lowest revision at which no key has lost its kept history to an eviction.
    pub fn oldest_retained_of_all(&self) -> Revision {
        self.retained
            .gaps
            .iter()
            .filter(|gap| gap.is_evicted())
            .map(|gap| gap.begins)
            .fold(self.oldest_retained(), Revision::max)
    }

    /// The oldest retained revision of `uneven_history`.
    pub fn oldest_retained_if_quiet(&self) -> Revision {
        self.oldest_retained_if_quiet
    }

    /// The time from which on the kept history is there if it begins at this revision, in milliseconds since 1970. For
    /// a revision without a time it is the first known time; `None` if there is none.
    pub fn time_since(&self, revision: Revision) -> Result<Option<u64>, Error> {
        self.keyspace.while_open(|| self.sources.time_since(revision))
    }

    /// The lowest revision at which this key can be read.
    pub fn oldest_retained_of(&self, key: &[u8]) -> Revision {
        self.retained.complete_from(key)
    }

    /// The revision of the store.
    pub fn current(&self) -> Revision {
        self.current
    }

    /// The bytes of old versions in the database file, and the limit for the compacted ones among them.
    pub fn bytes(&self) -> (u64, u64) {
        (self.sources.db.old_bytes(), self.bytes_max)
    }

    /// The test whether a server's undo has written a revision. A server remembers some thousands of undos.
    pub fn undo_test(&self) -> Result<impl Fn(Revision) -> bool, Error> {
        let flushed = self.keyspace.while_open(|| self.sources.db.undo_marks())?;
        Ok(move |revision| {
            flushed.contains(revision)
                || self.sources.memtables().any(|memtable| memtable.read().undos.binary_search(&revision).is_ok())
        })
    }

    /// The gaps that meet a range.
    pub fn gaps(&self, range: &KeyRange) -> impl Iterator<Item = &HistoryGap> {
        let meets = |other: &KeyRange| range.contains(other.start.bytes()) || other.contains(range.start.bytes());
        self.retained.gaps.iter().filter(move |gap| meets(&gap.range))
    }

    /// Checks that a revision can be read. Errors: `Compacted`, with the oldest retained revision; `Future`; `Stopped`.
    pub fn check(&self, revision: Revision) -> Result<(), Error> {
        self.keyspace.check_open()?;
        check_at(At::Revision(revision.0), self.oldest_retained(), self.current)
    }

    /// The revision at a time, in milliseconds since 1970. It has no change after that time, and may lack those of the
    /// second before. `None` if no time is known that early, or if [the clock was wrong](Self::undated_at) then.
    pub fn revision_at(&self, time_ms: u64) -> Result<Option<Revision>, Error> {
        if self.awaits_correction() {
            return self.keyspace.check_open().map(|()| None);
        }
        self.keyspace.while_open(|| self.sources.reached_at(time_ms, self.current))
    }

    /// The revisions that the store may have had at a time for which its clock has turned out to be wrong, or at which a
    /// replica missed changes. `None` for any other time. For a few seconds after the clock is set back, that concerns
    /// all times.
    pub fn undated_at(&self, time_ms: u64) -> Result<Option<RangeInclusive<Revision>>, Error> {
        if self.awaits_correction() {
            return self.keyspace.check_open().map(|()| Some(self.oldest_retained()..=self.current));
        }
        self.keyspace.while_open(|| self.sources.undated_at(time_ms, self.current))
    }

    fn awaits_correction(&self) -> bool {
        self.time.awaits_correction(self.keyspace.inner.shared.clock.latest_wall_ms())
    }

    /// The time of a revision, up to a second early; `None` if it is not known, as for imported revisions.
    pub fn time_of(&self, revision: Revision) -> Result<Option<u64>, Error> {
        self.keyspace.while_open(|| {
            let mut last = self.last_time.lock().unwrap_or_else(PoisonError::into_inner);
            match &*last {
                Some(known) if known.revisions.contains(&revision) => Ok(known.time_ms),
                _ => Ok(last.insert(self.sources.shared_time_of(revision, self.current)?).time_ms),
            }
        })
    }

    /// The newest version of a key at or below a revision pair, unless that version ended below the key's oldest
    /// retained revision.
    pub fn get(&self, key: &[u8], at: RevisionPair) -> Result<Option<PastVersion>, Error> {
        self.keyspace.while_open(|| {
            let found = self.sources.get(key, at.min(RevisionPair::last_of(self.current)))?;
            found.map_or(Ok(None), |found| self.readable(found, at.main))
        })
    }

    /// `get` for about `limit` keys of a range, in key order. Also returns the key to go on from, unless the range is
    /// done. Errors: as `check`.
    pub fn scan(
        &self,
        range: &KeyRange,
        at: Revision,
        limit: usize,
    ) -> Result<(Vec<PastVersion>, Option<Bytes>), Error> {
        self.check(at)?;
        let end = range.exclusive_end();

        self.keyspace.while_open(|| {
            let last = RevisionPair::last_of(at);
            let chunk =
                self.sources.scan_with(range.start.bytes(), end.as_deref(), last, Tombstones::All, limit.max(1))?;
            let mut readable = Vec::with_capacity(chunk.found.len());
            for found in chunk.found {
                readable.extend(self.readable(found, at)?);
            }
            Ok((readable, chunk.next))
        })
    }

    /// Passes the first keys of a range for as long as they are not `wanted`, which is cheaper than a `scan` at `at`.
    /// Returns the key to go on from, unless the range is done. That key is wanted, or ends a step of bounded work.
    /// Errors: as `check`.
    pub fn skip_unwanted(
        &self,
        range: &KeyRange,
        at: Revision,
        wanted: &dyn Fn(&[u8]) -> bool,
    ) -> Result<Option<Bytes>, Error> {
        self.check(at)?;
        let start = range.start.bytes();
        let end = range.exclusive_end();
        let step = || {
            let mut passed = 0;
            move |key: &[u8]| {
                passed += 1;
                passed > SKIPPED_KEYS_MAX || wanted(key)
            }
        };

        self.keyspace.while_open(|| {
            let mut next = self.sources.db.find_key(start, end.as_deref(), RevisionPair::last_of(at), step())?;
            for memtable in self.sources.memtables() {
                next = memtable.find_key(start, next.as_deref().or(end.as_deref()), step()).or(next);
            }
            Ok(next)
        })
    }

    /// Hides what may not be true at `at`, where `found` is the newest stored version.
    fn readable(&self, found: FoundVersion, at: Revision) -> Result<Option<PastVersion>, Error> {
        // In a gap, the key may have lived again after a deletion that is still stored.
        let may_be_outdated =
            found.is_tombstone() && found.revision_pair().main < at && at < self.oldest_retained_of(found.key());
        if may_be_outdated { Ok(None) } else { self.retained(found, at) }
    }

    /// Hides versions that are stored only until the sweep arrives. `found` is the newest version at `at`.
    fn retained(&self, found: FoundVersion, at: Revision) -> Result<Option<PastVersion>, Error> {
        let oldest_retained = self.retained.of(found.key());
        let pair = found.revision_pair();
        let at_oldest_retained = || self.sources.get(found.key(), RevisionPair::last_of(oldest_retained));
        let stays = pair.main >= oldest_retained
            || !found.is_tombstone()
                && (at > oldest_retained || at_oldest_retained()?.is_some_and(|seen| seen.revision_pair() == pair));
        if !stays {
            return Ok(None);
        }

        // A put that is still visible above the compacted revision is no old version, so the rule leaves it alone.
        let rule = self.rule.as_ref().filter(|rule| pair.main < rule.compacted);
        let rule = rule.filter(|rule| at <= rule.compacted || found.is_tombstone());
        if let Some(rule) = rule
            && self.fate_of_key(rule, found.key())?.drops(pair)
        {
            return Ok(None);
        }
        Ok(Some(PastVersion { found, may_be_old: rule.is_some() }))
    }

    /// What the sweep has yet to do with the old versions of a key.
    fn fate_of_key(&self, rule: &RuleInView, key: &[u8]) -> Result<KeyFate, Error> {
        rule.fate_of_key(&self.sources, &self.keyspace.inner.unswept_keys, key, self.retained.of(key))
    }

    /// A version with its value. The versions of a key are cheapest newest first. Errors: `Compacted` if a server has kept
    /// the version without its value.
    pub fn fetch(&self, version: &PastVersion) -> Result<KeyValue, Error> {
        let PastVersion { found: version, may_be_old } = version;
        self.keyspace.while_open(|| {
            let found = self.key_value(version)?;
            if let Some(rule) = &self.rule
                && *may_be_old
                && !version.is_tombstone()
                && !rule.keeps(&self.sources, version, &found.value, self.fate_of_key(rule, version.key())?)?
            {
                return Err(Error::value_not_kept(version.revision_pair().main, rule.compacted));
            }
            Ok(found)
        })
    }

    fn key_value(&self, version: &FoundVersion) -> Result<KeyValue, Error> {
        let Some(at) = version.value_in_changes() else { return self.sources.key_value(version) };
        let known = lock(&self.last_value).take();
        let value = self.sources.db.value_beside(at, known)?;
        *lock(&self.last_value) = Some((at, value.clone()));
        Ok(KeyValue { value, ..version.without_value() })
    }

    /// The first `limit` revision pairs within `revision_range` at which `wanted` keys of a range changed, with those keys.
    /// `get` tells whether a version is still readable. Walks all versions of the range, but no value. Errors: those of
    /// `permit`.
    pub fn places(
        &self,
        range: &KeyRange,
        wanted: &dyn Fn(&[u8]) -> bool,
        revision_range: (Bound<RevisionPair>, Bound<RevisionPair>),
        newest_first: bool,
        limit: usize,
        permit: &dyn ReadPermit,
    ) -> Result<Vec<(RevisionPair, Bytes)>, Error> {
        self.places_by_kind(range, &|key, _| wanted(key), revision_range, newest_first, limit, permit)
    }

    /// Like `places`, but `wanted` also learns whether the version is a deletion.
    pub fn places_by_kind(
        &self,
        range: &KeyRange,
        wanted: &dyn Fn(&[u8], bool) -> bool,
        revision_range: (Bound<RevisionPair>, Bound<RevisionPair>),
        newest_first: bool,
        limit: usize,
        permit: &dyn ReadPermit,
    ) -> Result<Vec<(RevisionPair, Bytes)>, Error> {
        self.keyspace.while_open(|| {
            let rank = |at: RevisionPair| {
                if newest_first { RevisionPair { main: Revision(-at.main.0), sub: -at.sub } } else { at }
            };
            let mut first = BinaryHeap::<(RevisionPair, Vec<u8>)>::new();
            let mut meet = |key: &[u8], at: RevisionPair, is_deletion: bool| {
                let is_new = first.len() < limit;
                let counts = revision_range.contains(&at) && at.main <= self.current && wanted(key, is_deletion);
                if counts && is_new {
                    first.push((rank(at), key.to_vec()));
                } else if counts && let Some(mut last) = first.peek_mut().filter(|last| rank(at) < last.0) {
                    last.0 = rank(at);
                    key.clone_into(&mut last.1);
                }
                permit.go_on(if counts && is_new { key.len() + size_of::<(RevisionPair, Bytes)>() } else { 0 })
            };
            let start = range.start.bytes();
            let end = range.exclusive_end();
            self.sources
                .db
                .each_version(start, end.as_deref(), &mut |key, version| meet(key, version.at, version.tombstone))?;
            for memtable in self.sources.memtables() {
                let mut next = Some(start.clone());
                while let Some(start) = next {
                    let scanned = memtable.scan(&start, end.as_deref(), RevisionPair::MAX, STEP_KEYS);
                    for newest in &scanned.found {
                        let versions = memtable.revision_pairs_of(&newest.key).into_iter();
                        for change in versions.filter_map(|at| memtable.get(&newest.key, at)) {
                            meet(&newest.key, change.at, change.is_tombstone())?;
                        }
                    }
                    next = scanned.horizon;
                }
            }
            Ok(first.into_sorted_vec().into_iter().map(|(at, key)| (rank(at), key.into())).collect())
        })
    }

    /// Visits the first `limit` changes of all keys within `revision_range`, in the order of revisions. `get` tells whether a
    /// version is still readable. Returns the revision pair of the last change, unless there were fewer.
    pub fn changes_in_order(
        &self,
        revision_range: (Bound<RevisionPair>, Bound<RevisionPair>),
        newest_first: bool,
        limit: usize,
        visit: &mut dyn FnMut(RevisionPair, &[u8]),
    ) -> Result<Option<RevisionPair>, Error> {
        self.keyspace.while_open(|| {
            let mut left = limit;
            let mut last = None;
            let mut meet = |at: RevisionPair, key: &[u8]| {
                if left > 0 && at.main <= self.current {
                    visit(at, key);
                    left -= 1;
                    last = Some(at);
                }
                left > 0
            };
            // `None` stands for the database file, which has the oldest changes.
            let mut sources: Vec<_> = self.sources.memtables().map(Some).chain([None]).collect();
            if !newest_first {
                sources.reverse();
            }
            for source in sources {
                let goes_on = match source {
                    None => self
                        .sources
                        .db
                        .each_in_order(revision_range, newest_first, &mut |at, owner| meet(at, &owner.key))?,
                    Some(part) => {
                        let changes = &part.read().changes;
                        let begin = changes
                            .partition_point(|change| !(revision_range.0, Bound::Unbounded).contains(&change.at));
                        let end =
                            changes.partition_point(|change| (Bound::Unbounded, revision_range.1).contains(&change.at));
                        let mut within =
                            changes.get(begin..end).unwrap_or_default().iter().map(|change| (change.at, &change.key));
                        let meet = |(at, key): (RevisionPair, &Bytes)| meet(at, key);
                        if newest_first { within.rev().all(meet) } else { within.all(meet) }
                    }
                };
                if !goes_on {
                    break;
                }
            }
            Ok(last.filter(|_| left == 0))
        })
    }

    /// The key that changed at a revision pair, if that version is still stored.
    pub fn key_at(&self, at: RevisionPair) -> Result<Option<Bytes>, Error> {
        let mut found = None;
        let revision_range = (Bound::Included(at), Bound::Included(at));
        self.changes_in_order(revision_range, true, 1, &mut |_, key| found = Some(Bytes::copy_from_slice(key)))?;
        Ok(found)
    }

    /// The last revision that replaced or deleted a version in a range; `None` if the range has no old version.
    pub fn last_replaced(&self, range: &KeyRange, permit: &dyn ReadPermit) -> Result<Option<Revision>, Error> {
        self.keyspace.while_open(|| {
            let mut next = Some(range.start.bytes().clone());
            let end = range.exclusive_end();
            let mut last = None;
            while let Some(start) = next {
                permit.go_on(0)?;
                let current = RevisionPair::last_of(self.current);
                let chunk = self.sources.scan_with(&start, end.as_deref(), current, Tombstones::All, STEP_KEYS)?;
                for found in chunk.found {
                    let main = found.revision_pair().main;
                    let before = Revision(main.0 - 1);
                    if Some(main) > last
                        && let Some(older) = self.sources.get(found.key(), RevisionPair::last_of(before))?
                        && self.retained(older, before)?.is_some()
                    {
                        last = Some(main);
                    }
                }
                next = chunk.next;
            }
            Ok(last)
        })
    }
}
