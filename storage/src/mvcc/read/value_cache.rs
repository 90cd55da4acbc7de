//! Keeps decoded values of the database file in memory, so that a repeated read needs only `index`.
//!
//! An entry answers for one revision pair. A version never changes, so an entry is never wrong, whatever is written.
//! A snapshot transfer may give a revision to another version, but it opens a new keyspace, with an empty cache.
//!
//! **The cache has only versions that were current at the last flush.** A flush first removes the keys that it writes,
//! and a read below the flushed revision adds nothing, even if it began earlier. A compaction and `forget` delete only
//! versions that a flushed change has replaced, so the cache has none of them.
//!
//! A value is admitted at its second miss, and only into free space. So a single pass over the data costs no memory,
//! and a scan never evicts. Only gets make space: once they were refused half of the cache's size, the entries go that
//! nobody has read since the last eviction.
//!
//! Most of its memory is *borrowed* from the frozen memtable, which exists only during a flush. redb's cache cannot be
//! resized, so memory that is taken from the pages would be missed by first reads too.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use twox_hash::XxHash3_128;

use crate::memtable::MemtableData;
use crate::model::options::Options;
use crate::model::reply::KeyValue;
use crate::model::types::{Revision, RevisionPair};

/// The memory of an entry without its value: its share of the table, the reference count, and the allocator's rounding.
const ENTRY_BYTES: usize = 144;
/// A value may take `1 / VALUE_SHARE` of the cache.
const VALUE_SHARE: usize = 8;
/// The bytes of the cache for each word of `Entries::missed`. Fewer than a fifth of the bits are ever set.
const BYTES_PER_WORD: usize = 1024;
/// Bounds `Entries::missed` if the cache has no real limit.
const MISSED_WORDS_MAX: usize = 1 << 22;
/// The keys that a flush removes under one lock.
const REMOVED_KEYS_MAX: usize = 1024;

/// The decoded values of one keyspace.
pub(crate) struct ValueCache {
    bytes_max: usize,
    /// The part of `bytes_max` that a flush may take back.
    borrowed_bytes: usize,
    /// Differs between stores, so that nobody can choose keys that collide.
    seed: u64,
    entries: RwLock<Entries>,
}

/// One read's use of the cache.
#[derive(Clone, Copy)]
pub(crate) struct CachedRead<'a> {
    cache: &'a ValueCache,
    /// The revision at which the read has found its versions.
    revision: Revision,
    kind: CacheAccess,
}

/// Only a `Get` may evict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheAccess {
    Get,
    Scan,
}

/// A value that a read needs from `changes`: the position of its key in the reply, and the revision pair of its put.
pub(super) type WantedValue = (usize, RevisionPair);

#[derive(Default)]
struct Entries {
    /// By the hash of the user key. Keys with the same hash only displace each other.
    by_key: HashMap<u64, Entry, BuildHasherDefault<KeyHash>>,
    bytes: usize,
    flushed: Revision,
    /// The borrowed bytes that the frozen memtable has taken back.
    returned_bytes: usize,
    /// A bit for each value that was missed lately, and the bytes of these values.
    missed: Vec<u64>,
    missed_bytes: usize,
    /// The bytes that gets could not add since the last eviction.
    refused_bytes: usize,
}

struct Entry {
    at: RevisionPair,
    value: Bytes,
    was_read: AtomicBool,
    /// False while only scans have asked for it.
    serves_gets: AtomicBool,
}

impl ValueCache {
    /// An empty cache for a database file that has reached the revision `flushed`.
    pub(crate) fn new(options: &Options, seed: u64, flushed: Revision) -> ValueCache {
        ValueCache {
            bytes_max: options.value_cache_bytes(),
            borrowed_bytes: options.borrowed_cache_bytes(),
            seed,
            entries: RwLock::new(Entries { flushed, ..Entries::default() }),
        }
    }

