//! Chooses by how much a restore raises the revision.

use archive::ArchiveError;
use storage::Revision;

/// The default revision bump, as of `snapshot restore`.
pub(super) const BUMP: i64 = 1_000_000_000;

#[derive(Clone, Copy, Debug)]
pub enum Bump {
    Exact(i64),
    /// The least multiple of the default that leads well above every revision in the bucket. Clients may have seen
    /// those of a store that an earlier restore made.
    AboveAll,
    /// The default, unless more is needed. A member cannot choose alone, because the bucket may look different to each.
    OfMember,
}

impl Bump {
    /// `end` is the restored revision, and `highest` the highest one in the bucket. Errors: `Refused`.
    pub(super) fn amount(self, end: Revision, highest: Revision) -> Result<i64, ArchiveError> {
        let needed = ((highest.0 - end.0).max(0) + BUMP / 2 + BUMP - 1) / BUMP * BUMP;
        match self {
            Bump::Exact(amount) => Ok(amount),
            Bump::OfMember if needed > BUMP => Err(ArchiveError::Refused(format!(
                "clients may have seen revision {highest} of another line: give all members --bump-revision {needed}, \
                 or, if the other members are restored and running, give this one the bump= that they printed"
            ))),
            Bump::AboveAll | Bump::OfMember => Ok(needed),
        }
    }
}
