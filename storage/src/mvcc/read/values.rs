//! Fetches the values of found versions. A scan reads only `index`; the large values follow here, from `changes`.

use crate::db::DbReader;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::reply::KeyValue;
use crate::model::types::RevisionPair;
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
        let mut kv = found.without_value();
        kv.value = match found.value_in_changes() {
            Some(at) => self.db.value(at)?,
            None => found.value_in_memory().cloned().unwrap_or_default(),
        };
        Ok(kv)
    }
}

/// The keys of `found` with their values, in the same order. Fetches in batches, and checks `permit` after each.
pub(crate) fn fetch_values(
    db: &DbReader,
    found: &[FoundVersion],
    permit: &dyn ReadPermit,
) -> Result<Vec<KeyValue>, Error> {
    permit.go_on(found.len() * KEY_VALUE_BYTES)?;

    let mut kvs = Vec::with_capacity(found.len());
    let mut rest = found;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = |found: &&FoundVersion| {
            let fits = bytes < small!(FETCH_BYTES, 1);
            if fits && found.value_in_changes().is_some() {
                bytes += found.numbers().value_len;
            }
            fits
        };
        let (step, after) = rest.split_at(rest.iter().take(FETCH_KEYS).take_while(fits).count());

        kvs.extend(fetched(db, step)?);
        permit.go_on(bytes)?;
        rest = after;
    }
    Ok(kvs)
}

/// Fetches values from `changes` in revision order, and returns them in the order of `found`.
fn fetched(db: &DbReader, found: &[FoundVersion]) -> Result<Vec<KeyValue>, Error> {
    let in_history: Vec<RevisionPair> = found.iter().filter_map(FoundVersion::value_in_changes).collect();
    let mut fetched = db.values(&in_history)?.into_iter();
    let filled = found.iter().map(|found| {
        let value = match found.value_in_changes() {
            Some(_) => fetched.next(),
            None => found.value_in_memory().cloned(),
        };
        KeyValue { value: value.unwrap_or_default(), ..found.without_value() }
    });
    Ok(filled.collect())
}
