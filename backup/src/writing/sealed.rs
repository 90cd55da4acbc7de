//! An incremental that is ready for its upload.

use bytes::Bytes;

use crate::bucket::Bucket;
use crate::catalog::StoredObject;
use crate::error::BackupError;
use crate::format::envelope;
use crate::format::incremental::Incremental;
use crate::format::keys::Recipients;
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::TimelineId;

/// A compressed and encrypted incremental.
#[derive(Debug)]
pub struct SealedIncremental {
    name: ObjectName,
    bytes: Bytes,
}

impl Incremental {
    /// The end of the incremental.
    pub fn end(&self) -> Point {
        self.end
    }

    /// True if it has only users or leases.
    pub fn has_no_revisions(&self) -> bool {
        self.changes.is_empty()
    }

    /// Compresses and encrypts the incremental. Errors: `Storage`.
    pub fn seal(self, timeline: TimelineId, recipients: Option<&Recipients>) -> Result<SealedIncremental, BackupError> {
        let mut bytes = Vec::new();
        let sealed = envelope::seal(&mut bytes, recipients, |out| self.encode(out));
        sealed.map_err(|error| BackupError::local("encrypting a piece", &error))?;
        bytes.shrink_to_fit();
        Ok(SealedIncremental { name: self.name(timeline, recipients.is_some()), bytes: bytes.into() })
    }
}

impl SealedIncremental {
    /// Writes the incremental. A repetition is harmless. Errors: `Bucket`.
    pub fn upload(&self, bucket: &Bucket) -> Result<StoredObject, BackupError> {
        bucket.put(&self.name.path(), self.bytes.clone())?;
        Ok(StoredObject { name: self.name, bytes: self.bytes.len() as u64 })
    }
}
