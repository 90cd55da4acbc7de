//! The first pass of a salvage: finds the intact versions, the missing ones, and the keys that must be left out.

use std::iter::Peekable;

use super::rebuilt_index::RebuiltKind;
use super::sort::{SortRecord, Sorted};
use super::*;
use crate::db::schema::chunk_check::ChunkCheck;
use crate::db::schema::kept_index::Partition;
use crate::db::schema::layout::{ChangeValue, Stored};
use crate::model::change::{Change, ChangeKind};

/// The result of joining `index` and `changes`. Uses memory only for corrupt versions and for sorting.
#[derive(Debug, Default)]
pub(super) struct Join {
    pub(super) lost: Vec<Lost>,
    /// Versions that are not copied, each with its key and a description of the loss.
    pub(super) bad: BTreeMap<RevisionPair, (Bytes, String)>,
    /// The keys in `changes` of rows that belong to no version.
    pub(super) stale: BTreeSet<RevisionPair>,
    /// Versions that are copied although a field is lost.
    pub(super) hollow: Hollow,
    /// Versions found only in `changes`.
    alone: BTreeMap<RevisionPair, RebuiltKind>,
    pub(super) rebuilt: Rebuilt,
    /// Rows of `changes` reconstructed from `index`.
    pub(super) made: BTreeMap<RevisionPair, (Vec<u8>, Vec<u8>)>,
    /// Keys that lost their newest version so far, with that version's revision pair.
    missing: BTreeMap<Bytes, RevisionPair>,
    /// Keys that may have had a newer version in an unreadable range.
    doubtful: BTreeSet<Bytes>,
    /// Every version is there.
    pub(super) whole: bool,
    /// The highest revision met.
    pub(super) newest: Revision,
    good: u64,
    index: Index,
    /// The sum of all rows of `changes`. Altered rows count too, because their stored checksum is usually intact.
    sum: Sum,
    /// The version being read chunk by chunk, if `index` has it and it is intact so far.
    open: Option<(JoinEntry, ChunkCheck)>,
    /// The end of the current unreadable range of `changes`; `Some(None)` if it reaches the end of the table.
    hole: Option<Option<Vec<u8>>>,
}

type Hole = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The findings of the walk over `index`.
#[derive(Debug, Default)]
struct Index {
    sum: Sum,
    /// Unreadable ranges; a bound of `None` is the start or end of the table.
    holes: Vec<Hole>,
    altered: BTreeSet<Vec<u8>>,
    /// The keys whose newest row may have lain in a hole.
    behind_holes: BTreeSet<Bytes>,
    /// True if the table has exactly the expected rows.
    exact: bool,
}

/// One version as an index key and row. Entries are sorted by revision pair, like `changes`.
#[derive(Debug)]
struct JoinEntry {
    at: RevisionPair,
    key: Vec<u8>,
    row: Vec<u8>,
}

impl Join {
    pub(super) fn new(
        source: &CorruptDb,
        target: &SalvageTarget<'_>,
        meta: Option<&Meta>,
        attached_exact: bool,
    ) -> Result<Join, Error> {
        let mut join = Join::default();
        let mut sorter = target.sorter("index");
        join.walk_index(source, &mut sorter)?;
        let expected = meta.map(|meta| meta.sums.of(TableId::Index));
        join.index.exact =
            join.index.holes.is_empty() && join.index.altered.is_empty() && expected == Some(join.index.sum);
        let mut entries = sorter.finish()?.peekable();
        source.walk(TableId::Changes, |met| join.changes(met, &mut entries))?;
        join.close()?;
        join.up_to(None, &mut entries)?;
        if let Some(meta) = meta.filter(|_| attached_exact) {
            join.rebuild(source, meta)?;
        }
        join.settle(meta.map(|meta| meta.sums.of(TableId::Changes).rows));
        Ok(join)
    }

