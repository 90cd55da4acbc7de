//! The state of the database file as a whole, which the table `meta` stores: the WAL position, the revisions, the
//! sweep's cursor and the counts.
//!
//! A commit writes these rows in the same transaction as the data that they describe. So after a crash, `applied` says
//! exactly where the replay of the WAL must begin.

use redb::{ReadableTable, WriteTransaction};

use super::compression::Compression;
use super::features::{Feature, Features, StoredFormat};
use super::kept_index;
use super::meta_rows::{read_row, write_row};
use super::tables::{META, Sum, Sums, TableId};
use crate::db::Totals;
use crate::db::file::errors::InTable;
use crate::memtable::rows::Applied;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Digest, Position, Revision, RevisionPair};

/// The main rows of `meta`. Kept history, its size, value files and the row count have rows and modules of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    /// How far the WAL is contained in the database file, with the current and the compacted revision at that position.
    pub(crate) applied: Applied,
    pub(crate) totals: Totals,
    /// Where the sweep resumes.
    pub(crate) cursor: RevisionPair,
    /// Where the sweep resumes moving rows to `kept_index`. A read at this revision or above needs none of its rows.
    pub(crate) moved_upto: Revision,
    pub(crate) sums: Sums,
    /// The features in use, except those that follow from `sums` and `compression`. `all_features` adds those.
    pub(crate) features: Features,
    pub(crate) compression: Compression,
}

impl Meta {
    /// The state of a new, empty keyspace.
    pub(crate) const NEW: Meta = Meta {
        applied: Applied {
            position: Position(0),
            digest: Digest([0; 16]),
            revision: Revision::FIRST,
            compacted: Revision(-1),
            time_ms: 0,
        },
        totals: Totals { live_bytes: 0, dead_bytes: 0 },
        cursor: RevisionPair { main: Revision(0), sub: 0 },
        moved_upto: Revision(0),
        sums: Sums([Sum { rows: 0, checksums: 0 }; TableId::ALL.len()]),
        features: Features::NONE,
        compression: Compression::UNUSED,
    };

    /// Checks the format, then reads the rest. Errors: `Corrupt`; `Io` for a newer format or an unknown feature.
    pub(crate) fn read(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<Meta, Error> {
        let features = StoredFormat::read(table)?.features("opening base")?;
        Ok(Meta {
            applied: read_row(table, "applied", read_applied)?,
            totals: read_row(table, "totals", |reader| {
                Ok(Totals { live_bytes: reader.u64()?, dead_bytes: reader.u64()? })
            })?,
            cursor: read_row(table, "cursor", |reader| {
                Ok(RevisionPair { main: Revision(reader.i64()?), sub: reader.i64()? })
            })?,
            moved_upto: kept_index::read_moved(table, features.has(Feature::KeptIndex))?,
            sums: read_row(table, "sums", read_sums)?,
            features: features.with(Feature::Access, false).with(Feature::CompressedValues, false),
            compression: if features.has(Feature::CompressedValues) {
                Compression::read(table)?
            } else {
                Compression::UNUSED
            },
        })
    }

    /// All features in use.
    pub(crate) fn all_features(&self) -> Features {
        self.features
            .with(Feature::Access, self.sums.has(TableId::Access))
            .with(Feature::CompressedValues, self.compression.is_used())
    }

    /// Writes all fields.
    pub(crate) fn write(&self, txn: &WriteTransaction) -> Result<(), Error> {
        let table = &mut txn.open_table(META).in_table("meta")?;
        self.all_features().write(table)?;
        self.compression.write(table)?;
        write_row(table, "applied", |out| push_applied(out, &self.applied))?;
        write_row(table, "totals", |out| push_u64s(out, [self.totals.live_bytes, self.totals.dead_bytes]))?;
        write_row(table, "cursor", |out| {
            push_u64s(out, [self.cursor.main.0, self.cursor.sub].map(i64::cast_unsigned))
        })?;
        kept_index::write_moved(table, self.moved_upto)?;
        write_row(table, "sums", |out| {
            for sum in self.sums.tables().map(|table| self.sums.of(table)) {
                push_u64s(out, [sum.rows, sum.checksums]);
            }
        })
    }

    /// Lists the fields that differ from `expected`, for a message: `revision 7 instead of 9`.
    pub(crate) fn diff_from(&self, expected: &Meta) -> String {
        let pairs = self.described().into_iter().zip(expected.described());
        let diffs: Vec<String> = pairs
            .filter(|(found, expected)| found != expected)
            .map(|((name, found), (_, expected))| format!("{name} {found} instead of {expected}"))
            .collect();
        diffs.join("; ")
    }

    /// Each field's name and value.
    fn described(&self) -> Vec<(String, String)> {
        let Meta { applied, totals, cursor, moved_upto, sums, features, compression } = self;
        let Applied { position, digest, revision, compacted, time_ms } = applied;
        let fields = [
            ("position", position.to_string()),
            ("digest", format!("{:032x}", u128::from_be_bytes(digest.0))),
            ("revision", revision.to_string()),
            ("compacted revision", compacted.to_string()),
            ("time", format!("{time_ms} ms")),
            ("totals of", totals.to_string()),
            ("sweep cursor", format!("{}.{}", cursor.main, cursor.sub)),
            ("rows moved up to", moved_upto.to_string()),
            ("features", features.to_string()),
            ("compression", compression.to_string()),
        ];
        let tables = TableId::ALL.map(|table| (format!("in {}", table.name()), sums.of(table).to_string()));
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(tables).collect()
    }
}

fn push_u64s<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    numbers.iter().for_each(|number| out.extend(number.to_be_bytes()));
}

pub(crate) fn push_applied(out: &mut Vec<u8>, applied: &Applied) {
    out.extend(applied.position.0.to_be_bytes());
    out.extend(applied.digest.0);
    out.extend(applied.revision.0.to_be_bytes());
    out.extend(applied.compacted.0.to_be_bytes());
    out.extend(applied.time_ms.to_be_bytes());
}

pub(crate) fn read_applied(reader: &mut Fields<'_>) -> Result<Applied, Error> {
    Ok(Applied {
        position: Position(reader.u64()?),
        digest: Digest(reader.array()?),
        revision: Revision(reader.i64()?),
        compacted: Revision(reader.i64()?),
        time_ms: reader.u64()?,
    })
}

fn read_sums(reader: &mut Fields<'_>) -> Result<Sums, Error> {
    let mut sums = Sums::default();
    for table in TableId::ALL {
        if table != TableId::Access || !reader.is_empty() {
            sums.set(table, Sum { rows: reader.u64()?, checksums: reader.u64()? });
        }
    }
    Ok(sums)
}
