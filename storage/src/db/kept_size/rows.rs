//! The count of the kept history as rows of `meta`.
//!
//! ```text
//! counted        fingerprint, 16 bytes
//! ~counted UPTO  behind i64 · upto i64 · changes u64 · counts               (one row per stretch; UPTO has 20 digits)
//! count          replaced bytes u64 · deleted bytes u64 · is a whole key u8 · length u64 · name
//! ```
//!
//! The rows belong to no feature. The fingerprint covers the WAL position, the sums of all tables, the kept history and
//! the compression. Each commit writes it anew, so a commit of a release that ignores the rows outdates them all.
//! The rows of stretches sort last, which keeps those that every commit writes on one page.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{ReadableTable, WriteTransaction};

use super::{CountBasis, KeptHistorySize};
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::read::history_count::{CountedStretch, PrefixCount};
use crate::db::schema::compression::Compression;
use crate::db::schema::layout;
use crate::db::schema::meta::push_applied;
use crate::db::schema::meta_rows::{read_row, remove_row, write_row};
use crate::db::schema::tables::META;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::history::KeptBytes;
use crate::model::types::{Digest, Revision};

const FINGERPRINT: &str = "counted";
/// The names of all stretches lie from the first of these to before the second.
const STRETCHES: &str = "~counted ";
const AFTER_STRETCHES: &str = "~counted!";
/// Seeds the fingerprint. Raise it when the same versions get another count, or the rows another layout.
const FORMULA: u8 = 1;

/// The stretches that the file has.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredRows {
    /// By the revision at which they end.
    stretches: BTreeMap<Revision, Arc<CountedStretch>>,
    /// The file has rows that are outdated or corrupt. They name keys, so the next commit removes them.
    has_leftovers: bool,
}

impl StoredRows {
    /// The stretches that are still to be stored. One with corruption never is, so that the next start tries again.
    pub(super) fn missing<'s>(
        &self,
        stretches: &'s [Arc<CountedStretch>],
    ) -> impl Iterator<Item = &'s Arc<CountedStretch>> {
        stretches.iter().filter(move |stretch| {
            !stretch.has_corruption && !self.stretches.get(&stretch.upto).is_some_and(|own| Arc::ptr_eq(own, stretch))
        })
    }

    /// Removes the rows of all other stretches, and adds about `bytes_max` of the missing ones.
    pub(super) fn write(
        &mut self,
        txn: &WriteTransaction,
        stretches: &[Arc<CountedStretch>],
        basis: &CountBasis,
        bytes_max: usize,
    ) -> Result<(), Error> {
        if stretches.is_empty() && self.stretches.is_empty() && !self.has_leftovers {
            return Ok(());
        }
        let table = &mut txn.open_table(META).in_table("meta")?;
        if std::mem::take(&mut self.has_leftovers) {
            let names = STRETCHES.as_bytes()..AFTER_STRETCHES.as_bytes();
            table.retain_in(names, |_, _| false).in_table("meta")?;
        }

        let mut outdated = std::mem::take(&mut self.stretches);
        for stretch in stretches {
            if outdated.get(&stretch.upto).is_some_and(|own| Arc::ptr_eq(own, stretch)) {
                self.stretches.extend(outdated.remove_entry(&stretch.upto));
            }
        }
        outdated.into_keys().try_for_each(|upto| remove_row(table, &name(upto)))?;

        let mut bytes = 0;
        for stretch in self.missing(stretches).collect::<Vec<_>>() {
            if bytes >= bytes_max {
                break;
            }
            write_row(table, &name(stretch.upto), |out| encode(stretch, out))?;
            self.stretches.insert(stretch.upto, Arc::clone(stretch));
            bytes += row_bytes(stretch);
        }

        if self.stretches.is_empty() {
            return remove_row(table, FINGERPRINT);
        }
        write_row(table, FINGERPRINT, |out| out.extend(fingerprint(basis).0))
    }
}

impl DbReader {
    /// The stored count; an empty one if any of its rows is outdated or corrupt. Errors: `Io`; `Corrupt` for a page.
    pub(in crate::db) fn stored_kept_size(&self) -> Result<KeptHistorySize, Error> {
        let table = self.txn.open_table(META).in_table("meta")?;
        let expected = fingerprint(&CountBasis { kept: self.kept.clone(), meta: self.meta });
        let is_current = read_row(&table, FINGERPRINT, |row| row.array()).is_ok_and(|found| Digest(found) == expected);

        let mut kept_size = KeptHistorySize::default();
        for row in table.range(STRETCHES.as_bytes()..AFTER_STRETCHES.as_bytes()).in_table("meta")? {
            let (key, row) = row.in_table("meta")?;
            let oldest_retained = kept_size.stretches.last().map_or(Revision::FIRST, |previous| previous.upto);
            match layout::unseal("meta", key.value(), row.value()).and_then(decode) {
                Ok(stretch)
                    if is_current
                        && stretch.behind >= oldest_retained
                        && name(stretch.upto).as_bytes() == key.value() =>
                {
                    kept_size.stretches.push(Arc::new(stretch));
                }
                _ => {
                    let stored = StoredRows { has_leftovers: true, ..StoredRows::default() };
                    return Ok(KeptHistorySize { stretches: Vec::new(), stored });
                }
            }
        }
        kept_size.stored.stretches =
            kept_size.stretches.iter().map(|stretch| (stretch.upto, Arc::clone(stretch))).collect();
        Ok(kept_size)
    }
}

