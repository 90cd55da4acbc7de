//! Finds the keys whose newest salvaged version is a delta: the version that it copies from is lost.

use super::hollow_versions::{Hollow, Unknown};
use crate::db::{DbReader, IndexValue, Tombstones, Version};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

impl DbReader {
    /// Records those versions as hollow, so that their keys are left out. Errors: `Io`, `Corrupt`.
    pub(super) fn find_stranded(&self, hollow: &Hollow) -> Result<(), Error> {
        if self.compression().bytes.deltas.decoded == 0 {
            return Ok(());
        }
        let mut outcome = Ok(());
        self.scan(b"", None, RevisionPair::MAX, Tombstones::Uncompacted, &mut |key, at, version| {
            if let Version::Put { value: IndexValue::InChanges(_), .. } = version {
                outcome = self.encoding_at(at).map(|encoding| {
                    if let Some(next) = encoding.and_then(|encoding| encoding.next) {
                        let what = format!("its value, a difference from the lost revision {}", next.main);
                        hollow.insert(&key, at, Unknown { value: true, numbers: true, lease: true }, what);
                    }
                });
            }
            outcome.is_ok()
        })?;
        outcome
    }
}
