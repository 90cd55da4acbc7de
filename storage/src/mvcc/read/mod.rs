//! MVCC reads: **for each key, the newest version at or below the revision wins.**
//!
//! If that version is a tombstone, or if there is none, the key does not exist at that revision.
//!
//! A version lies in one of three sources. From the newest to the oldest they are the active memtable, the frozen
//! memtable that is being flushed, and the database file. Every version in one source is newer than all versions
//! in the next. So the first source that has a version at or below the revision has the answer. `Sources::get` does
//! that for a key, and `Sources::scan` for a range.
//!
//! For example, a key was put at revisions 2 and 3, which are flushed, and deleted at 4. A read at 3 finds only the
//! newer tombstone in the active memtable, and so goes on to the database file, which answers with the put at 3. A read
//! at 4 stops at the tombstone.
//!
//! A read takes its `Sources` and the current revision under one lock (`View` in `engine/shared.rs`), and then nothing
//! can change its answer:
//!
//! - A later write adds only versions above the read's revision.
//! - A later flush frees no memtable that the read still holds.
//! - A later compaction deletes rows in a newer transaction of redb, which the read's transaction does not see.
//!
//! Nothing here checks the revision. Below the compacted one, versions may be missing, so the caller must refuse such a
//! read first (`check_at` in `mvcc/apply/txn.rs`). Only a read of *kept history* goes lower: the compacted versions
//! that `db/write/sweep.rs` spares. `keyspace/kept_history/history_view.rs` makes those reads.
//!
//! | file | reads |
//! |---|---|
//! | `range.rs` | a range request; `sort.rs` orders its keys, and `count.rs` and `range_count.rs` count them |
//! | `found_version.rs`, `values.rs` | a version that was found; its large value, which is fetched later |
//! | `value_cache.rs` | the large values that a library reads repeatedly |
//! | `changes.rs` | changes in revision order, for a watch |
//! | `lease_keys.rs`, `times.rs` | the keys of a lease; the time of a revision |
//! | `preread.rs` | versions that were looked up before `apply` needs them |
//! | `snapshot.rs` | the contents of a snapshot file |

use std::sync::Arc;

use bytes::Bytes;

use crate::db::{DbReader, Tombstones};
use crate::memtable::{Memtable, Scanned};
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::RevisionPair;

mod changes;
mod count;
mod found_version;
mod lease_keys;
mod preread;
pub(crate) mod range;
pub(crate) mod range_count;
mod snapshot;
mod sort;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
pub(crate) mod times;
mod value_cache;
mod values;

pub(crate) use found_version::FoundVersion;
pub(crate) use preread::PrereadVersions;
pub(crate) use snapshot::StoredSizes;
pub(crate) use value_cache::{CacheAccess, CachedRead, ValueCache};
pub(crate) use values::{KEY_VALUE_BYTES, fetch_values};

/// A scan that finds so many keys is a long one, and sizes its list at once.
const RESERVED_AFTER_KEYS: usize = 5;

/// The sources of a read, newest first.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    /// The memtable that receives new changes.
    pub(crate) active: Arc<Memtable>,
    /// The memtable that is being flushed, if any.
    pub(crate) frozen: Option<Arc<Memtable>>,
    /// A read transaction of the database file. It keeps old pages of the file in use, so do not keep it for long.
    pub(crate) db: Arc<DbReader>,
    /// Versions of the database file that were looked up in advance, so that applying a write waits for no disk.
    pub(crate) known: Option<Arc<PrereadVersions>>,
}

/// The result of one bounded scan.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// One version per key, in key order.
    pub(crate) found: Vec<FoundVersion>,
    /// The key at which the next scan must start; `None` if this one reached the end of the range.
    pub(crate) next: Option<Bytes>,
}

impl Sources {
    /// The newest version of `key` at or below `at`, which may be a tombstone. The first source that has one wins.
    pub(crate) fn get(&self, key: &[u8], at: RevisionPair) -> Result<Option<FoundVersion>, Error> {
        if let Some(change) = self.get_from_memtables(key, at) {
            return Ok(Some(FoundVersion::Memtables(change)));
        }

        let Some((written_at, version)) = self.db.get(key, at)? else { return Ok(None) };
        Ok(Some(FoundVersion::in_db(Bytes::copy_from_slice(key), written_at, version)))
    }

    /// The version of `key` that a client sees at `at`; `None` if the key does not exist then. This is faster than
    /// `get` for a missing key: it need not find out whether the key was deleted or never existed.
    pub(crate) fn get_live(&self, key: &[u8], at: RevisionPair) -> Result<Option<FoundVersion>, Error> {
        if let Some(change) = self.get_from_memtables(key, at) {
            return Ok(if change.is_tombstone() { None } else { Some(FoundVersion::Memtables(change)) });
        }

        let Some((written_at, version)) = self.get_live_in_db(key, at)? else { return Ok(None) };
        Ok(Some(FoundVersion::in_db(Bytes::copy_from_slice(key), written_at, version)))
    }

