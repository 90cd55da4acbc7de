//! The `meta` table: format, log position, totals, sweep cursor and sums. Every commit writes all of them.

use redb::{ReadableTable, WriteTransaction};

use super::layout;
use super::tables::{META, Sum, Sums, TableId};
use crate::api::error::Error;
use crate::api::fields::Fields;
use crate::api::types::{Digest, Position, Revision, RevisionPair};
use crate::base::Totals;
use crate::base::file::errors::InTable;
use crate::recent::rows::Applied;

/// Everything in `meta` but the rows of `kept.rs` and `homes.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) applied: Applied,
    pub(crate) totals: Totals,
    /// Where the sweep resumes.
    pub(crate) cursor: RevisionPair,
    pub(crate) sums: Sums,
    /// The file has the row of `kept.rs`.
    pub(crate) keeps_history: bool,
    /// The file has the row of `homes.rs`. The format then does not tell `keeps_history`; the row `keeps` does.
    pub(crate) has_homes: bool,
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
        sums: Sums([Sum { rows: 0, checksums: 0 }; TableId::ALL.len()]),
        keeps_history: false,
        has_homes: false,
    };

    /// Checks the format, then reads the rest. Errors: `Corrupt`; `Io` for a format newer than this release.
    pub(crate) fn read(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<Meta, Error> {
        let format = Meta::format(table)?;
        check_format(format)?;
        let has_homes = format == layout::FORMAT_WITH_HOMES;
        Ok(Meta {
            applied: read_row(table, "applied", read_applied)?,
            totals: read_row(table, "totals", |reader| {
                Ok(Totals { live_bytes: reader.u64()?, dead_bytes: reader.u64()? })
            })?,
            cursor: read_row(table, "cursor", |reader| {
                Ok(RevisionPair { main: Revision(reader.i64()?), sub: reader.i64()? })
            })?,
            sums: read_row(table, "sums", read_sums)?,
            keeps_history: format == layout::FORMAT_WITH_HISTORY
                || (has_homes && read_row(table, "keeps", |reader| reader.u8())? != 0),
            has_homes,
        })
    }

    pub(crate) fn format(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<u32, Error> {
        read_row(table, "format", |reader| reader.u32())
    }

    /// Writes all fields, and the format number of this release.
    pub(crate) fn write(&self, txn: &WriteTransaction) -> Result<(), Error> {
        let mut table = txn.open_table(META).in_table("meta")?;
        let mut put = |name: &str, fill: &dyn Fn(&mut Vec<u8>)| {
            let row = layout::seal(name.as_bytes(), fill);
            table.insert(name.as_bytes(), row.as_slice()).in_table("meta").map(drop)
        };
        let format = match (self.keeps_history, self.sums.has(TableId::Access)) {
            _ if self.has_homes => layout::FORMAT_WITH_HOMES,
            (true, _) => layout::FORMAT_WITH_HISTORY,
            (false, true) => layout::FORMAT_WITH_ACCESS,
            (false, false) => layout::FORMAT,
        };
        put("format", &|out| out.extend(format.to_be_bytes()))?;
        if self.has_homes {
            put("keeps", &|out| out.push(self.keeps_history.into()))?;
        }
        put("applied", &|out| push_applied(out, &self.applied))?;
        put("totals", &|out| push_u64s(out, [self.totals.live_bytes, self.totals.dead_bytes]))?;
        put("cursor", &|out| push_u64s(out, [self.cursor.main.0, self.cursor.sub].map(i64::cast_unsigned)))?;
        put("sums", &|out| {
            self.sums
                .tables()
                .map(|table| self.sums.of(table))
                .for_each(|sum| push_u64s(out, [sum.rows, sum.checksums]))
        })
    }
}

fn check_format(found: u32) -> Result<(), Error> {
    match found {
        1..=layout::FORMAT_WITH_HOMES => Ok(()),
        0 => Err(Error::corrupt("meta", "format 0 never existed")),
        newer => Err(Error::Io {
            doing: "opening base".into(),
            reason: format!("it has format {newer}, this release reads formats up to {}", layout::FORMAT_WITH_HOMES),
        }),
    }
}

pub(crate) fn read_row<T>(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    name: &str,
    read: impl FnOnce(&mut Fields<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    let row = table.get(name.as_bytes()).in_table("meta")?;
    let row = row.ok_or_else(|| Error::corrupt("meta", format!("{name} is missing")))?;
    let mut reader = layout::unseal("meta", name.as_bytes(), row.value())?;
    let found = read(&mut reader)?;
    reader.end()?;
    Ok(found)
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
