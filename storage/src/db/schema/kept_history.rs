//! Kept history: its oldest retained revision, its gaps and its policy. They are the row `kept` of `meta`.
//! The row `erased` names the last compaction that has dropped it. The row `dropped` is a `KeyCover` of the keys
//! whose foreign values a server's rule has dropped. `rule_progress.rs` has a fourth row.
//!
//! ```text
//! kept  oldest retained i64 · retire cursor i64 · seconds u64 · nanoseconds u32 · has a limit u8 · limit u64 ·
//!       number u64 · skipped prefixes · gaps
//! gap   begins i64 · start · end as on etcd's wire                       (a key is its length u64 and its bytes)
//! erased  revision i64 · milliseconds since 1970 u64
//! ```
//!
//! A stored gap has no field for its kind. The gaps are sorted by kind instead, and a *marker* ends each kind: a gap of
//! all keys that begins at an impossible revision. A marker is left out if no gap precedes it.
//!
//! | in this order | `begins` |
//! |---|---|
//! | the gaps of the kind `EvictedExceptDeletions`, and a marker | `i64::MIN + 1` in the marker |
//! | the gaps of the kind `Evicted`, and a marker | `i64::MIN` in the marker |
//! | the gaps of the kind `Excluded` | |
//! | entries of 0.9.0 that are no gaps; they are read and discarded | `i64::MIN + 2` |
//!
//! Flush and sweep take the oldest retained revision from this row, so it is durable before a version below it is
//! dropped. The row has the policy too: a program that opens the directory without naming one drops no kept history.

use std::time::Duration;

use bytes::Bytes;
use redb::{ReadableTable, WriteTransaction};

use super::features::Feature;
use super::meta::Meta;
use super::meta_rows::{read_optional_row, read_row, remove_row, write_row};
use super::rule_progress::RuleProgress;
use super::tables::META;
use super::transaction::DbTxn;
use crate::db::Db;
use crate::db::file::errors::InTable;
use crate::memtable::MemtableData;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::history::{
    DroppedKeys, GAPS_MAX, GapKind, HistoryErasure, HistoryGap, HistoryPolicy, OldVersions, OldestRetained, SweepRule,
};
use crate::model::request::{Key, KeyRange, RangeEnd};
use crate::model::types::Revision;

const NAME: &str = "kept";
const RULE: &str = "rule";
const ERASED: &str = "erased";
const DROPPED: &str = "dropped";
const END_OF_EVICTED_GAPS: Revision = Revision(i64::MIN);
const END_OF_GAPS_WITH_DELETIONS: Revision = Revision(i64::MIN + 1);
const NO_GAP: Revision = Revision(i64::MIN + 2);

/// The versions that the database file keeps below the compacted revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeptHistory {
    pub(crate) policy: HistoryPolicy,
    /// Never decreases, and never exceeds a compacted revision that is in the WAL.
    pub(crate) oldest_retained: Revision,
    /// The cursor of the sweep's retire pass. It runs ahead of the oldest retained revision, up to the compacted one.
    pub(crate) retire_cursor: Revision,
    /// Sorted by kind, as they are stored. The excluded ones are forgotten ranges and prefixes that are skipped no
    /// longer, oldest first.
    gaps: Vec<HistoryGap>,
    /// `None` until a server gives its rule.
    pub(crate) rule: Option<RuleProgress>,
    pub(crate) dropped: DroppedKeys,
    pub(crate) erasure: Option<HistoryErasure>,
}

impl KeptHistory {
    /// The row after a change of the policy. No version comes back: each key keeps its oldest retained revision.
    pub(crate) fn with_policy(old: Option<&KeptHistory>, policy: HistoryPolicy, compacted: Revision) -> KeptHistory {
        let OldestRetained { of_all_keys: oldest_retained, mut gaps } =
            old.map_or(OldestRetained::even(compacted), |old| old.oldest_retained_by_key(compacted));
        let is_skipped = |range: &KeyRange| policy.skip.iter().any(|skip| KeyRange::prefix(skip.clone()) == *range);
        gaps.retain(|gap| gap.begins > oldest_retained && !is_skipped(&gap.range));

        let rule = old.and_then(|old| old.rule);
        let erasure = old.and_then(|old| old.erasure);
        let dropped = old.map(|old| old.dropped.clone()).unwrap_or_default();
        KeptHistory { policy, oldest_retained, retire_cursor: Revision(0), gaps, rule, dropped, erasure }
    }

