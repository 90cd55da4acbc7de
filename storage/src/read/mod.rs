//! Reading: recent parts and base merged into one picture of the keys at a revision.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::api::change::{Change, ChangeKind};
use crate::api::error::Error;
use crate::api::permit::ReadPermit;
use crate::api::reply::KeyValue;
use crate::api::types::{LeaseId, Revision, RevisionPair};
use crate::base::{BackwardReader, BaseReader, ChangeHead, Hollow, IndexValue, NextVersion, Version};
use crate::recent::{Part, Scanned};

mod lease_keys;
pub(crate) mod range;
pub(crate) mod tally;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
pub(crate) mod times;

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

/// Prefetched keys, each with its newest version in base and that version's place; `None` if base lacks the key.
pub(crate) type Known = HashMap<Bytes, Option<(RevisionPair, Version)>>;

/// The newest version of a key at some revision, its value not yet fetched if it lies in base.
#[derive(Clone, Debug)]
pub(crate) enum FoundVersion {
    Recent(Arc<Change>),
    /// Boxed, so that long result lists are cheap to move.
    Base(Box<StoredVersion>),
}

/// A version of a key in base, and its place.
#[derive(Clone, Debug)]
pub(crate) struct StoredVersion {
    key: Bytes,
    at: RevisionPair,
    version: Version,
}

/// A piece of a range: the versions found, in key order, and the key to go on from.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) found: Vec<FoundVersion>,
    pub(crate) next: Option<Bytes>,
}

impl Sources {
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

    /// The newest version of `key` at or below `at`, tombstones included.
    pub(crate) fn get(&self, key: &[u8], at: RevisionPair) -> Result<Option<FoundVersion>, Error> {
        if let Some(change) = self.parts().find_map(|part| part.get(key, at)) {
            return Ok(Some(FoundVersion::Recent(change)));
        }
        let known = self.known.as_ref().filter(|_| at == RevisionPair::MAX).and_then(|known| known.get(key));
        let stored = match known {
            Some(known) => known.clone(),
            None => self.base.get(key, at)?,
        };
        Ok(stored.map(|(at, version)| FoundVersion::in_base(Bytes::copy_from_slice(key), at, version)))
    }

    /// The key as it is at `at`; `None` if it does not exist there.
    pub(crate) fn get_live(&self, key: &[u8], at: RevisionPair) -> Result<Option<FoundVersion>, Error> {
        Ok(self.get(key, at)?.filter(|found| !found.is_tombstone()))
    }

    /// The newest version at or below `at` of each key in [start, end), tombstones included, about `limit` keys of each
    /// source.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        limit: usize,
    ) -> Result<Chunk, Error> {
        let mut next: Option<Bytes> = None;
        let mut recent: Vec<Arc<Change>> = Vec::new();
        for part in self.parts() {
            let Scanned { found, horizon } = part.scan(start, end, at, limit);
            recent = if recent.is_empty() { found } else { merged(recent, found) };
            next = earlier(next, horizon);
        }
        // Scan base only as far as the parts were scanned: beyond that, a part may hold a newer version.
        let end = match (&next, end) {
            (Some(next), _) => Some(next.as_ref()),
            (None, end) => end,
        };
        let mut visited = 0;
        let mut cut = None;
        let mut recent = recent.into_iter().peekable();
        let mut found: Vec<FoundVersion> = Vec::with_capacity(recent.len());
        let mut visit = |key: Bytes, at, version| {
            if visited == limit {
                cut = Some(key);
                return false;
            }
            visited += 1;
            while let Some(change) = recent.next_if(|change| change.key < key) {
                found.push(FoundVersion::Recent(change));
            }
            if recent.peek().is_none_or(|change| change.key != key) {
                found.push(FoundVersion::in_base(key, at, version));
            }
            true
        };
        self.base.scan(start, end, at, &mut visit)?;
        found.extend(recent.map(FoundVersion::Recent));
        let next = earlier(next, cut);
        if let Some(next) = &next {
            found.truncate(found.partition_point(|found| found.key() < next));
        }
        Ok(Chunk { found, next })
    }

    /// One key with its value.
    pub(crate) fn key_value(&self, found: &FoundVersion) -> Result<KeyValue, Error> {
        let mut kv = found.without_value();
        kv.value = match found.value_in_history() {
            Some(at) => self.base.value(at)?,
            None => found.value_at_hand().cloned().unwrap_or_default(),
        };
        Ok(kv)
    }

    /// Two keys that enclose all keys of a lease; `None` if it has none.
    pub(crate) fn lease_bounds(&self, lease: LeaseId) -> Result<Option<(Bytes, Bytes)>, Error> {
        let mut keys = self.base.lease_bounds(lease)?;
        keys.extend(self.parts().flat_map(|part| part.lease_bounds(lease)));
        Ok(keys.iter().min().cloned().zip(keys.iter().max().cloned()))
    }

    /// The keys attached to a lease after the last change applied, in key order.
    pub(crate) fn lease_keys(&self, lease: LeaseId) -> Result<Vec<Bytes>, Error> {
        let mut keys = Vec::new();
        self.visit_lease_keys(lease, &[], &mut |key| {
            keys.push(key);
            Ok(true)
        })?;
        Ok(keys)
    }

    /// Changes in order, whole revisions, `from` to `upto`, about `max_bytes`; from base first, then from the parts.
    pub(crate) fn changes(&self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        self.changes_cut(RevisionPair { main: from, sub: 0 }, upto, max_bytes, usize::MAX)
    }

    /// Like `changes`, but ends even within a revision once the changes weigh `cut_bytes`, which is above 0.
    pub(crate) fn changes_cut(
        &self,
        from: RevisionPair,
        upto: Revision,
        max_bytes: usize,
        cut_bytes: usize,
    ) -> Result<Vec<Arc<Change>>, Error> {
        let flushed = self.base.applied().revision;
        if from.main <= flushed {
            let stored = self.base.changes_cut(from, upto.min(flushed), max_bytes, cut_bytes)?;
            if !stored.is_empty() {
                return Ok(stored);
            }
        }
        for part in self.frozen.iter().chain(std::iter::once(&self.active)) {
            let changes = part.changes(from, upto, max_bytes, cut_bytes);
            if !changes.is_empty() {
                return Ok(changes);
            }
        }
        Ok(Vec::new())
    }
}