fn name(upto: Revision) -> String {
    format!("{STRETCHES}{:020}", upto.0)
}

fn fingerprint(CountBasis { kept, meta }: &CountBasis) -> Digest {
    let Compression { is_on, deltas_upto, backlog_from, backlog_end, .. } = meta.compression;
    let mut bytes = vec![FORMULA, is_on.into()];
    bytes.extend([deltas_upto, backlog_from, backlog_end].iter().flat_map(|revision| revision.0.to_be_bytes()));
    bytes.extend(meta.sums.0.iter().flat_map(|sum| [sum.rows, sum.checksums]).flat_map(u64::to_be_bytes));
    push_applied(&mut bytes, &meta.applied);
    kept.iter().for_each(|kept| kept.encode(&mut bytes));
    Digest::default().chain(&bytes)
}

/// The length of a stretch's row, with its name.
pub(super) fn row_bytes(stretch: &CountedStretch) -> usize {
    64 + stretch.counts.iter().map(|count| 25 + count.name.len()).sum::<usize>()
}

fn encode(stretch: &CountedStretch, out: &mut Vec<u8>) {
    out.extend([stretch.behind.0, stretch.upto.0].into_iter().flat_map(i64::to_be_bytes));
    out.extend((stretch.changes as u64).to_be_bytes());
    for PrefixCount { name, is_whole_key, bytes } in &stretch.counts {
        out.extend([bytes.replaced, bytes.deleted].into_iter().flat_map(u64::to_be_bytes));
        out.push((*is_whole_key).into());
        out.extend((name.len() as u64).to_be_bytes());
        out.extend_from_slice(name);
    }
}

fn decode(mut fields: Fields<'_>) -> Result<CountedStretch, Error> {
    let behind = Revision(fields.i64()?);
    let upto = Revision(fields.i64()?);
    let changes = u32::try_from(fields.u64()?).unwrap_or(u32::MAX) as usize;
    if behind >= upto {
        return Err(Error::corrupt("meta", format!("a count of the revisions from {behind} to {upto}")));
    }

    let mut counts = Vec::new();
    while !fields.is_empty() {
        let bytes = KeptBytes { replaced: fields.u64()?, deleted: fields.u64()? };
        let is_whole_key = fields.u8()? != 0;
        let name = fields.u64().and_then(|len| fields.take(len))?.to_vec();
        counts.push(PrefixCount { name, is_whole_key, bytes });
    }
    Ok(CountedStretch { behind, upto, changes, has_corruption: false, counts })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stretch from revision 5 to 9, with 7 changes, and a count for the key `a`.
    const SAMPLE: &[u8] = b"\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x07\
        \0\0\0\0\0\0\x01\x2c\0\0\0\0\0\0\0\x2a\x01\0\0\0\0\0\0\0\x01a";

    fn encoded(stretch: &CountedStretch) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(stretch, &mut bytes);
        bytes
    }

    #[test]
    fn the_row_of_a_stretch_has_these_bytes() {
        let bytes = KeptBytes { replaced: 300, deleted: 42 };
        let counts = vec![PrefixCount { name: b"a".to_vec(), is_whole_key: true, bytes }];
        let stretch =
            CountedStretch { behind: Revision(5), upto: Revision(9), changes: 7, has_corruption: false, counts };

        assert_eq!(name(stretch.upto), "~counted 00000000000000000009");
        assert_eq!(encoded(&stretch), SAMPLE);
        assert_eq!(decode(Fields::new("meta", SAMPLE)), Ok(stretch));
    }

    #[test]
    fn any_bytes_give_a_stretch_or_an_error() {
        let mut random = kit::Rng::new(kit::seed());
        for len in 0..=SAMPLE.len() {
            for _ in 0..100 {
                let mut bytes: Vec<u8> = SAMPLE.iter().take(len).copied().collect();
                let noise = random.bytes(2 * len);
                for (byte, [choice, other]) in bytes.iter_mut().zip(noise.as_chunks().0) {
                    *byte = if *choice < 16 { *other } else { *byte };
                }
                match decode(Fields::new("meta", &bytes)) {
                    Ok(stretch) => assert!(stretch.behind < stretch.upto && encoded(&stretch).len() == len),
                    Err(error) => assert!(matches!(error, Error::Corrupt { .. }), "{error}"),
                }
            }
        }
    }
}
