//! Versions of the database file that were looked up before `apply` needs them.
//!
//! The committer reads the rows of a frame before it logs the frame (`engine/commit/preread.rs`), and a replay reads
//! them on several threads. Both hand their results to `apply`, so that a put costs only one lookup in the database
//! file.

use std::collections::HashMap;

use bytes::Bytes;

use crate::db::Version;
use crate::model::error::Error;
use crate::model::types::RevisionPair;
use crate::mvcc::read::Sources;

/// Keys that were looked up in advance, each with its newest version in the database file; `None` if the key does not
/// exist there.
pub(crate) type PrereadVersions = HashMap<Bytes, Option<(RevisionPair, Version)>>;

impl Sources {
    /// The put of `key` that is current at `at` in the database file. Reads the file unless the answer was read in
    /// advance.
    pub(super) fn get_live_in_db(
        &self,
        key: &[u8],
        at: RevisionPair,
    ) -> Result<Option<(RevisionPair, Version)>, Error> {
        if at == RevisionPair::MAX
            && let Some(known) = &self.known
            && let Some(newest) = known.get(key)
        {
            return Ok(newest.clone());
        }
        self.db.get_live(key, at)
    }
}
