//! Reads and deletes one key.

use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::reply::{DeleteRangeReply, KeyValue};
use crate::model::request::{DeleteRange, RangeRequest};
use crate::model::types::Revision;

impl Keyspace {
    /// A key with its value and revisions; `None` if there is no such key. Blocks on the disk. Errors: `KeyNotProvided`
    /// if the key is empty.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(&RangeRequest::key(key)?)?.kvs.pop())
    }

    /// A key as it was at a revision. Blocks on the disk. Errors: `KeyNotProvided`, `Compacted`, `Future`.
    pub fn get_at(&self, key: impl AsRef<[u8]>, revision: impl Into<Revision>) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(&RangeRequest::key(key)?.at_revision(revision))?.kvs.pop())
    }

    /// Deletes a key. The reply's `deleted` is 0 if there was no such key. Errors: `KeyNotProvided` if it is empty.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Pending<DeleteRangeReply> {
        match DeleteRange::key(key) {
            Ok(delete) => self.delete_range(delete),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }
}