impl Sources {
    /// Passes about `max_bytes` of changes, newest first, and visits those that a compaction at `compacted` leaves.
    /// False if no change remained.
    pub(crate) fn step_back(
        &self,
        reader: &mut BackwardReader,
        (compacted, max_bytes): (Revision, usize),
        mut visit: impl FnMut(&Change),
    ) -> Result<bool, Error> {
        for part in self.parts() {
            let changes = part.changes_below(reader.below, max_bytes);
            let Some(oldest) = changes.first() else { continue };
            reader.below = oldest.at;
            for change in changes.iter().rev() {
                let head =
                    ChangeHead { key: &change.key, at: change.at, is_tombstone: change.is_tombstone(), next: None };
                if self.outlives(head, compacted)? {
                    visit(change);
                }
            }
            return Ok(true);
        }
        reader.step(&self.base, max_bytes, |head| self.outlives(head, compacted), visit)
    }

    /// True if a stored change stays after a compaction: it is a put that `compacted` sees, or no older than that.
    fn outlives(&self, change: ChangeHead<'_>, compacted: Revision) -> Result<bool, Error> {
        let seen = RevisionPair::last_of(compacted);
        Ok(match change.next {
            _ if change.at.main >= compacted || self.base.swept() >= compacted => true,
            _ if change.is_tombstone => false,
            Some(NextVersion::At(next)) => next > compacted,
            Some(NextVersion::NoneUpTo(reached)) if reached >= compacted => true,
            Some(NextVersion::NoneUpTo(reached)) if reached >= self.base.applied().revision => {
                self.parts().all(|part| part.get(change.key, seen).is_none())
            }
            _ => self.get(change.key, seen)?.is_some_and(|found| found.revision_pair() == change.at),
        })
    }

    /// Counts the stored data for a snapshot. Reads `index` only if kept history is more than 3 % of the data.
    pub(crate) fn sizes(&self, compacted: Revision) -> StoredSizes {
        let base = &self.base;
        let mut sizes =
            StoredSizes { versions: base.changes_stored(), data_bytes: base.data_bytes(), marks: base.marks_stored() };
        if base.kept().is_some() && base.swept() < compacted && base.old_data_bytes() > sizes.data_bytes / 32 {
            // The sizes are upper bounds, and the snapshot's own reads report damage.
            let (versions, bytes) = base.hidden_by(compacted).unwrap_or_default();
            sizes.versions = sizes.versions.saturating_sub(versions);
            sizes.data_bytes = sizes.data_bytes.saturating_sub(bytes);
        }
        for part in self.parts().map(|part| part.read()) {
            sizes.versions += part.changes.len() as u64;
            sizes.data_bytes += part.changes.iter().map(|change| change.data_bytes() as u64).sum::<u64>();
            sizes.marks += part.marks.len() as u64;
        }
        sizes
    }
}

/// Upper bounds for the readable data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredSizes {
    pub(crate) versions: u64,
    /// Of keys and values.
    pub(crate) data_bytes: u64,
    pub(crate) marks: u64,
}

impl FoundVersion {
    fn in_base(key: Bytes, at: RevisionPair, version: Version) -> FoundVersion {
        FoundVersion::Base(Box::new(StoredVersion { key, at, version }))
    }

    pub(crate) fn key(&self) -> &Bytes {
        match self {
            FoundVersion::Recent(change) => &change.key,
            FoundVersion::Base(found) => &found.key,
        }
    }

