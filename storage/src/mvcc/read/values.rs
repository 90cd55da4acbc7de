//! Fetches the values of found versions. A scan reads only `index`; the large values follow here, from `changes`.

use crate::db::DbReader;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::reply::KeyValue;
use crate::mvcc::read::value_cache::{CachedRead, WantedValue};
use crate::mvcc::read::{FoundVersion, Sources};

/// The most bytes of values, and the most keys, that are fetched between two checks of the permit. The limits are high,
/// because each batch is read in disk order.
const FETCH_BYTES: usize = 4 << 20;
const FETCH_KEYS: usize = 16 << 10;

/// The memory overhead of a key in a reply, in bytes: the struct and the key's reference count.
pub(crate) const KEY_VALUE_BYTES: usize = std::mem::size_of::<KeyValue>() + 32;

impl Sources {
    /// The key with its value, which is fetched if necessary.
    pub(crate) fn key_value(&self, found: &FoundVersion) -> Result<KeyValue, Error> {
        self.cached_key_value(found.clone(), None)
    }

    /// Like `key_value`, through `cache`.
    pub(crate) fn cached_key_value(
        &self,
        found: FoundVersion,
        cache: Option<CachedRead<'_>>,
    ) -> Result<KeyValue, Error> {
        let mut wanted = Vec::from_iter(found.value_in_changes().map(|at| (0, at)));
        let mut kv = found.into_key_value();
        fetch(&self.db, cache, std::slice::from_mut(&mut kv), &mut wanted)?;
        Ok(kv)
    }
}

/// The keys of `found` with their values, in the same order. Fetches in batches, and checks `permit` after each.
pub(crate) fn fetch_values(
    db: &DbReader,
    cache: Option<CachedRead<'_>>,
    mut found: impl ExactSizeIterator<Item = FoundVersion>,
    permit: &dyn ReadPermit,
) -> Result<Vec<KeyValue>, Error> {
    permit.go_on(found.len() * KEY_VALUE_BYTES)?;

    let mut kvs = Vec::with_capacity(found.len());
    let mut wanted = Vec::new();
    while found.len() > 0 {
        let mut bytes = 0;
        for found in found.by_ref().take(FETCH_KEYS) {
            if let Some(at) = found.value_in_changes() {
                wanted.push((kvs.len(), at));
                bytes += found.numbers().value_len;
            }
            kvs.push(found.into_key_value());
            if bytes >= small!(FETCH_BYTES, 1) {
                break;
            }
        }

        fetch(db, cache, &mut kvs, &mut wanted)?;
        permit.go_on(bytes)?;
    }
    Ok(kvs)
}

/// Puts the `wanted` values into `kvs`, from the cache or else from `changes`, and empties `wanted`.
fn fetch(
    db: &DbReader,
    cache: Option<CachedRead<'_>>,
    kvs: &mut [KeyValue],
    wanted: &mut Vec<WantedValue>,
) -> Result<(), Error> {
    if let Some(cache) = cache
        && !wanted.is_empty()
    {
        cache.fill(kvs, wanted);
    }
    if wanted.is_empty() {
        return Ok(());
    }

    db.each_value(wanted, |position, value| {
        kvs.get_mut(position).expect("each wanted value has its key").value = value;
    })?;
    if let Some(cache) = cache {
        cache.offer(kvs, wanted);
    }
    wanted.clear();
    Ok(())
}