    /// How far the sweep has applied this rule.
    pub(crate) fn rule_cursor(&self, rule: &SweepRule) -> Revision {
        self.rule.unwrap_or_default().cursor_of(rule)
    }

    pub(crate) fn raise_oldest_retained(&mut self, to: Revision) {
        self.oldest_retained = self.oldest_retained.max(to);
        self.gaps.retain(|gap| gap.begins > self.oldest_retained);
        self.dropped.expire(self.oldest_retained);
    }

    /// Adds gaps, and sends the retire cursor back to sweep them. Reports each join to the transaction.
    pub(crate) fn forget(&mut self, txn: &DbTxn<'_>, gaps: &[HistoryGap]) {
        gaps.iter().for_each(|gap| self.add_forgotten(gap));

        // A gap that was merely dropped would pass for keys that never existed.
        while self.gaps.len() > GAPS_MAX
            && let Some(joined) = self.narrowest_join()
        {
            self.add_forgotten(&joined);
            txn.joined_gaps.borrow_mut().push(joined);
        }
    }

    /// Adds a gap, in place of the forgotten ones that it covers.
    fn add_forgotten(&mut self, new: &HistoryGap) {
        if new.range == KeyRange::all() {
            return self.raise_oldest_retained(new.begins);
        }

        let swept = self.forgotten_below(&new.range);
        let begins = new.begins.max(swept);
        let is_prefix = new.range == KeyRange::prefix(new.range.start.clone());
        self.gaps.retain(|gap| {
            let is_within = is_prefix && stem(&gap.range).starts_with(new.range.start.bytes());
            gap.is_evicted() || gap.begins > begins || !(is_within || gap.range == new.range)
        });
        if begins > self.oldest_retained {
            self.retire_cursor = self.retire_cursor.min(swept);
            self.gaps.push(HistoryGap::excluded(new.range.clone(), begins));
        }
    }

    /// One gap for the two forgotten ranges with the longest common prefix.
    fn narrowest_join(&self) -> Option<HistoryGap> {
        let forgotten = self.gaps.iter().filter(|gap| !gap.is_evicted());
        let mut stems: Vec<(Bytes, Revision)> = forgotten.map(|gap| (stem(&gap.range), gap.begins)).collect();
        stems.sort_unstable();

        let joins = stems.iter().zip(stems.iter().skip(1));
        let joins = joins.map(|(one, next)| (common_prefix(&one.0, &next.0), one.1.max(next.1)));
        let (prefix, begins) = joins.max_by_key(|(prefix, _)| prefix.len())?;
        Some(HistoryGap::excluded(Key::new(prefix).map_or_else(|_| KeyRange::all(), KeyRange::prefix), begins))
    }

    /// The revision below which exactly this range is forgotten already, or else the oldest retained revision.
    pub(crate) fn forgotten_below(&self, range: &KeyRange) -> Revision {
        let own = self.gaps.iter().filter(|gap| !gap.is_evicted() && gap.range == *range);
        own.map(|gap| gap.begins).fold(self.oldest_retained, Revision::max)
    }

    /// Adds the gap of a key or prefix whose versions are evicted already, in place of the evicted gaps that it covers.
    pub(crate) fn add_evicted(&mut self, new: HistoryGap) {
        let is_covered = |gap: &HistoryGap| {
            gap.is_evicted() && covers(&new.range, &gap.range) && gap.begins <= new.begins && gap.lacks() <= new.lacks()
        };
        self.gaps.retain(|gap| !is_covered(gap));
        let index = self.gaps.partition_point(|gap| gap.lacks() < new.lacks());
        self.gaps.insert(index, new);
    }

    /// A compaction has reached this revision, or the row could not name it.
    pub(crate) fn known_compacted(&self) -> Revision {
        let evicted = self.gaps.iter().filter(|gap| gap.is_evicted()).map(|gap| gap.begins);
        let ruled = self.rule.unwrap_or_default().cursor;
        evicted.fold(self.oldest_retained.max(self.retire_cursor).max(ruled), Revision::max)
    }

    pub(crate) fn gaps(&self) -> &[HistoryGap] {
        &self.gaps
    }