    /// True if the whole key must be left out, because an older version would appear to be current.
    pub(super) fn is_left_out(&self, key: &[u8]) -> bool {
        self.missing.contains_key(key) || self.doubtful.contains(key)
    }

    fn walk_index(&mut self, source: &CorruptDb, sorter: &mut Sorter) -> Result<(), Error> {
        let mut last_prefix = Vec::new();
        source.walk_partitions(TableId::Index, |met, partition| {
            match met {
                Met::Row(key, row) => {
                    self.index.sum.add(TableId::Index, &key, &row);
                    let (prefix, _) = layout::split_index_key(&key)?;
                    if last_prefix != prefix {
                        prefix.clone_into(&mut last_prefix);
                        // A put in `kept_index` was replaced, so a newer row of its key is missing.
                        if partition == Partition::Kept && layout::ends_in_put(&row) {
                            self.index.behind_holes.extend(user_key(&key));
                        }
                    }

                    // Each version as if it had a row of its own.
                    for version in layout::versions_of(&key, &row)? {
                        let key = layout::index_key(prefix, version.0);
                        let row = layout::index_row(&key, std::slice::from_ref(&version));
                        let len = u32::try_from(key.len()).unwrap_or(u32::MAX).to_le_bytes();
                        sorter.push(layout::change_key(version.0).to_vec(), [&len, key.as_slice(), &row].concat())?;
                    }
                }
                Met::Altered(key, ..) => drop(self.index.altered.insert(key)),
                Met::Hole(after, before, error) => {
                    let keys = || Some((user_key(after.as_deref()?)?, user_key(before.as_deref()?)?));
                    let what = format!("rows cannot be read: {error}");
                    self.lost.push(Lost { table: "index", keys: keys(), revisions: None, what });
                    // A key's newest version sorts first, so the first key after a hole may have lost it in the hole.
                    if partition == Partition::Present {
                        self.index.behind_holes.extend(before.as_deref().and_then(user_key));
                    }
                    self.index.holes.push((after, before));
                }
            }
            Ok(())
        })
    }

    fn changes(&mut self, met: Met, entries: &mut Peekable<Sorted>) -> Result<(), Error> {
        if let Met::Row(row_key, row) | Met::Altered(row_key, row, _) = &met {
            self.sum.add(TableId::Changes, row_key, row);
        }
        if let (Met::Row(row_key, row), Some((_, chain))) = (&met, &mut self.open)
            && layout::is_chunk(row_key)
            && chain.pass(row_key, row).is_ok()
        {
            return Ok(());
        }
        self.close()?;
        match met {
            Met::Row(row_key, row) => {
                self.up_to(Some(&row_key), entries)?;
                self.hole = None;
                if layout::is_chunk(&row_key) {
                    return Ok(());
                }
                let at = layout::read_change_key(&row_key)?;
                match take_if(entries, |other| *other == *row_key)? {
                    Some(entry) => self.both(entry, &row_key, &row),
                    None => self.history_alone(at, &row_key, &row),
                }
            }
            Met::Altered(row_key, ..) => {
                self.up_to(Some(&row_key), entries)?;
                // A version missing from `index` can be rebuilt only from intact rows of `changes`.
                if let Ok((at, _)) = layout::read_revision_key(&row_key) {
                    self.alone.remove(&at);
                }
                // The index row may still contain the complete version.
                match take_if(entries, |other| *other == *row_key)? {
                    Some(entry) => self.index_alone(&entry, true),
                    None => Ok(()),
                }
            }
            Met::Hole(after, before, error) => {
                if let Some(after) = after.as_deref() {
                    self.up_to(Some(after), entries)?;
                }
                let revision = |row_key: Option<&[u8]>| Some(layout::read_revision_key(row_key?).ok()?.0.main);
                let revisions = revision(after.as_deref()).zip(revision(before.as_deref()));
                let what = format!("rows cannot be read: {error}");
                self.lost.push(Lost { table: "history", keys: None, revisions, what });
                self.hole = Some(before);
                Ok(())
            }
        }
    }

