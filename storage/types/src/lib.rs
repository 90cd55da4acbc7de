//! The numbers that `storage` and `compaction` share. Programs get them from `storage`.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A main revision of the store: 1 when empty, one more per request that changes something.
///
/// It compares with the plain numbers of etcd's data model, such as a key's `mod_revision`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Revision(pub i64);

impl Revision {
    /// The revision of an empty store.
    pub const FIRST: Revision = Revision(1);

    /// The revision after this one.
    pub fn next(self) -> Revision {
        Revision(self.0 + 1)
    }
}

impl From<i64> for Revision {
    fn from(revision: i64) -> Revision {
        Revision(revision)
    }
}

impl PartialEq<i64> for Revision {
    fn eq(&self, other: &i64) -> bool {
        self.0 == *other
    }
}

impl PartialEq<Revision> for i64 {
    fn eq(&self, other: &Revision) -> bool {
        *self == other.0
    }
}

impl PartialOrd<i64> for Revision {
    fn partial_cmp(&self, other: &i64) -> Option<Ordering> {
        self.0.partial_cmp(other)
    }
}

impl PartialOrd<Revision> for i64 {
    fn partial_cmp(&self, other: &Revision) -> Option<Ordering> {
        self.partial_cmp(&other.0)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The limit at which puts are refused for lack of space. It counts the same bytes as [`SpaceUse::used_bytes`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataLimit {
    /// The limit in bytes.
    pub bytes: u64,
    /// True if the volume sets it, false for the quota.
    pub by_volume: bool,
}

/// The bytes that count against the data limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpaceUse {
    /// The limit at which puts are refused.
    pub limit: DataLimit,
    /// All bytes in use.
    pub used_bytes: u64,
    /// The part of them that is still in memory. It may shrink when it is flushed.
    pub unflushed_bytes: u64,
    /// The stored bytes of the kept history, as far as they are counted.
    pub history_bytes: u64,
    /// True if puts wait for space, or are refused until there is some.
    pub writes_wait: bool,
}
