//! Tells what a deletion leaves of an object. With versioning, S3 only hides it behind a delete marker, also under
//! Object Lock.

use super::Bucket;
use crate::error::BackupError;
use crate::format::name::ObjectName;

/// What a bucket keeps of an object that it has agreed to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionRemains {
    /// Nothing, as far as the credentials can see.
    None,
    /// A noncurrent version, which a lifecycle rule can expire.
    Version,
    /// A version that Object Lock retains until this time, in milliseconds since 1970.
    LockedVersion(u64),
}

impl Bucket {
    /// Asks for one object, which must not be deleted yet. Errors: `Bucket`.
    pub fn retention(&self, name: &ObjectName) -> Result<DeletionRemains, BackupError> {
        Ok(self.storage.retention(&name.path())?)
    }
}
