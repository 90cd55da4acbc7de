//! Tells what a deletion leaves of an object. With versioning, S3 only hides it behind a delete marker, also under
//! Object Lock.

use super::Bucket;
use crate::error::ArchiveError;
use crate::format::name::ObjectName;

/// What a bucket keeps of an object that it has agreed to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retention {
    /// Nothing, as far as the credentials can see.
    None,
    /// A noncurrent version, which a lifecycle rule can expire.
    Version,
    /// A version that Object Lock holds until this time, in milliseconds since 1970.
    LockedVersion(u64),
}

impl Bucket {
    /// Asks for one object, which must not be deleted yet. Errors: `Bucket`.
    pub fn retention(&self, name: &ObjectName) -> Result<Retention, ArchiveError> {
        Ok(self.storage.retention(&name.path())?)
    }
}

/// The library shows an object's metadata but no other header, so the retention passes as metadata.
#[cfg(feature = "backup")]
pub(super) mod as_metadata {
    use http::{HeaderMap, HeaderValue};
    use object_store::{Attribute, Attributes};

    use super::Retention;

    const HEADER: &str = "x-amz-meta-sternpost-locked-until";
    const NAME: &str = "sternpost-locked-until";

    /// Adds the metadata to an answer about a version. It is empty without a lock.
    pub(in crate::bucket) fn add(headers: &mut HeaderMap) {
        if headers.get("x-amz-version-id").is_some_and(|version| version != "null") {
            let until = headers.get("x-amz-object-lock-retain-until-date").cloned();
            headers.insert(HEADER, until.unwrap_or(HeaderValue::from_static("")));
        }
    }

    pub(in crate::bucket) fn read(attributes: &Attributes) -> Retention {
        let Some(until) = attributes.get(&Attribute::Metadata(NAME.into())) else { return Retention::None };
        let until_ms = until.parse::<jiff::Timestamp>().ok().and_then(|time| time.as_millisecond().try_into().ok());
        until_ms.map_or(Retention::Version, Retention::LockedVersion)
    }
}