    /// A tombstone counts as found: it must hide the older versions in the sources behind it.
    fn get_from_memtables(&self, key: &[u8], at: RevisionPair) -> Option<Arc<Change>> {
        self.memtables().find_map(|memtable| memtable.get(key, at))
    }

    /// The newest version at or below `at` of each key in [start, end). It may be a tombstone, but a key whose
    /// tombstone is compacted may be left out. Reads about `limit` keys of each source, so a long range takes several
    /// calls.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        limit: usize,
    ) -> Result<Chunk, Error> {
        self.scan_with(start, end, at, Tombstones::Uncompacted, limit)
    }

    /// Like `scan`. `tombstones` says whether those in kept history are needed too, which costs a second table.
    pub(crate) fn scan_with(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        tombstones: Tombstones,
        limit: usize,
    ) -> Result<Chunk, Error> {
        // Scan the memtables. If both have a key, the active one wins. A source's `horizon` is the first key that its
        // scan has not read, because of the limit.
        let mut next: Option<Bytes> = None;
        let mut memtables: Vec<Arc<Change>> = Vec::new();
        for memtable in self.memtables() {
            let Scanned { found, horizon } = memtable.scan(start, end, at, limit);
            memtables = if memtables.is_empty() { found } else { merged(memtables, found) };
            next = earlier(next, horizon);
        }

        debug_assert!(memtables.is_sorted_by(|a, b| a.key < b.key), "the merge needs one version per key, in order");

        // Merge the database file in. If a memtable has the key, it wins. The database file is scanned only as far as
        // the memtables were: beyond that, they may have a newer version.
        let end = next.as_deref().or(end);
        let mut visited = 0;
        let mut db_horizon = None;
        let mut memtables = memtables.into_iter().peekable();
        let mut found: Vec<FoundVersion> = Vec::with_capacity(memtables.len());
        self.db.scan(start, end, at, tombstones, &mut |key, written_at, version| {
            if visited == limit {
                db_horizon = Some(key);
                return false;
            }
            visited += 1;
            if visited == RESERVED_AFTER_KEYS {
                found.reserve(limit.min(range::STEP));
            }

            while let Some(change) = memtables.next_if(|change| change.key < key) {
                found.push(FoundVersion::Memtables(change));
            }
            if memtables.peek().is_none_or(|change| change.key != key) {
                found.push(FoundVersion::in_db(key, written_at, version));
            }
            true
        })?;
        found.extend(memtables.map(FoundVersion::Memtables));

        // The chunk ends at the first key that some source has not read. From there on, the winner is not known.
        let next = earlier(next, db_horizon);
        if let Some(next) = &next {
            found.truncate(found.partition_point(|found| found.key() < next));
        }

        // A key pins a block with its neighbours. If most of those are deleted or replaced, no `weight` would count it.
        let is_live_in_db = |found: &FoundVersion| matches!(found, FoundVersion::Db(_)) && !found.is_tombstone();
        if 2 * found.iter().filter(|found| is_live_in_db(found)).count() < visited {
            found.iter_mut().filter(|found| is_live_in_db(found)).for_each(FoundVersion::detach);
        }
        Ok(Chunk { found, next })
    }

    /// Sources with an empty memtable, which read only the database file.
    pub(crate) fn of_db(db: Arc<DbReader>) -> Sources {
        Sources { active: Arc::new(Memtable::default()), frozen: None, db, known: None }
    }

    /// The memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.active).chain(&self.frozen)
    }

    /// The memory of both memtables, in bytes.
    pub(crate) fn memtable_weight(&self) -> usize {
        self.memtables().map(|memtable| memtable.read().weight).sum()
    }
}

/// Merges two lists in key order. If both have a key, `newer` wins.
fn merged(newer: Vec<Arc<Change>>, older: Vec<Arc<Change>>) -> Vec<Arc<Change>> {
    let mut all = Vec::with_capacity(newer.len() + older.len());
    let mut older = older.into_iter().peekable();
    for change in newer {
        while let Some(before) = older.next_if(|before| before.key < change.key) {
            all.push(before);
        }
        older.next_if(|before| before.key == change.key);
        all.push(change);
    }
    all.extend(older);
    all
}

/// The lower of two keys. `None` stands for the end of the range.
fn earlier(a: Option<Bytes>, b: Option<Bytes>) -> Option<Bytes> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}