    pub(crate) fn evicted_gaps(&self) -> usize {
        self.gaps.iter().filter(|gap| gap.is_evicted()).count()
    }

    /// The revision below which these versions of a key or prefix are expired or evicted.
    pub(crate) fn begins_of(&self, range: &KeyRange, versions: OldVersions) -> Revision {
        let covering =
            self.gaps.iter().filter(|gap| gap.is_evicted() && gap.lacks() >= versions && covers(&gap.range, range));
        covering.map(|gap| gap.begins).fold(self.oldest_retained.max(Revision::FIRST), Revision::max)
    }

    /// The oldest retained revision of each key at a compacted revision.
    pub(crate) fn oldest_retained_by_key(&self, compacted: Revision) -> OldestRetained {
        let skipped = |prefix: &Key| HistoryGap::excluded(KeyRange::prefix(prefix.clone()), compacted);
        let gaps = self.gaps.iter().cloned().chain(self.policy.skip.iter().map(skipped));
        OldestRetained { of_all_keys: self.oldest_retained, gaps: gaps.collect() }
    }

    pub(crate) fn read(
        table: &impl ReadableTable<&'static [u8], &'static [u8]>,
        meta: &Meta,
    ) -> Result<Option<KeptHistory>, Error> {
        if !meta.features.has(Feature::KeptHistory) {
            return Ok(None);
        }
        let rule = read_optional_row(table, RULE, RuleProgress::decode)?;
        let erasure = read_optional_row(table, ERASED, |fields| {
            Ok(HistoryErasure { below: Revision(fields.i64()?), time_ms: fields.u64()? })
        })?;
        let dropped = read_optional_row(table, DROPPED, DroppedKeys::decode)?.unwrap_or_default();
        Ok(Some(KeptHistory { rule, dropped, erasure, ..read_row(table, NAME, KeptHistory::decode)? }))
    }

    pub(crate) fn read_in(txn: &WriteTransaction, meta: &Meta) -> Result<Option<KeptHistory>, Error> {
        KeptHistory::read(&txn.open_table(META).in_table("meta")?, meta)
    }

    /// Reads the row, if the database file keeps history, and stores in it what a memtable has forgotten.
    pub(crate) fn store_memtable(
        txn: &DbTxn<'_>,
        meta: &Meta,
        memtable: &MemtableData,
    ) -> Result<Option<KeptHistory>, Error> {
        let Some(mut kept) = KeptHistory::read_in(txn.redb, meta)? else { return Ok(None) };
        if memtable.erased > kept.oldest_retained || !memtable.forgotten.is_empty() {
            kept.raise_oldest_retained(memtable.erased);
            kept.forget(txn, &memtable.forgotten);
            kept.write(txn.redb)?;
        }
        Ok(Some(kept))
    }

    pub(crate) fn write(&self, txn: &WriteTransaction) -> Result<(), Error> {
        let table = &mut txn.open_table(META).in_table("meta")?;
        if let Some(rule) = self.rule {
            write_row(table, RULE, |out| rule.encode(out))?;
            write_row(table, DROPPED, |out| self.dropped.encode(out))?;
        }
        if let Some(HistoryErasure { below, time_ms }) = self.erasure {
            write_row(table, ERASED, |out| out.extend([below.0.to_be_bytes(), time_ms.to_be_bytes()].as_flattened()))?;
        }
        write_row(table, NAME, |out| self.encode(out))
    }

    /// The payload of the row `kept`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let HistoryPolicy { retention, bytes_max, skip } = &self.policy;
        out.extend([self.oldest_retained.0, self.retire_cursor.0].into_iter().flat_map(i64::to_be_bytes));
        out.extend(retention.as_secs().to_be_bytes());
        out.extend(retention.subsec_nanos().to_be_bytes());
        out.push(bytes_max.is_some().into());
        out.extend([bytes_max.unwrap_or(0), skip.len() as u64].into_iter().flat_map(u64::to_be_bytes));
        skip.iter().for_each(|prefix| push_bytes(out, prefix.bytes()));

