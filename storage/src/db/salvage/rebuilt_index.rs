//! Rebuilds versions that lost their index rows from `changes`, as far as possible.

use super::*;
use crate::db::schema::layout::ChangeValue;

/// The versions to rebuild, by key. Used only if `changes` is complete, so that the set of versions is certain.
#[derive(Debug, Default)]
pub(super) struct Rebuilt {
    keys: BTreeMap<Bytes, BTreeMap<RevisionPair, RebuiltKind>>,
    /// The leases that keys are attached to.
    leases: BTreeMap<Bytes, i64>,
    /// Compaction may have dropped versions up to this revision, except a key's last one if that is a put.
    oldest_retained: Revision,
}

/// The kind of a version according to `changes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RebuiltKind {
    Tombstone,
    /// A put with a value of this length in `changes`; `None` if the value was in `index`.
    Put(Option<u64>),
}

impl RebuiltKind {
    pub(super) fn of(value: &ChangeValue<'_>) -> RebuiltKind {
        match value {
            ChangeValue::Tombstone => RebuiltKind::Tombstone,
            stored => RebuiltKind::Put(stored.len()),
        }
    }
}

/// The state of a key before one of its versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Before {
    Unknown,
    /// The key does not exist.
    Absent,
    /// Its create revision and version.
    Put(Revision, i64),
}

impl Rebuilt {
    /// Looks up the leases of these keys. `lease_keys` must be intact.
    pub(super) fn new(
        keys: BTreeMap<Bytes, BTreeMap<RevisionPair, RebuiltKind>>,
        source: &CorruptDb,
        meta: &Meta,
    ) -> Result<Rebuilt, Error> {
        let oldest_retained = meta.applied.compacted.max(meta.cursor.main);
        let mut rebuilt = Rebuilt { keys, leases: BTreeMap::new(), oldest_retained };
        source.walk(TableId::LeaseKeys, |met| {
            if let Met::Row(key, _) = met
                && let Some((lease, key)) = key.split_first_chunk()
                && let Some((key, _)) = rebuilt.keys.get_key_value(key)
            {
                rebuilt.leases.insert(key.clone(), i64::from_be_bytes(*lease));
            }
            Ok(())
        })?;
        Ok(rebuilt)
    }

    /// The keys, in order.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.keys()
    }

    /// All versions of a key, oldest first: `sound`, from `index`, and the rebuilt ones. Records rebuilt puts and their
    /// unknown fields in `hollow`.
    pub(super) fn versions(&self, key: &Bytes, sound: Vec<VersionAt>, hollow: &Hollow) -> Vec<VersionAt> {
        let mut all: BTreeMap<RevisionPair, Result<Version, RebuiltKind>> =
            sound.into_iter().map(|(at, version)| (at, Ok(version))).collect();
        all.extend(self.keys.get(key).into_iter().flatten().map(|(at, kind)| (*at, Err(*kind))));
        let newest = all.keys().next_back().copied();
        let mut before = Before::Absent;
        let mut versions = Vec::with_capacity(all.len());
        for (at, found) in all {
            if at.main <= self.oldest_retained {
                before = Before::Unknown;
            }
            let version = match found {
                Ok(version) => version,
                Err(RebuiltKind::Tombstone) => Version::Tombstone,
                Err(RebuiltKind::Put(len)) => {
                    let lease = self.leases.get(key).copied().filter(|_| newest == Some(at));
                    let numbers = match before {
                        Before::Unknown => None,
                        Before::Absent => Some((at.main, 1)),
                        Before::Put(create, version) => Some((create, version + 1)),
                    };
                    // A key absent from `lease_keys` may still name a lease that no longer exists.
                    let unknown = Unknown { value: len.is_none(), numbers: numbers.is_none(), lease: lease.is_none() };
                    hollow.insert(key, at, unknown, unknown.to_string());
                    let (create, version) = numbers.unwrap_or((at.main, 1));
                    let value = len.map_or(IndexValue::Inline(Bytes::new()), IndexValue::InChanges);
                    Version::Put { create, version, lease: lease.unwrap_or(0), value }
                }
            };
            before = match version {
                Version::Tombstone => Before::Absent,
                Version::Put { .. } if hollow.unknown(at).numbers => Before::Unknown,
                Version::Put { create, version, .. } => Before::Put(create, version),
            };
            versions.push((at, version));
        }
        versions
    }
}