    pub(crate) fn revision_pair(&self) -> RevisionPair {
        match self {
            FoundVersion::Recent(change) => change.at,
            FoundVersion::Base(found) => found.at,
        }
    }

    /// The estimated memory of this entry in a result list, in bytes. Excludes a recent change, which is shared.
    pub(crate) fn weight(&self) -> usize {
        // The list grows by doubling.
        let at = 2 * std::mem::size_of::<FoundVersion>();
        match self {
            FoundVersion::Recent(_) => at,
            FoundVersion::Base(found) => {
                let value = self.value_at_hand().map_or(0, Bytes::len);
                at + std::mem::size_of::<StoredVersion>() + allocated(found.key.len()) + allocated(value)
            }
        }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            FoundVersion::Recent(change) => change.is_tombstone(),
            FoundVersion::Base(found) => matches!(found.version, Version::Tombstone),
        }
    }

    /// Everything but the value.
    pub(crate) fn without_value(&self) -> KeyValue {
        let VersionNumbers { create, version, lease, .. } = self.numbers();
        KeyValue {
            key: self.key().clone(),
            create_revision: create.0,
            mod_revision: self.revision_pair().main.0,
            version,
            value: Bytes::new(),
            lease,
        }
    }

    /// The metadata of a put; all zero for a deletion.
    pub(crate) fn numbers(&self) -> VersionNumbers {
        match self {
            FoundVersion::Recent(change) => match &change.kind {
                ChangeKind::Put { create, version, lease, value } => {
                    VersionNumbers { create: *create, version: *version, lease: *lease, value_len: value.len() }
                }
                ChangeKind::Tombstone => VersionNumbers::default(),
            },
            FoundVersion::Base(found) => match &found.version {
                Version::Put { create, version, lease, value } => {
                    let value_len = match value {
                        IndexValue::Inline(value) => value.len(),
                        IndexValue::History(len) => usize::try_from(*len).unwrap_or(usize::MAX),
                    };
                    VersionNumbers { create: *create, version: *version, lease: *lease, value_len }
                }
                Version::Tombstone => VersionNumbers::default(),
            },
        }
    }

    pub(crate) fn value_in_history(&self) -> Option<RevisionPair> {
        match self {
            FoundVersion::Base(found) => match found.version {
                Version::Put { value: IndexValue::History(_), .. } => Some(found.at),
                _ => None,
            },
            FoundVersion::Recent(_) => None,
        }
    }

    /// The value, unless it has to be fetched.
    pub(crate) fn value_at_hand(&self) -> Option<&Bytes> {
        match self {
            FoundVersion::Recent(change) => match &change.kind {
                ChangeKind::Put { value, .. } => Some(value),
                ChangeKind::Tombstone => None,
            },
            FoundVersion::Base(found) => match &found.version {
                Version::Put { value: IndexValue::Inline(value), .. } => Some(value),
                _ => None,
            },
        }
    }
}

/// The size of an allocation of `bytes`, after the allocator's rounding.
fn allocated(bytes: usize) -> usize {
    bytes.next_multiple_of(16)
}

/// The numbers of a version, and how long its value is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VersionNumbers {
    pub(crate) create: Revision,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value_len: usize,
}

/// The value bytes and keys fetched between two permit checks. Large, because each batch is read in disk order.
const FETCH_BYTES: usize = 4 << 20;
const FETCH_KEYS: usize = 16 << 10;

/// The memory overhead of a key in a reply, in bytes: the struct and the key's reference count.
pub(crate) const KEY_VALUE_BYTES: usize = std::mem::size_of::<KeyValue>() + 32;

/// Fetches the values of `found` and keeps their order. Checks `permit` between steps.
pub(crate) fn fetched_in_steps(
    base: &BaseReader,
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
            bytes += if fits && found.value_in_history().is_some() { found.numbers().value_len } else { 0 };
            fits
        };
        let (step, after) = rest.split_at(rest.iter().take(FETCH_KEYS).take_while(fits).count());
        kvs.extend(fetched(base, step)?);
        permit.go_on(bytes)?;
        rest = after;
    }
    Ok(kvs)
}

/// Fetches values from `history` in revision order, and returns them in the order of `found`.
fn fetched(base: &BaseReader, found: &[FoundVersion]) -> Result<Vec<KeyValue>, Error> {
    let far: Vec<RevisionPair> = found.iter().filter_map(FoundVersion::value_in_history).collect();
    let mut fetched = base.values(&far)?.into_iter();
    let filled = found.iter().map(|found| {
        let value = match found.value_in_history() {
            Some(_) => fetched.next(),
            None => found.value_at_hand().cloned(),
        };
        KeyValue { value: value.unwrap_or_default(), ..found.without_value() }
    });
    Ok(filled.collect())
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
