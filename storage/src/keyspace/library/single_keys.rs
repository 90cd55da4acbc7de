//! Reads and deletes one key.

use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::reply::{DeleteRangeReply, KeyValue};
use crate::model::request::{At, DeleteRange};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::txn::resolve_at;
use crate::mvcc::read::CacheAccess;

impl Keyspace {
    /// A key with its value and revisions; `None` if there is no such key. Blocks on the disk. Errors: `KeyNotProvided`
    /// if the key is empty.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        self.read_key(key.as_ref(), At::Latest)
    }

    /// A key as it was at a revision. Blocks on the disk. Errors: `KeyNotProvided`, `Compacted`, `Future`.
    pub fn get_at(&self, key: impl AsRef<[u8]>, revision: impl Into<Revision>) -> Result<Option<KeyValue>, Error> {
        self.read_key(key.as_ref(), At::Revision(revision.into().0))
    }

    fn read_key(&self, key: &[u8], at: At) -> Result<Option<KeyValue>, Error> {
        if key.is_empty() {
            return Err(Error::KeyNotProvided);
        }

        self.while_open(|| {
            failpoint!(Read, Err);
            let shared = &self.inner.shared;
            shared.meters.ranges.add(1);

            let view = shared.view_at(at)?;
            let at = resolve_at(at, RevisionPair::last_of(view.current));
            let Some(found) = view.sources.get_live(key, at)? else { return Ok(None) };
            view.sources.cached_key_value(found, shared.values.for_read(at.main, CacheAccess::Get)).map(Some)
        })
    }

    /// Deletes a key. The reply's `deleted` is 0 if there was no such key. Errors: `KeyNotProvided` if it is empty.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Pending<DeleteRangeReply> {
        match DeleteRange::key(key) {
            Ok(delete) => self.delete_range(delete),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }
}
