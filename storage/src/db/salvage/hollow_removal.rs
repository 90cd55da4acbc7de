//! Removes hollow versions from the new database file after the WAL has been replayed.

use std::iter;

use super::*;
use crate::db::read::old_versions::VersionSummary;
use crate::db::schema::row_count::RowCount;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::write::index_rows::{self, KeyRow};
use crate::db::{DbReader, Totals};

/// Keys in one commit.
const KEYS: usize = 1000;

/// The versions to remove from one key.
struct Doomed {
    key: Bytes,
    /// Rows of `index` concerned, newest first.
    rows: Vec<KeyRow>,
    /// Newest first.
    gone: Vec<VersionSummary>,
    /// The lease of a key that is left out; 0 if none.
    lease: i64,
    left_out: bool,
}

impl Db {
    /// Removes hollow versions, and the whole key if its newest version is hollow. If anything is removed, the current
    /// revision becomes the compacted revision. Returns the losses. Errors: `Io`, `Corrupt`.
    pub(crate) fn take_out(&self, hollow: &Hollow) -> Result<Vec<Lost>, Error> {
        let reader = self.reader()?;
        let mut lost = Vec::new();
        let mut keys = hollow.by_key().into_iter().peekable();
        while keys.peek().is_some() {
            let mut doomed = Vec::new();
            for (key, missing) in keys.by_ref().take(KEYS) {
                let of_key = reader.doomed(&key, &missing)?;
                let there = of_key.gone.iter().filter_map(|version| Some((version.at, missing.get(&version.at)?)));
                lost.extend(there.map(|(at, what)| Lost::version("index", &key, at, what)));
                if of_key.left_out {
                    lost.push(Lost::left_out(&key));
                }
                doomed.push(of_key);
            }
            if doomed.iter().any(|key| !key.gone.is_empty()) {
                self.commit(|txn, before| Ok((take_out(txn, before, doomed)?, ())))?;
            }
        }
        if reader.applied().compacted < self.reader()?.applied().compacted {
            lost.push(Lost::compacted());
        }
        Ok(lost)
    }
}

impl DbReader {
    fn doomed(&self, key: &Bytes, hollow: &BTreeMap<RevisionPair, String>) -> Result<Doomed, Error> {
        let prefix = layout::key_prefix(key);
        let mut doomed = Doomed { key: key.clone(), rows: Vec::new(), gone: Vec::new(), lease: 0, left_out: false };
        let mut newest = true;
        self.rows_behind(TableId::Index, &prefix, |row_key, row| {
            if layout::split_index_key(row_key)?.0 != prefix {
                return Ok(false);
            }
            let row = KeyRow::read(row_key, row)?;
            let before = doomed.gone.len();
            for version_at in row.versions.iter().rev() {
                let is_hollow = hollow.contains_key(&version_at.0);
                if std::mem::take(&mut newest) && is_hollow {
                    doomed.left_out = true;
                    doomed.lease = if let Version::Put { lease, .. } = version_at.1 { lease } else { 0 };
                }
                if is_hollow || doomed.left_out {
                    doomed.gone.push(VersionSummary::of_version(version_at));
                }
            }
            if doomed.gone.len() > before {
                doomed.rows.push(row);
            }
            Ok(true)
        })?;
        Ok(doomed)
    }
}

fn take_out(txn: &DbTxn<'_>, before: &Meta, doomed: Vec<Doomed>) -> Result<Meta, Error> {
    let revision = before.applied.revision;
    let applied = Applied { compacted: revision, ..before.applied };
    let mut meta = Meta { applied, cursor: Meta::NEW.cursor, ..*before };
    let open = |table| Rows::open(txn, table, &before.sums);
    let mut index = open(TableId::Index)?;
    let mut changes = open(TableId::Changes)?;
    let mut attached = open(TableId::LeaseKeys)?;
    let mut revision_pairs = Vec::new();
    for Doomed { key, rows, gone, lease, left_out } in doomed {
        let Totals { live_bytes, dead_bytes } = &mut meta.totals;
        for (number, version) in gone.iter().enumerate() {
            // The newest version of a key that is left out is live, because tombstones are never hollow.
            let bytes = if left_out && number == 0 { &mut *live_bytes } else { &mut *dead_bytes };
            *bytes = bytes.saturating_sub(key.len() as u64 + version.value_bytes);
        }
        if left_out {
            txn.count.borrow_mut().subtract(RowCount::of_living_key(&layout::key_prefix(&key)));
        }
        let gone: Vec<RevisionPair> = gone.iter().rev().map(|version| version.at).collect();
        let mut edits = Vec::new();
        index_rows::change(&mut edits, &layout::key_prefix(&key), rows, &gone, iter::empty())?;
        index.edit_known(&mut edits)?;
        revision_pairs.extend(gone);
        // The row may be absent: the key may already be detached from this lease.
        attached.remove(&[&lease.to_be_bytes(), key.as_ref()].concat())?;
    }
    revision_pairs.sort_unstable();
    changes.remove_versions(&revision_pairs)?;
    index.close(&mut meta.sums);
    changes.close(&mut meta.sums);
    attached.close(&mut meta.sums);
    meta.write(txn.redb)?;
    Ok(meta)
}
