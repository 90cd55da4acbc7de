//! Reading: recent parts and base merged into one picture of the keys at a revision.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::types::RevisionPair;
use crate::base::{BaseReader, Hollow};
use crate::recent::{Part, Scanned};

mod changes;
mod count;
mod found_version;
mod lease_keys;
mod preread;
pub(crate) mod range;
mod snapshot;
mod sort;
pub(crate) mod tally;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
pub(crate) mod times;
mod values;

pub(crate) use found_version::FoundVersion;
pub(crate) use preread::Known;
pub(crate) use snapshot::StoredSizes;
pub(crate) use values::{KEY_VALUE_BYTES, fetched_in_steps};

/// The sources of a read, newest first: the active part, the part being flushed, and base. Every version in one source
/// is newer than all versions in the next.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    pub(crate) active: Arc<Part>,
    pub(crate) frozen: Option<Arc<Part>>,
    pub(crate) base: Arc<BaseReader>,
    /// The newest versions of some keys in base, looked up ahead.
    pub(crate) known: Option<Arc<Known>>,
    /// The versions with missing data. Set only during a salvage.
    pub(crate) hollow: Option<Arc<Hollow>>,
}

/// A piece of a range: the versions found, in key order, and the key to go on from.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) found: Vec<FoundVersion>,
    pub(crate) next: Option<Bytes>,
}

impl Sources {
    /// The newest version of `key` at or below `at`, which may be a tombstone. The first source that has one wins.
    pub(crate) fn get(&self, key: &[u8], at: RevisionPair) -> Result<Option<FoundVersion>, Error> {
        for part in self.parts() {
            if let Some(change) = part.get(key, at) {
                return Ok(Some(FoundVersion::Recent(change)));
            }
        }

        let Some((written_at, version)) = self.get_in_base(key, at)? else { return Ok(None) };
        Ok(Some(FoundVersion::in_base(Bytes::copy_from_slice(key), written_at, version)))
    }

    /// The key as it is at `at`; `None` if it does not exist there.
    pub(crate) fn get_live(&self, key: &[u8], at: RevisionPair) -> Result<Option<FoundVersion>, Error> {
        Ok(self.get(key, at)?.filter(|found| !found.is_tombstone()))
    }

    /// The newest version at or below `at` of each key in [start, end), tombstones included. Reads about `limit` keys of
    /// each source, so a long range takes several calls.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        limit: usize,
    ) -> Result<Chunk, Error> {
        // Scan the memtables. If both have a key, the active one wins.
        let mut next: Option<Bytes> = None;
        let mut recent: Vec<Arc<Change>> = Vec::new();
        for part in self.parts() {
            let Scanned { found, horizon } = part.scan(start, end, at, limit);
            recent = if recent.is_empty() { found } else { merged(recent, found) };
            next = earlier(next, horizon);
        }

        // Merge base in. If a memtable has the key, it wins. Base is scanned only as far as the memtables were: beyond
        // that, they may have a newer version.
        let end = next.as_deref().or(end);
        let mut visited = 0;
        let mut base_horizon = None;
        let mut recent = recent.into_iter().peekable();
        let mut found: Vec<FoundVersion> = Vec::with_capacity(recent.len());
        self.base.scan(start, end, at, &mut |key, written_at, version| {
            if visited == limit {
                base_horizon = Some(key);
                return false;
            }
            visited += 1;

            while let Some(change) = recent.next_if(|change| change.key < key) {
                found.push(FoundVersion::Recent(change));
            }
            if recent.peek().is_none_or(|change| change.key != key) {
                found.push(FoundVersion::in_base(key, written_at, version));
            }
            true
        })?;
        found.extend(recent.map(FoundVersion::Recent));

        // The chunk ends at the first key that some source has not read.
        let next = earlier(next, base_horizon);
        if let Some(next) = &next {
            found.truncate(found.partition_point(|found| found.key() < next));
        }
        Ok(Chunk { found, next })
    }

    /// Base alone, with a new part in front of it.
    pub(crate) fn of_base(base: Arc<BaseReader>) -> Sources {
        Sources { active: Arc::new(Part::default()), frozen: None, base, known: None, hollow: None }
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        std::iter::once(&self.active).chain(&self.frozen)
    }

    /// The memory of both parts, in bytes.
    pub(crate) fn recent_weight(&self) -> usize {
        self.parts().map(|part| part.read().weight).sum()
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

/// The earlier of two keys, where none means the end of the range.
fn earlier(a: Option<Bytes>, b: Option<Bytes>) -> Option<Bytes> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}