    /// Handles the versions below `row_key` that only `index` has.
    fn up_to(&mut self, row_key: Option<&[u8]>, entries: &mut Peekable<Sorted>) -> Result<(), Error> {
        while let Some(entry) = take_if(entries, |other| row_key.is_none_or(|row_key| other < row_key))? {
            let unreadable = self.hole.as_ref().is_some_and(|end| {
                end.as_ref().is_none_or(|end| layout::change_key(entry.at).as_slice() < end.as_slice())
            });
            self.index_alone(&entry, unreadable)?;
        }
        Ok(())
    }

    /// Handles a version with two intact rows. They must agree, and the rest of the value must follow.
    fn both(&mut self, entry: JoinEntry, row_key: &[u8], row: &[u8]) -> Result<(), Error> {
        let (key, version) = entry.read()?;
        let stored = layout::read_change_row(row_key, row)?;
        let fits = match (version, stored.value) {
            (Indexed::Tombstone, ChangeValue::Tombstone) => true,
            (Indexed::Put { value: Stored::Inline(_), .. }, ChangeValue::InIndex) => true,
            (Indexed::Put { value: Stored::InChanges(len), .. }, stored) => stored.len() == Some(len),
            _ => false,
        };
        let mut chain = ChunkCheck::default();
        if fits && *key == *stored.key && chain.pass(row_key, row).is_ok() {
            self.open = Some((entry, chain));
        } else {
            self.lose(&key, entry.at, "index and history disagree");
        }
        Ok(())
    }

    /// Ends the current version: no more of its chunks follow.
    fn close(&mut self) -> Result<(), Error> {
        let Some((entry, mut chain)) = self.open.take() else { return Ok(()) };
        let (key, version) = entry.read()?;
        match chain.end() {
            Ok(()) => self.good(&key, entry.at),
            Err(_) => {
                self.keep(&key, entry.at, version, &format!("its value of {} bytes is not whole", version.value_len()))
            }
        }
        Ok(())
    }

    /// Handles a version without a row in `changes`. Its index row may be stale, so the version is kept only if visible
    /// corruption explains the missing row or `index` is exact.
    fn index_alone(&mut self, entry: &JoinEntry, unreadable: bool) -> Result<(), Error> {
        let (key, version) = entry.read()?;
        if unreadable || self.index.exact {
            self.keep(&key, entry.at, version, &format!("its value of {} bytes", version.value_len()));
        } else {
            self.lose(&key, entry.at, "history does not have it");
        }
        Ok(())
    }

    /// Keeps a version by reconstructing its row of `changes` from `index`. A value stored in `changes` is lost.
    fn keep(&mut self, key: &Bytes, at: RevisionPair, version: Indexed<'_>, missing: &str) {
        let kind = match hollowed(version.to_version()) {
            Version::Put { create, version, lease, value: IndexValue::Inline(value) } => {
                ChangeKind::Put { create, version, lease, value }
            }
            _ => ChangeKind::Tombstone,
        };
        if matches!(version, Indexed::Put { value: Stored::InChanges(_), .. }) {
            self.hollow.insert(key, at, Unknown { value: true, ..Unknown::default() }, missing.to_owned());
        }
        let row_key = layout::change_key(at).to_vec();
        let row = layout::change_row(&row_key, &Change { key: key.clone(), at, kind });
        self.made.insert(at, (row_key, row));
        self.good(key, at);
    }

    /// Handles a version without an index row. Its numbers, its lease and any inline value are lost.
    fn history_alone(&mut self, at: RevisionPair, row_key: &[u8], row: &[u8]) -> Result<(), Error> {
        let row = layout::read_change_row(row_key, row)?;
        self.stale.insert(at);
        if !self.index.exact {
            self.alone.insert(at, RebuiltKind::of(&row.value));
            self.lose(&Bytes::copy_from_slice(row.key), at, "its numbers, and its value if that is small");
        }
        Ok(())
    }

