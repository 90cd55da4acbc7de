//! Restores a snapshot: a new data directory, with an identity of its own.

use std::path::Path;

use super::file::SnapshotFile;
use crate::api::error::Error;
use crate::api::options::{Environment, Options};
use crate::api::types::Revision;
use crate::offline::import::{Import, ImportReport, ImportedLease};
use crate::recent::rows::Lease;

impl SnapshotFile {
    /// Restores the snapshot into `dir`, which must be missing, empty, or left by an unfinished restore.
    ///
    /// If `bump` is 0, the revision and the compacted revision are those of the snapshot. Otherwise the revision is
    /// raised by `bump` and all lower revisions are compacted. Keys keep their revisions and versions. A client that
    /// asks for an older or lost revision then gets a compaction error, never different data under the same revision.
    ///
    /// The server refuses the directory until this call has returned. Memory: as `Import`.
    ///
    /// Errors: `Io`, also if the directory holds anything else; `Corrupt` if the file changed since it was opened, or
    /// `bump` is below 0 or too large; `NoSpace`.
    pub fn restore(
        &self,
        dir: &Path,
        bump: i64,
        options: &Options,
        environment: &Environment,
    ) -> Result<ImportReport, Error> {
        let info = self.info();
        let revision = info.revision.0.checked_add(bump).filter(|bumped| bump >= 0 && *bumped < i64::MAX / 2);
        let revision = revision.map(Revision).ok_or_else(|| {
            Error::corrupt("snapshot", format!("revision {} cannot be raised by {bump}", info.revision))
        })?;
        let compacted = if bump == 0 { info.compacted } else { revision };
        let mut import = Import::begin(dir, compacted, options, environment)?;
        import.expect_keys(info.keys);
        self.each_change(|change| import.add(change))?;
        for alarm in &self.alarms {
            import.add_alarm(alarm.member, alarm.kind);
        }
        self.each_mark(|(time_ms, revision)| import.add_mark(time_ms, revision))?;
        let leases: Vec<ImportedLease> = self.leases.iter().map(imported).collect();
        import.finish(revision, &leases)
    }
}

fn imported(lease: &Lease) -> ImportedLease {
    ImportedLease { id: lease.id, ttl: lease.ttl, remaining: (lease.left_ms / 1000).clamp(0, lease.ttl) }
}
