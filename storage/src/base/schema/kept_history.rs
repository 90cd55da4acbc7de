//! Kept history: its oldest retained revision, its gaps and its policy. They are the row `kept` of `meta`.
//!
//! ```text
//! kept  oldest retained i64 · gaps swept i64 · seconds u64 · nanoseconds u32 · has a limit u8 · limit u64 ·
//!       number u64 · skipped prefixes · gaps
//! gap   begins i64 · start · end as on etcd's wire                       (a key is its length u64 and its bytes)
//! ```
//!
//! The gaps of busy keys come first, and end with a gap that begins at the lowest number. Earlier releases drop that
//! mark, and treat the gaps before it as forgotten keys. The busy gaps that keep their deletions come before the other
//! busy gaps, and end with a mark at the next number. Earlier releases drop that mark too, and then no longer show
//! those deletions.
//!
//! Flush and sweep take the oldest retained revision from this row, so it is durable before a version below it is
//! dropped. The row has the policy too: a program that opens the directory without naming one drops no kept history.

use std::time::Duration;

use bytes::Bytes;
use redb::{ReadableTable, WriteTransaction};

use super::features::Feature;
use super::meta::Meta;
use super::meta_rows::{read_row, remove_row, write_row};
use super::tables::META;
use crate::api::error::Error;
use crate::api::fields::Fields;
use crate::api::history::{HistoryGap, HistoryPolicy, OldVersions, OldestRetained};
use crate::api::request::{Key, KeyRange, RangeEnd};
use crate::api::types::Revision;
use crate::base::Base;
use crate::base::file::errors::InTable;

const NAME: &str = "kept";
/// A flush compares each key with every gap. Beyond this number, all keys lose their history up to the oldest one.
const GAPS_MAX: usize = 256;
const END_OF_BUSY_GAPS: Revision = Revision(i64::MIN);
const END_OF_GAPS_WITH_DELETIONS: Revision = Revision(i64::MIN + 1);

/// The versions that base keeps below the compacted revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeptHistory {
    pub(crate) policy: HistoryPolicy,
    /// Never decreases, and never exceeds a compacted revision that is in the WAL.
    pub(crate) oldest_retained: Revision,
    /// The second cursor of the sweep. It runs ahead of the oldest retained revision, and visits only skipped and
    /// forgotten keys.
    pub(crate) gaps_swept: Revision,
    /// Busy ranges; then forgotten ranges and prefixes that are skipped no longer, oldest first.
    gaps: Vec<HistoryGap>,
}

impl KeptHistory {
    /// The row after a change of the policy. No version comes back: each key keeps its oldest retained revision.
    pub(crate) fn with_policy(old: Option<&KeptHistory>, policy: HistoryPolicy, compacted: Revision) -> KeptHistory {
        let OldestRetained { of_all_keys: oldest_retained, mut gaps } =
            old.map_or(OldestRetained::even(compacted), |old| old.oldest_retained_by_key(compacted));
        let is_skipped = |range: &KeyRange| policy.skip.iter().any(|skip| KeyRange::prefix(skip.clone()) == *range);
        gaps.retain(|gap| gap.begins > oldest_retained && !is_skipped(&gap.range));
        KeptHistory { policy, oldest_retained, gaps_swept: Revision(0), gaps }
    }

    pub(crate) fn raise_oldest_retained(&mut self, to: Revision) {
        self.oldest_retained = self.oldest_retained.max(to);
        self.gaps.retain(|gap| gap.begins > self.oldest_retained);
    }

    /// Adds gaps, and sends the second cursor back to sweep them. Each replaces the older gap of its range.
    pub(crate) fn forget(&mut self, gaps: &[HistoryGap]) {
        for gap in gaps {
            if gap.range == KeyRange::all() {
                self.raise_oldest_retained(gap.begins);
            } else if gap.begins > self.forgotten_below(&gap.range) {
                self.gaps_swept = self.gaps_swept.min(self.forgotten_below(&gap.range));
                self.gaps.retain(|old| old.is_busy || old.range != gap.range);
                self.gaps.push(gap.clone());
            }
        }

        // A gap that is merely dropped would pass for keys that never existed.
        while self.gaps.len() > GAPS_MAX
            && let Some(oldest) = self.gaps.iter().map(|gap| gap.begins).min()
        {
            self.raise_oldest_retained(oldest);
        }
    }

    /// The revision below which exactly this range is forgotten already, or else the oldest retained revision.
    pub(crate) fn forgotten_below(&self, range: &KeyRange) -> Revision {
        let own = self.gaps.iter().filter(|gap| !gap.is_busy && gap.range == *range);
        own.map(|gap| gap.begins).fold(self.oldest_retained, Revision::max)
    }

    /// Adds the gap of a busy key or prefix whose versions are gone already. It replaces the busy gaps that it covers.
    pub(crate) fn add_busy_gap(&mut self, new: HistoryGap) {
        let is_covered = |gap: &HistoryGap| {
            gap.is_busy && covers(&new.range, &gap.range) && gap.begins <= new.begins && gap.lacks() <= new.lacks()
        };
        self.gaps.retain(|gap| !is_covered(gap));
        let index = self.gaps.partition_point(|gap| gap.lacks() < new.lacks());
        self.gaps.insert(index, new);
    }

    /// A compaction has reached this revision, or the row could not name it.
    pub(crate) fn known_compacted(&self) -> Revision {
        let busy = self.gaps.iter().filter(|gap| gap.is_busy).map(|gap| gap.begins);
        busy.fold(self.oldest_retained.max(self.gaps_swept), Revision::max)
    }

