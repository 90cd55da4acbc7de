//! fjall: one keyspace without transactions, and an fsync of the journal after each put.

use std::path::Path;

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use crate::{Engine, Failure, Pair, Visit};

struct Fjall {
    pairs: Keyspace,
    database: Database,
}

pub(crate) fn open(directory: &Path, cache_bytes: usize) -> Result<Box<dyn Engine>, Failure> {
    let database = Database::builder(directory).cache_size(cache_bytes.try_into()?).open()?;
    let pairs = database.keyspace("pairs", KeyspaceCreateOptions::default)?;
    Ok(Box::new(Fjall { pairs, database }))
}

impl Engine for Fjall {
    fn load(&self, pairs: &[Pair]) -> Result<(), Failure> {
        let mut batch = self.database.batch();
        for (key, value) in pairs {
            batch.insert(&self.pairs, key.as_slice(), value.as_slice());
        }
        Ok(batch.commit()?)
    }

    fn flush(&self) -> Result<(), Failure> {
        self.database.persist(PersistMode::SyncData)?;
        Ok(self.pairs.rotate_memtable_and_wait()?)
    }

    fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Failure> {
        self.pairs.insert(key, value)?;
        Ok(self.database.persist(PersistMode::SyncData)?)
    }

    fn get(&self, key: &[u8], visit: Visit<'_>) -> Result<(), Failure> {
        visit(key, &self.pairs.get(key)?.ok_or("a key is missing")?)
    }

    fn scan(&self, visit: Visit<'_>) -> Result<(), Failure> {
        self.pairs.iter().try_for_each(|found| {
            let (key, value) = found.into_inner()?;
            visit(&key, &value)
        })
    }
}