    /// The cache for a read at the end of `revision`; `None` if it is off.
    pub(crate) fn for_read(&self, revision: Revision, kind: CacheAccess) -> Option<CachedRead<'_>> {
        (self.bytes_max > 0).then_some(CachedRead { cache: self, revision, kind })
    }

    /// Leaves the frozen memtable its memory until `end_flush`.
    pub(crate) fn return_memory(&self, frozen_bytes: usize) {
        let mut entries = self.write();
        entries.returned_bytes = frozen_bytes.min(self.borrowed_bytes);
        entries.evict_to_fit(self.bytes_max);
    }

    /// Removes the versions that the changes of `memtable` replace.
    pub(crate) fn begin_flush(&self, memtable: &MemtableData) {
        let mut entries = self.write();
        entries.flushed = entries.flushed.max(memtable.applied.revision);
        drop(entries);

        for changes in memtable.changes.chunks(REMOVED_KEYS_MAX) {
            let mut entries = self.write();
            if entries.by_key.is_empty() {
                return;
            }
            changes.iter().for_each(|change| entries.remove(self.hash(&change.key)));
            entries.shrink();
        }
    }

    pub(crate) fn end_flush(&self) {
        self.write().returned_bytes = 0;
    }

    /// The cached values, in any order.
    #[cfg(test)]
    pub(crate) fn values(&self) -> Vec<Bytes> {
        self.read().by_key.values().map(|entry| entry.value.clone()).collect()
    }

    #[expect(clippy::cast_possible_truncation, reason = "any 64 bits of the hash will do")]
    fn hash(&self, key: &[u8]) -> u64 {
        XxHash3_128::oneshot_with_seed(self.seed, key) as u64
    }

    fn read(&self) -> RwLockReadGuard<'_, Entries> {
        self.entries.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Entries> {
        self.entries.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CachedRead<'_> {
    /// Puts the cached values into `kvs`, and removes them from `wanted`.
    pub(super) fn fill(self, kvs: &mut [KeyValue], wanted: &mut Vec<WantedValue>) {
        let entries = self.cache.read();

        // All lookups come first: their cache misses overlap only while no reference count is changed between them.
        let look_up = |(position, at): &WantedValue| {
            let entry = entries.by_key.get(&self.cache.hash(&kvs.get(*position)?.key))?;
            (entry.at == *at).then_some(entry)
        };
        let mut found = Vec::from_iter(wanted.iter().map(look_up)).into_iter();

        wanted.retain(|(position, _)| {
            let (Some(Some(entry)), Some(kv)) = (found.next(), kvs.get_mut(*position)) else { return true };

            // A needless store would take the entry out of the other cores' caches.
            if !entry.was_read.load(Relaxed) {
                entry.was_read.store(true, Relaxed);
            }
            if self.kind == CacheAccess::Get && !entry.serves_gets.load(Relaxed) {
                entry.serves_gets.store(true, Relaxed);
            }
            kv.value = entry.value.clone();
            false
        });
    }

    /// Offers the values in `kvs` that were `missed`, and were then read from the database file.
    pub(super) fn offer(self, kvs: &[KeyValue], missed: &[WantedValue]) {
        let bytes_max = self.cache.bytes_max;
        let mut entries = self.cache.write();
        if self.revision < entries.flushed {
            return;
        }

        for (kv, at) in missed.iter().filter_map(|(position, at)| Some((kvs.get(*position)?, *at))) {
            let bytes = entry_bytes(&kv.value);
            let hash = self.cache.hash(&kv.key);
            if bytes > bytes_max / VALUE_SHARE || !entries.is_second_miss(hash, bytes, bytes_max) {
                continue;
            }

            if entries.bytes + entries.returned_bytes + bytes <= bytes_max {
                let was_read = AtomicBool::new(false);
                let serves_gets = AtomicBool::new(self.kind == CacheAccess::Get);
                entries.insert(hash, Entry { at, value: kv.value.clone(), was_read, serves_gets });
            } else if self.kind == CacheAccess::Get {
                entries.refused_bytes += bytes;
                if entries.refused_bytes >= bytes_max / 2 {
                    entries.evict_unread();
                }
            }
        }
    }
}

impl Entries {
    fn insert(&mut self, hash: u64, entry: Entry) {
        self.bytes += entry_bytes(&entry.value);
        self.bytes -= self.by_key.insert(hash, entry).map_or(0, |old| entry_bytes(&old.value));
    }

    fn remove(&mut self, hash: u64) {
        self.bytes -= self.by_key.remove(&hash).map_or(0, |old| entry_bytes(&old.value));
    }

    fn evict_unread(&mut self) {
        self.by_key.retain(|_, entry| std::mem::take(entry.was_read.get_mut()));
        self.bytes = self.by_key.values().map(|entry| entry_bytes(&entry.value)).sum();
        self.refused_bytes = 0;
        self.shrink();
    }

    /// The values of gets go last. Otherwise the next scan would take their space.
    fn evict_to_fit(&mut self, bytes_max: usize) {
        let room = bytes_max - self.returned_bytes;
        for spares_gets in [true, false] {
            if self.bytes <= room {
                break;
            }

            self.by_key.retain(|_, entry| {
                let stays = self.bytes <= room || (spares_gets && *entry.serves_gets.get_mut());
                if !stays {
                    self.bytes -= entry_bytes(&entry.value);
                }
                stays
            });
        }
        self.shrink();
    }

    /// `bytes` counts the table only by its entries.
    fn shrink(&mut self) {
        if self.by_key.len() < self.by_key.capacity() / 4 {
            self.by_key.shrink_to_fit();
        }
    }

    /// Records a miss. Misses are forgotten once they would fill the cache twice.
    fn is_second_miss(&mut self, hash: u64, bytes: usize, bytes_max: usize) -> bool {
        if self.missed.is_empty() || self.missed_bytes / 2 > bytes_max {
            self.missed = vec![0; bytes_max.div_ceil(BYTES_PER_WORD).min(MISSED_WORDS_MAX)];
            self.missed_bytes = 0;
        }

        let position = usize::try_from((hash >> 6) % self.missed.len() as u64).ok();
        let word = position.and_then(|position| self.missed.get_mut(position)).expect("it is below the length");
        let bit = 1 << (hash % 64);
        if *word & bit != 0 {
            return true;
        }
        *word |= bit;
        self.missed_bytes += bytes;
        false
    }
}

impl std::fmt::Debug for ValueCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ValueCache").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}

fn entry_bytes(value: &Bytes) -> usize {
    ENTRY_BYTES + value.len()
}

/// Passes on a number that is a hash already.
#[derive(Default)]
struct KeyHash(u64);

impl Hasher for KeyHash {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = u64::from_ne_bytes(bytes.try_into().expect("the table's keys are of type u64"));
    }
}
