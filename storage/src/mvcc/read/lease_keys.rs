//! Visits the keys of a lease in steps, so that a lease of any size takes little memory.

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::types::{LeaseId, RevisionPair};
use crate::mvcc::read::{FoundVersion, Sources};

/// The rows that one step takes from each source. Few, because a key can be as large as a request.
const STEP: usize = 64;

impl Sources {
    /// Two keys that enclose all keys of a lease; `None` if it has none.
    pub(crate) fn lease_bounds(&self, lease: LeaseId) -> Result<Option<(Bytes, Bytes)>, Error> {
        let mut keys = self.db.lease_bounds(lease)?;
        keys.extend(self.memtables().flat_map(|memtable| memtable.lease_bounds(lease)));
        Ok(keys.iter().min().cloned().zip(keys.iter().max().cloned()))
    }

    /// The keys attached to a lease after the last change applied, in key order.
    pub(crate) fn lease_keys(&self, lease: LeaseId) -> Result<Vec<Bytes>, Error> {
        let mut keys = Vec::new();
        self.visit_lease_keys(lease, &[], &mut |key| {
            keys.push(key);
            Ok(true)
        })?;
        Ok(keys)
    }

    /// Visits the newest version of each key of a lease, in key order. `visit` may delete the key that it gets.
    pub(crate) fn visit_lease_versions(
        &self,
        lease: LeaseId,
        visit: &mut dyn FnMut(FoundVersion),
    ) -> Result<(), Error> {
        let mut stored = self.db.ascending();
        self.visit_lease_keys(lease, &[], &mut |key| {
            let found = match self.get_from_memtables(&key, RevisionPair::MAX) {
                Some(change) => Some(FoundVersion::Memtables(change)),
                None => stored.get_live(&key)?.map(|(at, version)| FoundVersion::in_db(key, at, version)),
            };
            found.into_iter().filter(|found| !found.is_tombstone()).for_each(&mut *visit);
            Ok(true)
        })
    }

    /// Visits the keys attached to a lease, in key order, from `start` on. `visit` returns false to stop, and may
    /// detach the key that it gets.
    pub(crate) fn visit_lease_keys(
        &self,
        lease: LeaseId,
        start: &[u8],
        visit: &mut dyn FnMut(Bytes) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let step = small!(STEP, 1);
        let mut start = Bytes::copy_from_slice(start);
        loop {
            let mut rows = Vec::new();
            for memtable in self.memtables() {
                rows.extend(memtable.lease_keys_from(lease, &start, step + 1));
            }
            let stored = self.db.lease_keys_from(lease, &start, step + 1)?;
            rows.extend(stored.into_iter().map(|key| (key, true)));

            // The newest source comes first, and the sort is stable. So a key's newest row stays.
            rows.sort_by(|(one, _), (other, _)| one.cmp(other));
            rows.dedup_by(|(one, _), (other, _)| one == other);

            // Every source was read at least as far as this row.
            let next = rows.get(step).map(|(key, _)| key.clone());
            for (key, _) in rows.into_iter().take(step).filter(|(_, attached)| *attached) {
                if !visit(key)? {
                    return Ok(());
                }
            }

            match next {
                Some(next) => start = next,
                None => return Ok(()),
            }
        }
    }
}
