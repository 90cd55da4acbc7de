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
    /// In the database file. Boxed, so that long result lists are cheap to move.
    Db(Box<StoredVersion>),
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
        FoundVersion::Db(Box::new(StoredVersion { key, at, version }))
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
        // The list grows by doubling.
        let slot = 2 * std::mem::size_of::<FoundVersion>();
        match self {
            FoundVersion::Memtables(_) => slot,
            FoundVersion::Db(found) => {
                let value = self.value_in_memory().map_or(0, Bytes::len);
                slot + std::mem::size_of::<StoredVersion>() + allocated(found.key.len()) + allocated(value)
            }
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

/// The size of an allocation of `bytes`, after the allocator's rounding.
fn allocated(bytes: usize) -> usize {
    bytes.next_multiple_of(16)
}
