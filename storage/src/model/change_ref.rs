//! A change that borrows its key and value, for work that passes every version and keeps none.

use bytes::Bytes;

use crate::model::change::{Change, ChangeKind};
use crate::model::types::{Revision, RevisionPair};

/// A `Change` that borrows its bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeRef<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) at: RevisionPair,
    /// `None` for a deletion.
    pub(crate) put: Option<PutRef<'a>>,
}

/// The fields of `ChangeKind::Put`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PutRef<'a> {
    pub(crate) create: Revision,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value: &'a [u8],
}

impl ChangeRef<'_> {
    pub(crate) fn of(change: &Change) -> ChangeRef<'_> {
        let put = match change.kind {
            ChangeKind::Put { create, version, lease, ref value } => Some(PutRef { create, version, lease, value }),
            ChangeKind::Tombstone => None,
        };
        ChangeRef { key: &change.key, at: change.at, put }
    }

    /// A copy that owns its bytes.
    pub(crate) fn to_change(self) -> Change {
        let kind = match self.put {
            Some(PutRef { create, version, lease, value }) => {
                ChangeKind::Put { create, version, lease, value: Bytes::copy_from_slice(value) }
            }
            None => ChangeKind::Tombstone,
        };
        Change { key: Bytes::copy_from_slice(self.key), at: self.at, kind }
    }

    /// The bytes of its key and its value.
    pub(crate) fn data_bytes(&self) -> usize {
        self.key.len() + self.put.map_or(0, |put| put.value.len())
    }
}
