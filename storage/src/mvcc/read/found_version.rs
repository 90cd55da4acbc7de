//! The version of a key that a read has found, in a memtable or in the database file. A large value in the database
//! file is not fetched yet.

use std::sync::Arc;

use bytes::Bytes;

use crate::db::{IndexValue, Version};
use crate::model::change::{Change, ChangeKind};
use crate::model::reply::KeyValue;
use crate::model::types::{Revision, RevisionPair};

/// A put or a tombstone, as its source stores it.
#[derive(Clone, Debug)]
pub(crate) enum FoundVersion {
    /// In a memtable.
    Memtables(Arc<Change>),
    /// In the database file. If a scan has found it, its key and value share a few kB with their neighbours.
    Db(StoredVersion),
}

/// A version in the database file, with its key and its revision pair.
#[derive(Clone, Debug)]
pub(crate) struct StoredVersion {
    key: Bytes,
    at: RevisionPair,
    version: Version,
}

impl FoundVersion {
    pub(super) fn in_db(key: Bytes, at: RevisionPair, version: Version) -> FoundVersion {
        FoundVersion::Db(StoredVersion { key, at, version })
    }

    pub(crate) fn key(&self) -> &Bytes {
        match self {
            FoundVersion::Memtables(change) => &change.key,
            FoundVersion::Db(found) => &found.key,
        }
    }

    pub(crate) fn revision_pair(&self) -> RevisionPair {
        match self {
            FoundVersion::Memtables(change) => change.at,
            FoundVersion::Db(found) => found.at,
        }
    }

    /// The estimated memory of this entry in a result list, in bytes. A change in a memtable is shared, and does not
    /// count.
    pub(crate) fn weight(&self) -> usize {
        // The list grows by doubling, so on average a third of it is spare.
        let slot = size_of::<FoundVersion>() * 3 / 2;
        match self {
            FoundVersion::Memtables(_) => slot,
            FoundVersion::Db(found) => slot + found.key.len() + self.value_in_memory().map_or(0, Bytes::len),
        }
    }

    /// Gives the key and a small value memory of their own, so that keeping few keys of a scan pins no neighbours.
    pub(super) fn detach(&mut self) {
        let FoundVersion::Db(found) = self else { return };
        found.key = Bytes::copy_from_slice(&found.key);
        if let Version::Put { value: IndexValue::Inline(value), .. } = &mut found.version {
            *value = Bytes::copy_from_slice(value);
        }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            FoundVersion::Memtables(change) => change.is_tombstone(),
            FoundVersion::Db(found) => matches!(found.version, Version::Tombstone),
        }
    }

    /// The key with its version triple and lease, and an empty value.
    pub(crate) fn without_value(&self) -> KeyValue {
        self.clone().into_key()
    }

    /// Like `without_value`.
    pub(crate) fn into_key(self) -> KeyValue {
        KeyValue { value: Bytes::new(), ..self.into_key_value() }
    }

    /// The key with its version triple and lease. The value is empty if it must be fetched from `changes`.
    #[inline]
    pub(super) fn into_key_value(self) -> KeyValue {
        let VersionNumbers { create, version, lease, .. } = self.numbers();
        let mod_revision = self.revision_pair().main.0;
        let (key, value) = match self {
            FoundVersion::Memtables(ref change) => {
                (change.key.clone(), self.value_in_memory().cloned().unwrap_or_default())
            }
            FoundVersion::Db(found) => match found.version {
                Version::Put { value: IndexValue::Inline(value), .. } => (found.key, value),
                _ => (found.key, Bytes::new()),
            },
        };
        KeyValue { key, create_revision: create.0, mod_revision, version, value, lease }
    }

    /// The numbers of a put; all zero for a tombstone.
    pub(crate) fn numbers(&self) -> VersionNumbers {
        match self {
            FoundVersion::Memtables(change) => match &change.kind {
                ChangeKind::Put { create, version, lease, value } => {
                    VersionNumbers { create: *create, version: *version, lease: *lease, value_len: value.len() }
                }
                ChangeKind::Tombstone => VersionNumbers::default(),
            },
            FoundVersion::Db(found) => match &found.version {
                Version::Put { create, version, lease, value } => {
                    let value_len = match value {
                        IndexValue::Inline(value) => value.len(),
                        IndexValue::InChanges(len) => usize::try_from(*len).unwrap_or(usize::MAX),
                    };
                    VersionNumbers { create: *create, version: *version, lease: *lease, value_len }
                }
                Version::Tombstone => VersionNumbers::default(),
            },
        }
    }

    /// The revision pair under which `changes` stores the value; `None` if there is nothing to fetch.
    pub(crate) fn value_in_changes(&self) -> Option<RevisionPair> {
        match self {
            FoundVersion::Db(found) => match found.version {
                Version::Put { value: IndexValue::InChanges(_), .. } => Some(found.at),
                _ => None,
            },
            FoundVersion::Memtables(_) => None,
        }
    }

    /// The value, if it is in memory already. `None` for a tombstone, and for a value that must be fetched from
    /// `changes`.
    pub(crate) fn value_in_memory(&self) -> Option<&Bytes> {
        match self {
            FoundVersion::Memtables(change) => match &change.kind {
                ChangeKind::Put { value, .. } => Some(value),
                ChangeKind::Tombstone => None,
            },
            FoundVersion::Db(found) => match &found.version {
                Version::Put { value: IndexValue::Inline(value), .. } => Some(value),
                _ => None,
            },
        }
    }
}

/// The create revision, version number and lease of a put, and the length of its value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VersionNumbers {
    pub(crate) create: Revision,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value_len: usize,
}
