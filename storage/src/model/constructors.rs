//! Short ways to build requests. Each fills the public fields of its request, which remain for all other cases.

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::request::{
    At, Content, DeleteRange, Key, KeyRange, Put, PutLease, PutValue, RangeEnd, RangeRequest, SortOrder, SortTarget,
};
use crate::model::types::{LeaseId, Revision};

impl Key {
    /// A key from borrowed bytes or text. Errors: `KeyNotProvided` if there are none.
    pub fn copy_of(key: impl AsRef<[u8]>) -> Result<Key, Error> {
        Key::new(Bytes::copy_from_slice(key.as_ref()))
    }
}

impl KeyRange {
    /// Every key that starts with `prefix`, which may be empty.
    pub(crate) fn prefix_or_all(prefix: &[u8]) -> KeyRange {
        Key::copy_of(prefix).map_or_else(|_| KeyRange::all(), KeyRange::prefix)
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
    }
}

impl Put {
    /// Sets a key to a copy of `value`, without a lease. Errors: `KeyNotProvided` if the key is empty.
    pub fn new(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Put, Error> {
        let value = PutValue::Set(Bytes::copy_from_slice(value.as_ref()));
        Ok(Put { key: Key::copy_of(key)?, value, lease: PutLease::Detach, prev_kv: false })
    }

    /// Attaches the key to a lease. The key is deleted when the lease ends. The id 0 means no lease, as in
    /// [`KeyValue::lease`](crate::KeyValue::lease).
    #[must_use]
    pub fn with_lease(self, lease: LeaseId) -> Put {
        Put { lease: if lease.0 == 0 { PutLease::Detach } else { PutLease::Attach(lease) }, ..self }
    }

    /// Asks for the previous version of the key in the reply.
    #[must_use]
    pub fn with_prev_kv(self) -> Put {
        Put { prev_kv: true, ..self }
    }
}

impl DeleteRange {
    /// Deletes all keys of a range.
    pub fn new(range: KeyRange) -> DeleteRange {
        DeleteRange { range, prev_kv: false }
    }

    /// Deletes one key. Errors: `KeyNotProvided` if it is empty.
    pub fn key(key: impl AsRef<[u8]>) -> Result<DeleteRange, Error> {
        Key::copy_of(key).map(KeyRange::single).map(DeleteRange::new)
    }

    /// Deletes all keys with a prefix. Errors: `KeyNotProvided` if it is empty; [`KeyRange::all`] means every key.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Result<DeleteRange, Error> {
        Key::copy_of(prefix).map(KeyRange::prefix).map(DeleteRange::new)
    }

    /// Asks for the deleted keys and their values in the reply.
    #[must_use]
    pub fn with_prev_kv(self) -> DeleteRange {
        DeleteRange { prev_kv: true, ..self }
    }
}

impl RangeRequest {
    /// Reads one key. Errors: `KeyNotProvided` if it is empty.
    pub fn key(key: impl AsRef<[u8]>) -> Result<RangeRequest, Error> {
        Key::copy_of(key).map(KeyRange::single).map(RangeRequest::new)
    }

    /// Reads all keys with a prefix. Errors: `KeyNotProvided` if it is empty; [`KeyRange::all`] means every key.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Result<RangeRequest, Error> {
        Key::copy_of(prefix).map(KeyRange::prefix).map(RangeRequest::new)
    }

    /// Reads the keys as they were at a revision.
    #[must_use]
    pub fn at_revision(self, revision: impl Into<Revision>) -> RangeRequest {
        RangeRequest { at: At::Revision(revision.into().0), ..self }
    }

    /// Reads at most so many keys; 0 means all. The reply's `more` says whether keys were left out.
    #[must_use]
    pub fn with_limit(self, keys: usize) -> RangeRequest {
        RangeRequest { limit: i64::try_from(keys).unwrap_or(i64::MAX), ..self }
    }

    /// Leaves out `key` and all keys before it. With the last key of a page, this reads the next page.
    ///
    /// In descending key order it leaves out the higher keys, so set `order` first. A request that sorts by another
    /// field has no such pages.
    #[must_use]
    pub fn after(self, key: impl AsRef<[u8]>) -> RangeRequest {
        if self.order == SortOrder::Descend && self.target == SortTarget::Key {
            return self.below(key.as_ref());
        }

        let next = Key::new([key.as_ref(), &[0]].concat()).expect("it has at least the zero byte");
        if next <= self.range.start {
            return self;
        }
        let end = match self.range.end {
            // The single key lies before `next`, so nothing is left.
            RangeEnd::SingleKey => RangeEnd::Before(next.bytes().clone()),
            end => end,
        };
        RangeRequest { range: KeyRange { start: next, end }, ..self }
    }

    fn below(mut self, key: &[u8]) -> RangeRequest {
        if key <= self.range.start.as_ref() || self.range.contains(key) {
            self.range.end = RangeEnd::Before(Bytes::copy_from_slice(key));
        }
        self
    }

    /// Leaves out the values.
    #[must_use]
    pub fn keys_only(self) -> RangeRequest {
        RangeRequest { content: Content::KeysOnly, ..self }
    }

    /// Only counts the keys.
    #[must_use]
    pub fn count_only(self) -> RangeRequest {
        RangeRequest { content: Content::CountOnly, ..self }
    }
}
