//! Tells whether a range has keys that are no Kubernetes objects.
//!
//! By default a compaction keeps no history of such keys, and a deleted one leaves no trace. So a client must learn
//! that an answer about the past may lack them. An apiserver owns all keys below its prefix, which each of its objects
//! tells. The search therefore takes one seek for each cluster.

use bytes::Bytes;
use objects::StoredValue;
use objects::keys::{KubeRegistry, folder_of_key};
use storage::upkeep::COMPACTOR_KEY;
use storage::{Error, HistoryView, Key, KeyRange, PastVersion, RangeEnd, ReadPermit};

use super::values::last_put;

/// A range that takes more seeks counts as one with other keys.
const SEEKS_MAX: usize = 10_000;

/// False if the range has Kubernetes' objects, and no other key outside their clusters.
pub(super) fn may_have_other_keys(
    view: &HistoryView,
    range: &KeyRange,
    permit: &dyn ReadPermit,
) -> Result<bool, Error> {
    let mut rest = range.clone();
    let mut has_objects = false;
    for _ in 0..SEEKS_MAX {
        permit.go_on(0)?;
        let (found, next) = view.scan(&rest, view.current(), 1)?;
        let next = match found.first() {
            None => next,
            Some(first) if first.key() == COMPACTOR_KEY => Some([COMPACTOR_KEY, &[0]].concat().into()),
            Some(first) => {
                let Some(prefix) = cluster_prefix(view, first)? else { return Ok(true) };
                has_objects = true;
                if let RangeEnd::Before(end) = KeyRange::prefix(Key::new(prefix)?).end { Some(end) } else { None }
            }
        };
        match next {
            Some(next) if range.contains(&next) => rest.start = Key::new(next)?,
            _ => return Ok(!has_objects),
        }
    }
    Ok(true)
}

/// The prefix of an object's cluster; `None` for any other key. If the value does not tell, it is the top folder.
fn cluster_prefix(view: &HistoryView, version: &PastVersion) -> Result<Option<Bytes>, Error> {
    let key = version.key();
    let value = match last_put(view, version)?.map(|put| view.fetch(&put)) {
        Some(Ok(found)) => StoredValue::of(&found.value),
        None | Some(Err(Error::Corrupt { .. } | Error::Compacted { .. })) => StoredValue::Opaque,
        Some(Err(error)) => return Err(error),
    };

    let cluster = match value {
        StoredValue::Object(object) => KubeRegistry::of_object(key, &object),
        StoredValue::Opaque => None,
        StoredValue::Other => return Ok(None),
    };
    let prefix = cluster.as_ref().map_or(folder_of_key(key, 0, 1, b'/'), |cluster| cluster.prefix().as_bytes());
    Ok(Some(if !prefix.is_empty() && key.starts_with(prefix) { key.slice(..prefix.len()) } else { key.clone() }))
}
