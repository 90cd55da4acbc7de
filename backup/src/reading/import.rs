//! Makes a data directory of a download.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use storage::{Change, ChangeKind, Environment, Import, ImportedLease, LeaseId, Options, Revision};

use super::download::{Download, Progress};
use crate::error::BackupError;

/// The TTL of a lease that a key names, but that had ended before the key's incremental was cut. Without a lease the
/// key would stay for ever.
const UNKNOWN_LEASE_TTL: i64 = 1;

/// A short stand-in for a key.
pub(super) type KeyHash = [u8; 16];

/// The result of a restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreReport {
    /// The revision of the new directory.
    pub revision: Revision,
    /// Its compacted revision.
    pub compacted: Revision,
    /// Its leases.
    pub leases: usize,
    /// Its keys and its size.
    pub import: storage::ImportReport,
}

pub(super) fn key_hash(key: &[u8]) -> KeyHash {
    *blake3::hash(key).as_bytes().first_chunk().expect("a hash is longer")
}

impl Download {
    /// Restores into `dir` as [`storage::SnapshotFile::restore`] does, but without alarms, and with the whole TTL for
    /// each lease. Errors: `Refused`, `Storage`.
    pub fn restore(
        &self,
        dir: &Path,
        bump: i64,
        environment: &Environment,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<RestoreReport, BackupError> {
        let end = self.end().revision;
        let revision = end.0.checked_add(bump).filter(|bumped| bump >= 0 && *bumped < i64::MAX / 2).map(Revision);
        let revision =
            revision.ok_or_else(|| BackupError::Refused(format!("revision {end} cannot be raised by {bump}")))?;
        let compacted = if bump == 0 { self.snapshot.info().compacted } else { revision };
        let options = Options::for_directory(environment.fs.as_ref(), dir);
        let mut import = Import::begin(dir, compacted, &options, environment)?;
        let mut lease_of_key = HashMap::new();
        self.feed(&mut import, &mut |change| {
            match change.kind {
                ChangeKind::Put { lease, .. } if lease != 0 => _ = lease_of_key.insert(key_hash(&change.key), lease),
                _ if lease_of_key.is_empty() => {}
                _ => _ = lease_of_key.remove(&key_hash(&change.key)),
            }
            progress(Progress::Imported);
            true
        })?;
        let mut ttls = self.chain.leases.clone();
        for id in lease_of_key.into_values().map(LeaseId) {
            ttls.entry(id).or_insert_with(|| self.chain.other_leases.get(&id).copied().unwrap_or(UNKNOWN_LEASE_TTL));
        }
        let leases: Vec<_> = ttls.into_iter().map(|(id, ttl)| ImportedLease { id, ttl, remaining: ttl }).collect();
        import.set_access(self.chain.access.as_ref().clone());
        Ok(RestoreReport { revision, compacted, leases: leases.len(), import: import.finish(revision, &leases)? })
    }

    /// Makes a directory in which the old versions of some keys can be read. It has no users and no leases. Errors:
    /// `Storage`.
    pub fn restore_history(
        &self,
        dir: &Path,
        is_wanted: &dyn Fn(&[u8]) -> bool,
        options: &Options,
        environment: &Environment,
    ) -> Result<(), BackupError> {
        let mut import = Import::begin(dir, self.snapshot.info().compacted, options, environment)?;
        self.feed(&mut import, &mut |change| is_wanted(&change.key))?;
        // An import dates its own revision with the present time, which must not be that of the last change.
        import.finish(self.end().revision.next(), &[])?;
        Ok(())
    }

    /// Adds all marks, and the changes that `admit` accepts.
    fn feed(&self, import: &mut Import, admit: &mut dyn FnMut(&Change) -> bool) -> Result<(), BackupError> {
        let mut add = |import: &mut Import, change: Change| if admit(&change) { import.add(change) } else { Ok(()) };
        let mut last_mark_ms = 0;
        // The import of a store has dated two revisions alike if its clock was behind.
        let mut add_mark = |import: &mut Import, (time_ms, revision): (u64, Revision)| {
            let is_later = time_ms > last_mark_ms;
            last_mark_ms = last_mark_ms.max(time_ms);
            if is_later { import.add_mark(time_ms, revision) } else { Ok(()) }
        };
        self.snapshot.each_change(|change| add(import, change))?;
        self.snapshot.each_mark(|mark| add_mark(import, mark))?;
        self.each_incremental(|incremental| {
            incremental.changes.into_iter().try_for_each(|change| add(import, Arc::unwrap_or_clone(change)))?;
            Ok(incremental.marks.into_iter().try_for_each(|mark| add_mark(import, mark))?)
        })
    }
}