    pub(crate) fn gaps(&self) -> &[HistoryGap] {
        &self.gaps
    }

    pub(crate) fn busy_gaps(&self) -> usize {
        self.gaps.iter().filter(|gap| gap.is_busy).count()
    }

    /// The revision below which a busy key or prefix has none of these versions.
    pub(crate) fn begins_of(&self, range: &KeyRange, versions: OldVersions) -> Revision {
        let covering =
            self.gaps.iter().filter(|gap| gap.is_busy && gap.lacks() >= versions && covers(&gap.range, range));
        covering.map(|gap| gap.begins).fold(self.oldest_retained.max(Revision::FIRST), Revision::max)
    }

    /// The oldest retained revision of each key at a compacted revision.
    pub(crate) fn oldest_retained_by_key(&self, compacted: Revision) -> OldestRetained {
        let skipped = |prefix: &Key| HistoryGap::new(KeyRange::prefix(prefix.clone()), compacted);
        let gaps = self.gaps.iter().cloned().chain(self.policy.skip.iter().map(skipped));
        OldestRetained { of_all_keys: self.oldest_retained, gaps: gaps.collect() }
    }

    pub(crate) fn read(
        table: &impl ReadableTable<&'static [u8], &'static [u8]>,
        meta: &Meta,
    ) -> Result<Option<KeptHistory>, Error> {
        meta.features.has(Feature::KeptHistory).then(|| read_row(table, NAME, KeptHistory::decode)).transpose()
    }

    pub(crate) fn read_in(txn: &WriteTransaction, meta: &Meta) -> Result<Option<KeptHistory>, Error> {
        KeptHistory::read(&txn.open_table(META).in_table("meta")?, meta)
    }

    /// Reads the row, if base keeps history, and stores a gap for each of the `forgotten` ranges in it.
    pub(crate) fn store_forgotten(
        txn: &WriteTransaction,
        meta: &Meta,
        forgotten: &[HistoryGap],
    ) -> Result<Option<KeptHistory>, Error> {
        let Some(mut kept) = KeptHistory::read_in(txn, meta)? else { return Ok(None) };
        if !forgotten.is_empty() {
            kept.forget(forgotten);
            kept.write(txn)?;
        }
        Ok(Some(kept))
    }

    pub(crate) fn write(&self, txn: &WriteTransaction) -> Result<(), Error> {
        write_row(&mut txn.open_table(META).in_table("meta")?, NAME, |out| self.encode(out))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let HistoryPolicy { retention, bytes_max, skip } = &self.policy;
        out.extend([self.oldest_retained.0, self.gaps_swept.0].into_iter().flat_map(i64::to_be_bytes));
        out.extend(retention.as_secs().to_be_bytes());
        out.extend(retention.subsec_nanos().to_be_bytes());
        out.push(bytes_max.is_some().into());
        out.extend([bytes_max.unwrap_or(0), skip.len() as u64].into_iter().flat_map(u64::to_be_bytes));
        skip.iter().for_each(|prefix| push_bytes(out, prefix.bytes()));
        let (busy, others) = self.gaps.split_at(self.busy_gaps());
        let (with_deletions, without) = busy.split_at(busy.partition_point(|gap| gap.keeps_deletions));
        let mark = |gaps: &[HistoryGap], end| (!gaps.is_empty()).then(|| HistoryGap::new(KeyRange::all(), end));
        let first_mark = mark(with_deletions, END_OF_GAPS_WITH_DELETIONS);
        let second_mark = mark(busy, END_OF_BUSY_GAPS);
        let gaps = with_deletions.iter().chain(&first_mark).chain(without).chain(&second_mark).chain(others);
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
        let gaps_swept = Revision(fields.i64()?);
        let retention = Duration::from_secs(fields.u64()?).saturating_add(Duration::from_nanos(fields.u32()?.into()));
        let bytes_max = (fields.u8()? != 0).then_some(fields.u64()?);
        let skip = (0..fields.u64()?).map(|_| read_key(fields)).collect::<Result<_, _>>()?;
        let mut gaps: Vec<HistoryGap> = Vec::new();
        while !fields.is_empty() {
            let begins = Revision(fields.i64()?);
            let range = KeyRange::from_wire(read_key(fields)?, read_bytes(fields)?);
            match begins {
                END_OF_GAPS_WITH_DELETIONS => gaps.iter_mut().for_each(|gap| gap.keeps_deletions = true),
                END_OF_BUSY_GAPS => gaps.iter_mut().for_each(|gap| gap.is_busy = true),
                _ => gaps.push(HistoryGap::new(range, begins)),
            }
        }
        Ok(KeptHistory { policy: HistoryPolicy { retention, bytes_max, skip }, oldest_retained, gaps_swept, gaps })
    }
}

/// True if one key or prefix includes all of another.
fn covers(outer: &KeyRange, inner: &KeyRange) -> bool {
    let is_below = outer.end != RangeEnd::SingleKey && inner.start.bytes().starts_with(outer.start.bytes());
    outer == inner || *outer == KeyRange::all() || (is_below && *inner != KeyRange::all())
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

impl Base {
    /// Writes or removes the row in one durable commit. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn set_kept(&self, kept: Option<&KeptHistory>) -> Result<(), Error> {
        self.commit(|txn, before| {
            match kept {
                Some(kept) => kept.write(txn.redb)?,
                None => remove_row(&mut txn.redb.open_table(META).in_table("meta")?, NAME)?,
            }
            let meta = Meta { features: before.features.with(Feature::KeptHistory, kept.is_some()), ..*before };
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}
