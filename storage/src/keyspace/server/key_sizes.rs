//! Weighs keys and their old versions, in short steps and without reading a value.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::db::DbReader;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::model::error::Error;
use crate::model::request::KeyRange;
use crate::model::types::RevisionPair;

/// A step ends with the key at which it has passed this many versions of the database file.
const STEP_VERSIONS: usize = 8192;
/// Each such part of a key counts as one more version, which bounds the memory of a step.
const KEY_BYTES_PER_VERSION: usize = 128;
/// The keys that a step takes from each memtable.
const STEP_MEMTABLE_KEYS: usize = 2048;

/// What is stored under one key. Bytes are those of key and value, as a client wrote them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeySize {
    /// The bytes of the current version; `None` if the key is deleted.
    pub live_bytes: Option<u64>,
    /// The bytes of the replaced versions and of the deletions that are still stored, compacted or not.
    pub old_bytes: u64,
    /// The stored versions, deletions included.
    pub versions: u64,
}

/// The sizes of some consecutive keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeySizes {
    /// In key order.
    pub keys: Vec<(Bytes, KeySize)>,
    /// The key to go on from, unless the range is done.
    pub next: Option<Bytes>,
}

impl KeySize {
    fn add_newest(&mut self, bytes: u64, is_deletion: bool) {
        self.versions += 1;
        self.old_bytes += self.live_bytes.take().unwrap_or(0);
        if is_deletion { self.old_bytes += bytes } else { self.live_bytes = Some(bytes) }
    }

    fn add_older(&mut self, bytes: u64) {
        self.versions += 1;
        self.old_bytes += bytes;
    }
}

impl Keyspace {
    fn weigh_keys(&self, range: &KeyRange) -> Result<KeySizes, Error> {
        let sources = self.inner.shared.published().sources.clone();
        let start = range.start.bytes();
        let end = range.exclusive_end();
        let memtables: Vec<_> = sources
            .memtables()
            .map(|part| (part, part.scan(start, end.as_deref(), RevisionPair::MAX, STEP_MEMTABLE_KEYS)))
            .collect();
        let horizon = memtables.iter().filter_map(|(_, scanned)| scanned.horizon.clone()).min();
        let stored = stored_sizes(&sources.db, start, horizon.as_deref().or(end.as_deref()))?;
        let next = stored.next.or(horizon);
        let mut sizes = BTreeMap::from_iter(stored.keys);
        // From the older memtable to the newer, so that each change replaces the one before.
        for (part, scanned) in memtables.iter().rev() {
            let keys = scanned.found.iter().map(|newest| &newest.key);
            for key in keys.take_while(|key| next.as_ref().is_none_or(|next| *key < next)) {
                let size = sizes.entry(key.clone()).or_default();
                for change in part.read().keys.get(key).into_iter().flat_map(|changes| changes.iter()) {
                    size.add_newest(change.data_bytes() as u64, change.is_tombstone());
                }
            }
        }
        Ok(KeySizes { keys: sizes.into_iter().collect(), next })
    }
}

impl ServerHandle<'_> {
    /// The sizes of the first keys of a range, as they are now. It takes a few milliseconds, and blocks on the disk.
    /// Errors: `Io`, `Corrupt`, `Stopped`.
    pub fn key_sizes(self, range: &KeyRange) -> Result<KeySizes, Error> {
        self.0.while_open(|| self.0.weigh_keys(range))
    }
}

/// The sizes of the first keys of [start, end) in the database file.
fn stored_sizes(db: &DbReader, start: &[u8], end: Option<&[u8]>) -> Result<KeySizes, Error> {
    let mut sizes = KeySizes::default();
    let mut effort = 0;
    let walked = db.each_version(start, end, &mut |key, version| {
        effort += 1;
        let bytes = key.len() as u64 + version.value_bytes;
        match sizes.keys.last_mut() {
            Some((last, size)) if *last == key => size.add_older(bytes),
            _ if effort > STEP_VERSIONS => {
                sizes.next = Some(Bytes::copy_from_slice(key));
                // Only an error ends the walk.
                return Err(Error::Stopped);
            }
            _ => {
                let mut size = KeySize::default();
                size.add_newest(bytes, version.tombstone);
                sizes.keys.push((Bytes::copy_from_slice(key), size));
                effort += key.len() / KEY_BYTES_PER_VERSION;
            }
        }
        Ok(())
    });
    if sizes.next.is_none() {
        walked?;
    }
    Ok(sizes)
}
