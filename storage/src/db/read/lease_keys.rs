//! Reads the keys that are attached to a lease, from the table `lease_keys`.

use std::ops::Bound;

use bytes::Bytes;
use redb::ReadableTable;

use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout;
use crate::model::error::Error;
use crate::model::types::LeaseId;

impl DbReader {
    /// The lowest and the highest key of a lease. Errors: `Io`, `Corrupt`.
    pub(crate) fn lease_bounds(&self, lease: LeaseId) -> Result<Vec<Bytes>, Error> {
        let prefix = lease.0.to_be_bytes();
        let next = lease.0.cast_unsigned().checked_add(1).map(u64::to_be_bytes);
        let end = next.as_ref().map_or(Bound::Unbounded, |next| Bound::Excluded(next.as_slice()));
        let mut rows = self.lease_keys.range((Bound::Included(prefix.as_slice()), end)).in_table("lease_keys")?;
        let mut keys = Vec::new();
        for row in [rows.next(), rows.next_back()].into_iter().flatten() {
            let (key, row) = row.in_table("lease_keys")?;
            layout::unseal("lease_keys", key.value(), row.value())?;
            keys.extend(key.value().strip_prefix(&prefix).map(Bytes::copy_from_slice));
        }
        Ok(keys)
    }

    /// The keys attached to a lease, in key order. Errors: `Io`, `Corrupt`.
    #[cfg(test)]
    pub(crate) fn lease_keys(&self, lease: LeaseId) -> Result<Vec<Bytes>, Error> {
        self.lease_keys_from(lease, &[], usize::MAX)
    }

    /// At most `limit` keys attached to a lease, in key order, from `start` on. Errors: `Io`, `Corrupt`.
    pub(crate) fn lease_keys_from(&self, lease: LeaseId, start: &[u8], limit: usize) -> Result<Vec<Bytes>, Error> {
        let prefix = lease.0.to_be_bytes();
        let first = [&prefix, start].concat();
        let mut keys = Vec::new();
        for row in self.lease_keys.range(first.as_slice()..).in_table("lease_keys")?.take(limit) {
            let (key, row) = row.in_table("lease_keys")?;
            let Some(user_key) = key.value().strip_prefix(&prefix) else { break };
            layout::unseal("lease_keys", key.value(), row.value())?.end()?;
            keys.push(Bytes::copy_from_slice(user_key));
        }
        Ok(keys)
    }
}
