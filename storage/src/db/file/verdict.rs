//! The worst corruption that is known of a database file, and the marker file that keeps it across a restart.
//!
//! The marker only makes the next start check the whole file. That check renews the verdict or removes the marker, so a
//! file that was restored meanwhile is not blamed.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use crate::dir::write_atomic;
use crate::fs::FileSystem;
use crate::locks::lock;
use crate::model::error::Error;

/// How far a corruption reaches, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Some rows cannot be read. Everything else works.
    Rows,
    /// Reads are right or fail, but the file takes no more commits.
    Unwritable,
    /// Intact pages contradict each other, so a read could be wrong.
    Inconsistent,
}

/// Shared by all handles of one file.
#[derive(Debug, Default)]
pub(crate) struct CorruptionVerdict(Mutex<VerdictState>);

#[derive(Debug, Default)]
struct VerdictState {
    worst: Option<(Severity, Error)>,
    findings: u64,
    /// `None` until the start is accepted, because a refused start changes no file.
    marker: Option<(Arc<dyn FileSystem>, PathBuf)>,
    is_stored: bool,
}

impl CorruptionVerdict {
    /// Adds a finding. The first of the worst severity stays.
    pub(crate) fn record(&self, severity: Severity, error: &Error) {
        let mut state = lock(&self.0);
        state.findings += 1;
        if state.worst.as_ref().is_none_or(|(worst, _)| *worst < severity) {
            state.worst = Some((severity, error.clone()));
            state.is_stored = false;
        }
        state.store();
    }

    pub(crate) fn worst(&self) -> Option<(Severity, Error)> {
        lock(&self.0).worst.clone()
    }

    /// The reason why the file takes no commit, if there is one.
    pub(crate) fn check_writable(&self) -> Result<(), Error> {
        match &lock(&self.0).worst {
            Some((severity, error)) if *severity > Severity::Rows => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// The number of findings so far.
    pub(crate) fn findings(&self) -> u64 {
        lock(&self.0).findings
    }

    /// Ends a verdict on rows, after a whole scrub that began at `findings`, unless anything was found since.
    pub(crate) fn acquit(&self, findings: u64) {
        let mut state = lock(&self.0);
        if state.findings == findings && matches!(state.worst, Some((Severity::Rows, _))) {
            state.worst = None;
            state.is_stored = false;
            state.store();
        }
    }

    /// From now on the marker at `path` follows the verdict. `exists` tells whether there is one now.
    pub(crate) fn keep_in(&self, fs: &Arc<dyn FileSystem>, path: PathBuf, exists: bool) {
        let mut state = lock(&self.0);
        state.marker = Some((Arc::clone(fs), path));
        state.is_stored = !exists && state.worst.is_none();
        state.store();
    }

    /// True after `keep_in`.
    pub(crate) fn is_kept(&self) -> bool {
        lock(&self.0).marker.is_some()
    }

    /// Repeats a write of the marker that has failed.
    pub(crate) fn store(&self) {
        lock(&self.0).store();
    }
}

impl VerdictState {
    /// A failure is no error of the caller: without the marker, the next read of the corruption finds it again.
    fn store(&mut self) {
        let Some((fs, path)) = &self.marker else { return };
        if self.is_stored {
            return;
        }

        self.is_stored = match &self.worst {
            Some((_, error)) => write_atomic(fs.as_ref(), path, format!("{error}\n").as_bytes()).is_ok(),
            None => fs.remove(path).err().is_none_or(|error| error.kind() == std::io::ErrorKind::NotFound),
        };
    }
}
