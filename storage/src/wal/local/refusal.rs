//! A write to the WAL that the system has refused without changing anything. The WAL lives on, and tries again.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Why the WAL takes no frames. It prints with the file, the system's error and the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalRefusal {
    pub(super) step: RefusedOperation,
    path: PathBuf,
    kind: ErrorKind,
    error: String,
}

/// The step that must succeed for a refusal to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RefusedOperation {
    NewSegment,
    Append,
}

/// True for the errors that say nothing against the disk itself.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied)
}

impl WalRefusal {
    pub(super) fn new(step: RefusedOperation, path: &Path, error: &io::Error) -> WalRefusal {
        debug_assert!(is_refusal(error), "any other error ends the log");
        WalRefusal { step, path: path.to_owned(), kind: error.kind(), error: error.to_string() }
    }

    pub(crate) fn is_of_new_segment(&self) -> bool {
        self.step == RefusedOperation::NewSegment
    }

    /// True if a flush may help, because it lets the WAL reuse or remove segments.
    pub(crate) fn lacks_space(&self) -> bool {
        self.kind == ErrorKind::StorageFull
    }
}

impl fmt::Display for WalRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let step = match self.kind {
            ErrorKind::StorageFull => {
                "free space or inodes on that volume (`df -h`, `df -i`), or raise the disk quota of its user"
            }
            ErrorKind::ReadOnlyFilesystem => "mount that volume read-write",
            _ => "let the store's user write to that file and its folder",
        };
        write!(f, "the WAL cannot be written: {}: {}; {step}, and writes resume", self.path.display(), self.error)
    }
}
