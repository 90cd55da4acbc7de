//! A change: one version of one key, the unit of MVCC.
//!
//! `apply` makes changes, the memtables and the database file store them, and watches deliver them. Nothing is
//! overwritten: a put adds a version, and a deletion adds a tombstone. The version triple of a put is:
//!
//! | etcd's field | here |
//! |---|---|
//! | `create_revision` | `create` |
//! | `mod_revision` | `at.main` |
//! | `version` | `version` |

use bytes::Bytes;

use crate::model::reply::KeyValue;
use crate::model::types::{Revision, RevisionPair};

/// A put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// A put, with the key's state after it.
    Put {
        /// The revision of the put that created the key.
        create: Revision,
        /// 1 for the put that creates the key, and one more for each later put. A deletion resets it.
        version: i64,
        /// The lease it is attached to; 0 if none.
        lease: i64,
        /// The value.
        value: Bytes,
    },
    /// A deletion.
    Tombstone,
}

/// One version of a key, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// The revision of the change, and its index within that revision.
    pub at: RevisionPair,
    /// The put or the deletion.
    pub kind: ChangeKind,
}

impl Change {
    /// True for a deletion.
    pub fn is_tombstone(&self) -> bool {
        matches!(self.kind, ChangeKind::Tombstone)
    }

    /// True for a put of a key that did not exist. Such a change has no previous version.
    pub(crate) fn creates_key(&self) -> bool {
        matches!(self.kind, ChangeKind::Put { create, .. } if create == self.at.main)
    }

    /// The key as readers see it after this change; `None` for a deletion.
    pub fn key_value(&self) -> Option<KeyValue> {
        match &self.kind {
            ChangeKind::Tombstone => None,
            ChangeKind::Put { create, version, lease, value } => Some(KeyValue {
                key: self.key.clone(),
                create_revision: create.0,
                mod_revision: self.at.main.0,
                version: *version,
                value: value.clone(),
                lease: *lease,
            }),
        }
    }

    /// The memory that the change takes in a memtable, in bytes: its key, its value, and a fixed overhead.
    pub fn weight(&self) -> usize {
        self.data_bytes() + Change::OVERHEAD
    }

    /// The bytes of its key and its value.
    pub(crate) fn data_bytes(&self) -> usize {
        let value = match &self.kind {
            ChangeKind::Put { value, .. } => value.len(),
            ChangeKind::Tombstone => 0,
        };
        self.key.len() + value
    }

    /// The memory that a memtable needs for each change besides its key and value, in bytes, rounded up.
    pub(crate) const OVERHEAD: usize = 288;
}
