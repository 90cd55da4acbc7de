//! Salvages the small tables of a corrupt database file.

use super::*;
use crate::db::schema::access_rows;
use crate::db::schema::small_tables::{read_alarm, read_lease, read_mark, read_writer};
use crate::db::usage::SMALL;
use crate::model::access::Access;
use crate::model::types::LeaseId;

/// A summary of the readable rows of the small tables.
#[derive(Debug, Default)]
pub(super) struct Small {
    /// The ids of leases.
    pub(super) leases: BTreeSet<i64>,
    /// The newest mark.
    pub(super) last_mark_ms: u64,
    /// True if the tables that commands depend on are complete.
    pub(super) whole: bool,
    /// True if `lease_keys` is intact.
    pub(super) attached_exact: bool,
    /// The intact users and roles, if the file had any.
    access: Option<Access>,
}

const WRITTEN: [TableId; 4] = [TableId::Leases, TableId::Alarms, TableId::Writers, TableId::Marks];

impl Small {
    pub(super) fn read(source: &CorruptDb, meta: Option<&Meta>, lost: &mut Vec<Lost>) -> Result<Small, Error> {
        let mut small = Small { whole: true, ..Small::default() };
        let has_access = meta.map_or_else(|| !source.lacks(TableId::Access), |meta| meta.sums.has(TableId::Access));
        // Authentication is on unless an intact row says otherwise: corruption must not open a store to everybody.
        small.access = has_access.then(|| Access::new(true, 1, [], []));
        for table in SMALL.into_iter().filter(|table| has_access || *table != TableId::Access) {
            let mut sum = Sum::default();
            let mut first = None;
            source.walk(table, |met| {
                match met {
                    Met::Row(key, row) if is_sound(table, &key, &row) => {
                        sum.add(table, &key, &row);
                        small.learn(table, &key, &row)?;
                    }
                    Met::Row(key, _) => {
                        first.get_or_insert(format!("{} cannot be decoded", layout::row_name(table.name(), &key)));
                    }
                    Met::Altered(_, _, error) | Met::Hole(_, _, error) => drop(first.get_or_insert(error.to_string())),
                }
                Ok(())
            })?;
            let expected = meta.map(|meta| meta.sums.of(table));
            let exact = first.is_none() && expected == Some(sum);
            if table == TableId::LeaseKeys {
                // No loss: this table can be rebuilt from the lease field of each key.
                small.attached_exact = exact;
                continue;
            }
            small.whole &= exact || table == TableId::Marks;
            if !exact {
                let rows = expected.map_or("an unknown number of rows".to_owned(), |sum| format!("{} rows", sum.rows));
                let why = first.map_or(String::new(), |first| format!(": {first}"));
                lost.push(Lost::of(table.name(), format!("{} of {rows} are intact{why}", sum.rows)));
            }
        }
        Ok(small)
    }

    fn learn(&mut self, table: TableId, key: &[u8], row: &[u8]) -> Result<(), Error> {
        match table {
            TableId::Leases => drop(self.leases.insert(read_lease(key, row)?.0.0)),
            TableId::Marks => self.last_mark_ms = self.last_mark_ms.max(read_mark(key, row)?.0),
            TableId::Access => {
                let access = self.access.get_or_insert_default();
                access_rows::read_into(access, key, row)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes the intact rows and `lease_keys`.
    pub(super) fn write(&self, source: &CorruptDb, builder: &mut Builder, attached: Sorter) -> Result<(), Error> {
        let copy = |builder: &mut Builder, table: TableId| {
            source.walk(table, |met| match met {
                Met::Row(key, row) if is_sound(table, &key, &row) => builder.append(table, &key, &row),
                _ => Ok(()),
            })
        };
        copy(builder, TableId::Leases)?;
        self.write_attached(source, builder, attached)?;
        WRITTEN.into_iter().skip(1).try_for_each(|table| copy(builder, table))?;
        let Some(mut access) = self.access.clone() else { return Ok(()) };
        // The row with the revision may be lost, and no password may be newer than the revision.
        access.revision = access.users().map(|(_, user)| user.password_at).fold(access.revision, u64::max);
        access_rows::rows(&access).iter().try_for_each(|(key, row)| builder.append(TableId::Access, key, row))
    }

    /// Writes `lease_keys` from the keys that name a lease. A key may name a lease that it is detached from, and only
    /// the old table shows this. So if the old table is intact, only keys listed there are written.
    fn write_attached(&self, source: &CorruptDb, builder: &mut Builder, attached: Sorter) -> Result<(), Error> {
        let mut attached = attached.finish()?.peekable();
        let table = TableId::LeaseKeys;
        if !self.attached_exact {
            return attached.try_for_each(|record| {
                let (key, _) = record?;
                builder.append(table, &key, &layout::seal(&key, |_| ()))
            });
        }
        source.walk(table, |met| {
            let Met::Row(key, row) = met else { return Ok(()) };
            while attached.next_if(|record| record.as_ref().is_ok_and(|(other, _)| *other < key)).is_some() {}
            match attached.next_if(|record| record.as_ref().map_or(true, |(other, _)| *other == key)).transpose()? {
                Some(_) => builder.append(table, &key, &row),
                None => Ok(()),
            }
        })
    }
}

/// True if a row with a valid checksum can also be decoded.
fn is_sound(table: TableId, key: &[u8], row: &[u8]) -> bool {
    match table {
        TableId::Leases => read_lease(key, row).is_ok_and(|(id, _)| id != LeaseId(0)),
        TableId::Alarms => read_alarm(key, row).is_ok(),
        TableId::Writers => read_writer(key, row).is_ok(),
        TableId::Marks => read_mark(key, row).is_ok(),
        TableId::Access => access_rows::read_into(&mut Access::default(), key, row).is_ok(),
        _ => true,
    }
}
