//! What an open database file does about corruption: it keeps the verdict, checks it again at a start, and stays
//! readable.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::db::file::verdict::{CorruptionVerdict, Severity};
use crate::db::{Db, DbReader, open};
use crate::dir::Entry;
use crate::locks::lock;
use crate::model::error::Error;

/// Whether a start has found the marker of an earlier verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VerdictMarker {
    Exists,
    Missing,
}

impl Db {
    pub(crate) fn verdict(&self) -> &Arc<CorruptionVerdict> {
        self.guard.verdict()
    }

    /// Adds the file and the offset to the error of a read that has met a corrupt page.
    pub(crate) fn explained(&self, error: Error) -> Error {
        match (self.verdict().worst(), &error) {
            (Some((Severity::Rows, _)), Error::Corrupt { .. }) => self.named(error),
            (Some((_, cause)), Error::Corrupt { .. }) => cause,
            _ => error,
        }
    }

    /// Adds to the verdict what a read of a large value has found.
    pub(crate) fn record_value_corruption(&self) {
        if let Some(corruption) = self.files.take_corruption() {
            self.verdict().record(Severity::Rows, &corruption);
        }
    }

    fn marker_path(&self) -> PathBuf {
        self.file.with_file_name(Entry::Corrupt.name())
    }

    /// Scrubs the whole file if an earlier process has found it corrupt. Writes nothing.
    /// Errors: `Corrupt` if a read could be wrong; `Io`.
    pub(crate) fn review_verdict(&self) -> Result<VerdictMarker, Error> {
        let path = self.marker_path();
        let failed = |error: io::Error| Error::io(format!("looking for {}", path.display()), &error);
        if self.fs.metadata(&path).map_err(failed)?.is_none() {
            return Ok(VerdictMarker::Missing);
        }

        loop {
            match self.scrub_step(usize::MAX) {
                Ok(step) if !step.done => {}
                Err(error) if !matches!(self.verdict().worst(), Some((Severity::Unwritable, _))) => return Err(error),
                _ => return Ok(VerdictMarker::Exists),
            }
        }
    }

    /// From now on a verdict is stored, and each commit checks that the file is still at its path.
    pub(crate) fn keep_verdict(&self, marker: VerdictMarker) {
        self.verdict().keep_in(&self.fs, self.marker_path(), marker == VerdictMarker::Exists);
    }

    /// Takes over from a database file of which this one is a verified copy. The verdict on that one ends.
    pub(super) fn take_over_verdict(&self, old: &Db) {
        self.guard.record_rename(&self.file);
        if old.verdict().is_kept() {
            self.keep_verdict(if old.verdict().worst().is_some() {
                VerdictMarker::Exists
            } else {
                VerdictMarker::Missing
            });
        }
    }

    /// Errors: `Corrupt` if the file takes no more commits, because of a corrupt page or because it was cut short or
    /// overwritten; `Io` if it has lost its name.
    pub(crate) fn check_writable(&self) -> Result<(), Error> {
        let _commits = lock(&self.commits);
        self.check_name()
    }

    /// The same for a caller that keeps commits away.
    pub(super) fn check_name(&self) -> Result<(), Error> {
        // During a start, redb's changes of the header may still wait in memory.
        if !self.verdict().is_kept() {
            return self.verdict().check_writable();
        }

        self.files.open_files().check_directory()?;
        self.verdict().store();
        self.guard.check_name(self.fs.as_ref())
    }

    /// A `DbReader`, if corruption during a commit has ended the database. Only the thread that removes value
    /// files may call this.
    pub(crate) fn reader_after_corruption(&self) -> Option<Arc<DbReader>> {
        if !self.guard.has_failed() {
            return None;
        }

        let guard = open::guard(&self.file, Arc::clone(self.verdict()));
        let file = self.backend.file();
        let (database, _) = open::database_beside(file, &self.file, self.cache_bytes, Some(&guard)).ok()?;
        guard.admit_readers();
        let reader = DbReader::new(&database, &self.files).ok()?;
        (reader.meta == *self.meta()).then(|| Arc::new(reader))
    }
}