        let (evicted, excluded) = self.gaps.split_at(self.evicted_gaps());
        let (with_deletions, without) = evicted.split_at(evicted.partition_point(HistoryGap::keeps_deletions));
        let marker = |gaps: &[HistoryGap], end| (!gaps.is_empty()).then(|| HistoryGap::excluded(KeyRange::all(), end));
        let first_marker = marker(with_deletions, END_OF_GAPS_WITH_DELETIONS);
        let second_marker = marker(evicted, END_OF_EVICTED_GAPS);
        let gaps = with_deletions.iter().chain(&first_marker).chain(without).chain(&second_marker).chain(excluded);
        for HistoryGap { range, begins, .. } in gaps {
            out.extend(begins.0.to_be_bytes());
            push_bytes(out, range.start.bytes());
            match &range.end {
                RangeEnd::SingleKey => push_bytes(out, &[]),
                RangeEnd::Open => push_bytes(out, &[0]),
                RangeEnd::Before(end) => push_bytes(out, end),
            }
        }
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Result<KeptHistory, Error> {
        let oldest_retained = Revision(fields.i64()?);
        let retire_cursor = Revision(fields.i64()?);
        let retention = Duration::from_secs(fields.u64()?).saturating_add(Duration::from_nanos(fields.u32()?.into()));
        let bytes_max = (fields.u8()? != 0).then_some(fields.u64()?);
        let skip = (0..fields.u64()?).map(|_| read_key(fields)).collect::<Result<_, _>>()?;
        let mut gaps: Vec<HistoryGap> = Vec::new();
        while !fields.is_empty() {
            let begins = Revision(fields.i64()?);
            let range = KeyRange::from_wire(read_key(fields)?, read_bytes(fields)?);
            match begins {
                END_OF_GAPS_WITH_DELETIONS => assign_kind(&mut gaps, GapKind::EvictedExceptDeletions),
                END_OF_EVICTED_GAPS => assign_kind(&mut gaps, GapKind::Evicted),
                NO_GAP => {}
                _ => gaps.push(HistoryGap::excluded(range, begins)),
            }
        }
        let policy = HistoryPolicy { retention, bytes_max, skip };
        let dropped = DroppedKeys::default();
        Ok(KeptHistory { policy, oldest_retained, retire_cursor, gaps, rule: None, dropped, erasure: None })
    }
}

/// Gives a marker's kind to the gaps since the previous marker. They were decoded as excluded ones.
fn assign_kind(gaps: &mut [HistoryGap], kind: GapKind) {
    for gap in gaps {
        if gap.kind == GapKind::Excluded {
            gap.kind = kind;
        }
    }
}

/// True if one key or prefix includes all of another.
fn covers(outer: &KeyRange, inner: &KeyRange) -> bool {
    let is_below = outer.end != RangeEnd::SingleKey && inner.start.bytes().starts_with(outer.start.bytes());
    outer == inner || *outer == KeyRange::all() || (is_below && *inner != KeyRange::all())
}

/// A prefix of all keys in the range.
fn stem(range: &KeyRange) -> Bytes {
    let start = range.start.bytes();
    match &range.end {
        RangeEnd::SingleKey => start.clone(),
        _ if *range == KeyRange::prefix(range.start.clone()) => start.clone(),
        RangeEnd::Before(end) => common_prefix(start, end),
        RangeEnd::Open => Bytes::new(),
    }
}

fn common_prefix(one: &Bytes, other: &[u8]) -> Bytes {
    one.slice(..one.iter().zip(other).take_while(|(one, other)| one == other).count())
}

fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u64).to_be_bytes());
    out.extend_from_slice(bytes);
}

fn read_bytes(fields: &mut Fields<'_>) -> Result<Bytes, Error> {
    fields.u64().and_then(|len| fields.take(len)).map(Bytes::copy_from_slice)
}

fn read_key(fields: &mut Fields<'_>) -> Result<Key, Error> {
    Key::new(read_bytes(fields)?).map_err(|_| Error::corrupt("meta", "the kept history names an empty key"))
}

impl Db {
    /// Writes or removes the row in one durable commit. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn set_kept(&self, kept: Option<&KeptHistory>) -> Result<(), Error> {
        self.commit(|txn, before| {
            match kept {
                Some(kept) => kept.write(txn.redb)?,
                None => {
                    let table = &mut txn.redb.open_table(META).in_table("meta")?;
                    [NAME, RULE, DROPPED, ERASED].into_iter().try_for_each(|name| remove_row(table, name))?;
                }
            }
            let meta = Meta { features: before.features.with(Feature::KeptHistory, kept.is_some()), ..*before };
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}
