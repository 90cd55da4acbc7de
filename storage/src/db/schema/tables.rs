//! The names of the database file's tables, and the sum that `meta` stores for each: its number of rows, and the total
//! of their checksums.
//!
//! A row's own checksum cannot show that the row is missing or stale, but the table's sum does. `mod.rs` says what each
//! table contains.

use std::fmt;

use redb::TableDefinition;

use crate::db::schema::layout;

/// Tables map raw bytes to raw bytes, so keys sort by memcmp and the encoding does not depend on redb.
pub(crate) type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

pub(crate) const META: Definition = TableDefinition::new("meta");

/// The second partition of `TableId::Index`. It has no sum of its own; see `kept_index.rs`.
pub(crate) const KEPT_INDEX: Definition = TableDefinition::new("kept_index");

/// Every table except `meta`. The numbers are the order in which `meta` stores the tables' sums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableId {
    /// The versions of all keys, sorted by key. Some of its rows may lie in `KEPT_INDEX`.
    Index = 0,
    /// The same versions, sorted by revision.
    Changes = 1,
    Leases = 2,
    LeaseKeys = 3,
    Alarms = 4,
    Writers = 5,
    Marks = 6,
    /// Users and roles. A file without any lacks this table.
    Access = 7,
}

impl TableId {
    pub(crate) const ALL: [TableId; 8] = [
        TableId::Index,
        TableId::Changes,
        TableId::Leases,
        TableId::LeaseKeys,
        TableId::Alarms,
        TableId::Writers,
        TableId::Marks,
        TableId::Access,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            TableId::Index => "index",
            TableId::Changes => "history",
            TableId::Leases => "leases",
            TableId::LeaseKeys => "lease_keys",
            TableId::Alarms => "alarms",
            TableId::Writers => "writers",
            TableId::Marks => "marks",
            TableId::Access => "access",
        }
    }

    /// True if the row with this key is no version of its own, but continues the value of the previous row.
    pub(crate) fn is_chunk(self, key: &[u8]) -> bool {
        self == TableId::Changes && layout::is_chunk(key)
    }

    pub(crate) fn definition(self) -> Definition {
        TableDefinition::new(self.name())
    }
}

/// A table's number of rows, and the wrapping sum of their checksums. Neither depends on the order of writing. In
/// `changes`, the rows of one version count as one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sum {
    pub(crate) rows: u64,
    pub(crate) checksums: u64,
}

impl Sum {
    pub(crate) fn add(&mut self, table: TableId, key: &[u8], row: &[u8]) {
        self.rows = self.rows.wrapping_add(counted(table, key));
        self.checksums = self.checksums.wrapping_add(layout::stored_checksum(row));
    }

    /// The sum of the rows of both.
    pub(crate) fn plus(self, other: Sum) -> Sum {
        Sum { rows: self.rows.wrapping_add(other.rows), checksums: self.checksums.wrapping_add(other.checksums) }
    }

    pub(crate) fn subtract(&mut self, table: TableId, key: &[u8], row: &[u8]) {
        self.rows = self.rows.wrapping_sub(counted(table, key));
        self.checksums = self.checksums.wrapping_sub(layout::stored_checksum(row));
    }
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} rows with the checksum {:x}", self.rows, self.checksums)
    }
}

/// What a row adds to `Sum::rows`.
fn counted(table: TableId, key: &[u8]) -> u64 {
    u64::from(!table.is_chunk(key))
}

/// The sum of each table, in the order of `TableId::ALL`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums(pub(crate) [Sum; TableId::ALL.len()]);

impl Sums {
    /// True if a file with these sums has the table.
    pub(crate) fn has(&self, table: TableId) -> bool {
        table != TableId::Access || self.of(table).rows > 0
    }

    /// The tables of a file with these sums.
    pub(crate) fn tables(&self) -> impl Iterator<Item = TableId> {
        TableId::ALL.into_iter().filter(|table| self.has(*table))
    }

    pub(crate) fn of(&self, table: TableId) -> Sum {
        self.0.get(table as usize).copied().unwrap_or_default()
    }

    pub(crate) fn set(&mut self, table: TableId, sum: Sum) {
        if let Some(slot) = self.0.get_mut(table as usize) {
            *slot = sum;
        }
    }
}