    /// Rebuilds the versions that `index` lacks from their known fields. Requires a complete `changes`, because only
    /// then is the set of versions certain.
    fn rebuild(&mut self, source: &CorruptDb, meta: &Meta) -> Result<(), Error> {
        let expected = meta.sums.of(TableId::Changes);
        let all_known = self.sum == expected && self.good + self.alone.len() as u64 == expected.rows;
        if self.alone.is_empty() || !all_known || !self.bad.keys().eq(self.alone.keys()) {
            return Ok(());
        }
        let mut keys: BTreeMap<Bytes, BTreeMap<RevisionPair, RebuiltKind>> = BTreeMap::new();
        for ((at, kind), (key, _)) in
            std::mem::take(&mut self.alone).into_iter().zip(std::mem::take(&mut self.bad).into_values())
        {
            keys.entry(key).or_default().insert(at, kind);
            self.good += 1;
        }
        self.stale.clear();
        self.missing.clear();
        self.rebuilt = Rebuilt::new(keys, source, meta)?;
        Ok(())
    }

    fn good(&mut self, key: &Bytes, at: RevisionPair) {
        self.good += 1;
        self.newest = self.newest.max(at.main);
        self.missing.remove(key);
    }

    fn lose(&mut self, key: &Bytes, at: RevisionPair, what: &str) {
        self.newest = self.newest.max(at.main);
        self.bad.insert(at, (key.clone(), what.to_owned()));
        self.missing.insert(key.clone(), at);
    }

    /// Lists the losses, including the number of versions missing from both tables.
    fn settle(&mut self, expected: Option<u64>) {
        self.lost.extend(self.bad.iter().map(|(at, (key, what))| Lost::version("index", key, *at, what)));
        let known = self.good + self.bad.len() as u64;
        let vanished = expected.map_or(u64::from(!self.index.holes.is_empty()), |rows| rows.saturating_sub(known));
        self.whole = self.bad.is_empty() && vanished == 0 && expected == Some(self.good);
        if vanished > 0 {
            self.doubtful = std::mem::take(&mut self.index.behind_holes);
            let what = match expected {
                Some(_) => format!("{vanished} versions are in neither table; keys that may be concerned are left out"),
                None => {
                    "how many versions are missing is not known; keys that may be concerned are left out".to_owned()
                }
            };
            self.lost.push(Lost::of("index", what));
        }
        for key in self.missing.keys().chain(&self.doubtful) {
            self.lost.push(Lost::left_out(key));
        }
        if !self.whole {
            self.lost.push(Lost::compacted());
        }
    }
}

impl JoinEntry {
    fn read(&self) -> Result<(Bytes, Indexed<'_>), Error> {
        let (prefix, _) = layout::split_index_key(&self.key)?;
        let (_, version) = layout::read_index_row(&self.key, &self.row)?.newest(self.at)?;
        Ok((layout::unescape(prefix)?, version))
    }
}

/// The next entry if its row key fits.
fn take_if(entries: &mut Peekable<Sorted>, fits: impl Fn(&[u8]) -> bool) -> Result<Option<JoinEntry>, Error> {
    let taken = entries.next_if(|record| record.as_ref().map_or(true, |(row_key, _)| fits(row_key)));
    taken.transpose()?.map(entry).transpose()
}

fn entry((row_key, value): SortRecord) -> Result<JoinEntry, Error> {
    let corrupt = || Error::corrupt("a sorted row of index", "it is cut short");
    let (len, rest) = value.split_first_chunk().ok_or_else(corrupt)?;
    let len = u32::from_le_bytes(*len) as usize;
    let (key, row) = rest.split_at_checked(len).ok_or_else(corrupt)?;
    Ok(JoinEntry { at: layout::read_change_key(&row_key)?, key: key.to_vec(), row: row.to_vec() })
}

fn user_key(key: &[u8]) -> Option<Bytes> {
    let (prefix, _) = layout::split_index_key(key).ok()?;
    layout::unescape(prefix).ok()
}
