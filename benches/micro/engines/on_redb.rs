//! Plain redb: one table, and a transaction for each call.

use std::path::Path;

use redb::{Database, ReadableDatabase as _, ReadableTable as _, TableDefinition};

use crate::{Engine, Failure, Pair, Visit};

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("pairs");

pub(crate) fn open(file: &Path, cache_bytes: usize) -> Result<Box<dyn Engine>, Failure> {
    Ok(Box::new(Database::builder().set_cache_size(cache_bytes).create(file)?))
}

impl Engine for Database {
    fn load(&self, pairs: &[Pair]) -> Result<(), Failure> {
        let transaction = self.begin_write()?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in pairs {
            table.insert(key.as_slice(), value.as_slice())?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }

    /// A commit leaves nothing in a buffer.
    fn flush(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// By default a commit makes one fsync.
    fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Failure> {
        self.load(&[(key, value)])
    }

    fn get(&self, key: &[u8], visit: Visit<'_>) -> Result<(), Failure> {
        let table = self.begin_read()?.open_table(TABLE)?;
        visit(key, table.get(key)?.ok_or("a key is missing")?.value())
    }

    fn scan(&self, visit: Visit<'_>) -> Result<(), Failure> {
        let table = self.begin_read()?.open_table(TABLE)?;
        table.iter()?.try_for_each(|found| {
            let (key, value) = found?;
            visit(key.value(), value.value())
        })
    }
}
