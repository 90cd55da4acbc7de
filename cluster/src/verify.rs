//! Checks a stopped data directory, including the records that only a member's start would read.

use std::path::Path;

use storage::{Environment, Error, StoppedMember, VerifyReport};

use crate::store::RaftStore;

/// Runs [`storage::verify`], which checks each WAL frame but not the Raft log in them. If that finds no damage, also
/// opens a member's Raft log, and adds any error to the report. Only this second check notices that Raft entries are
/// missing because the oldest segment was lost: the remaining frames are all intact.
pub fn verify(dir: &Path, environment: &Environment, cache_bytes: usize) -> Result<VerifyReport, Error> {
    let mut report = storage::verify(dir, &environment.fs, cache_bytes)?;
    if !report.damage.is_empty() {
        return Ok(report);
    }

    if let Some(member) = StoppedMember::lock(dir, environment)? {
        report.damage.extend(member.records().and_then(RaftStore::open).err());
    }
    Ok(report)
}
