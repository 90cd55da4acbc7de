//! Keeps corrupt bytes from redb, which would answer wrongly from them or panic.
//!
//! After one error of its backend, redb fails every later read that misses its cache. So a reader gets no error for a
//! corrupt page, but a dead end: that read fails, and the other pages stay readable. A commit could take
//! the dead end for a neighbour, and merge it. So corruption during a commit is an error, and no commit begins after
//! it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::db::file::checksums::{PageChecksums, PageState, RowCorrection, find_corrupt_page};
use crate::db::file::page::{self, COMMITS, HEADER_BYTES, TableList};
use crate::db::file::verdict::{CorruptionVerdict, Severity};
use crate::fs::{File, FileSystem, OpenMode};
use crate::locks::lock;
use crate::model::error::Error;

/// Checks the reads of one open database.
#[derive(Debug)]
pub(crate) struct PageGuard {
    checksums: PageChecksums,
    verdict: Arc<CorruptionVerdict>,
    state: Mutex<GuardState>,
}

#[derive(Debug)]
struct GuardState {
    path: PathBuf,
    /// The database is open, and no commit runs.
    has_only_readers: bool,
    /// redb was given an error.
    has_failed: bool,
    /// As it was last read or written.
    header: [u8; HEADER_BYTES],
}

/// A running commit.
pub(crate) struct CommitGuard<'a>(&'a PageGuard);

impl Drop for CommitGuard<'_> {
    fn drop(&mut self) {
        self.0.admit_readers();
    }
}

impl PageGuard {
    pub(crate) fn new(path: &Path, verdict: Arc<CorruptionVerdict>, correct_row: RowCorrection) -> PageGuard {
        let state =
            GuardState { path: path.to_owned(), has_only_readers: false, has_failed: false, header: [0; HEADER_BYTES] };
        PageGuard { checksums: PageChecksums::new(correct_row), verdict, state: Mutex::new(state) }
    }

    pub(crate) fn verdict(&self) -> &Arc<CorruptionVerdict> {
        &self.verdict
    }

    /// From now on a corrupt page fails only the reads that need it.
    pub(crate) fn admit_readers(&self) {
        lock(&self.state).has_only_readers = true;
    }

    /// Errors: `Corrupt` if the file takes no more commits.
    pub(crate) fn begin_commit(&self) -> Result<CommitGuard<'_>, Error> {
        let mut state = lock(&self.state);
        self.verdict.check_writable()?;
        state.has_only_readers = false;
        Ok(CommitGuard(self))
    }

    /// True if redb reads no more from the file, because of corruption.
    pub(crate) fn has_failed(&self) -> bool {
        lock(&self.state).has_failed
    }

    pub(crate) fn record_rename(&self, path: &Path) {
        path.clone_into(&mut lock(&self.state).path);
    }

    /// Keeps out the commit that redb makes when it closes: that one could meet a dead end too.
    pub(super) fn check_change(&self) -> io::Result<()> {
        if !lock(&self.state).has_only_readers {
            return Ok(());
        }
        self.verdict.check_writable().map_err(|cause| io::Error::other(cause.to_string()))
    }

    /// Verifies redb's own tables, which only a commit would read. No commit may run. Errors: `Corrupt`, `Io`.
    pub(crate) fn check_system_tables(&self, file: &dyn File) -> Result<(), Error> {
        let header = lock(&self.state).header;
        let found = find_corrupt_page(file, &header, TableList::System)
            .map_err(|error| Error::io(format!("reading {}", lock(&self.state).path.display()), &error))?;
        let Some(offset) = found else { return Ok(()) };

        let error = self.corruption(mismatch(offset));
        self.verdict.record(Severity::Unwritable, &error);
        Err(error)
    }

    pub(super) fn record_write(&self, offset: u64, data: &[u8]) {
        match data.first_chunk() {
            Some(header) if offset == 0 => lock(&self.state).header = *header,
            _ => self.checksums.record_write(offset, data),
        }
    }

    pub(super) fn read(&self, file: &dyn File, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = match file.read_at(offset, out) {
            Ok(()) if offset == 0 => return self.check_header(file, out),
            Ok(()) => self.checksums.check(offset, out),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                return self.refuse(out, format!("the file is cut short: it lacks the page at offset {offset}"));
            }
            Err(error) => return Err(error),
        };

        match state {
            PageState::Intact => Ok(()),
            PageState::AlteredValues => {
                let reason = format!("a row in the page at offset {offset} does not match its checksum");
                self.verdict.record(Severity::Rows, &self.corruption(reason));
                Ok(())
            }
            PageState::Corrupt => self.refuse(out, mismatch(offset)),
        }
    }

    fn check_header(&self, file: &dyn File, bytes: &mut [u8]) -> io::Result<()> {
        // redb first reads the magic number alone.
        let Some(&header) = bytes.first_chunk::<HEADER_BYTES>() else { return Ok(()) };
        let len = file.len()?;
        let reason = match page::file_len(&header) {
            None => "its header names impossible sizes".to_owned(),
            Some(needed) if len < needed && !has_only_a_torn_len(file, &header, len)? => {
                format!("the file is cut short: it has {len} of {needed} bytes")
            }
            Some(_) => {
                lock(&self.state).header = header;
                self.checksums.record_header(&header);
                return Ok(());
            }
        };

        self.verdict.record(Severity::Unwritable, &self.corruption(reason.clone()));
        Err(io::Error::new(ErrorKind::InvalidData, reason))
    }

    fn refuse(&self, page: &mut [u8], reason: String) -> io::Result<()> {
        // The verdict comes first, so that no commit begins once the dead end is in redb's cache.
        self.verdict.record(Severity::Unwritable, &self.corruption(reason.clone()));

        let mut state = lock(&self.state);
        if state.has_only_readers {
            page::make_dead_end(page);
            return Ok(());
        }
        state.has_failed = true;
        Err(io::Error::new(ErrorKind::InvalidData, reason))
    }

    fn corruption(&self, reason: String) -> Error {
        Error::corrupt(lock(&self.state).path.display().to_string(), reason)
    }

    /// Checks that the file under the name has the last commit, and so is the one that a start would open. No commit
    /// may run. Errors: `Corrupt`, also for an earlier verdict that forbids commits.
    ///
    /// A file that cannot be read proves nothing: the process may be out of descriptors. The WAL notices a deletion.
    pub(crate) fn check_name(&self, fs: &dyn FileSystem) -> Result<(), Error> {
        let (path, expected) = {
            let state = lock(&self.state);
            (state.path.clone(), state.header)
        };

        let mut found = [0; HEADER_BYTES];
        let len = fs.open(&path, OpenMode::Read).and_then(|file| file.read_at(0, &mut found).and_then(|()| file.len()));
        let accident = match len.map_err(|error| error.kind()) {
            Err(ErrorKind::UnexpectedEof) => Some("cut short"),
            Ok(_) if found.get(COMMITS) != expected.get(COMMITS) => Some("replaced or overwritten"),
            Ok(len) if Some(len) < page::file_len(&expected) => Some("cut short"),
            Ok(_) | Err(_) => None,
        };

        if let Some(accident) = accident {
            let reason = format!(
                "the file was {accident} while in use; run `sternpost snapshot save FILE --consistency=s` before any stop"
            );
            self.verdict.record(Severity::Unwritable, &self.corruption(reason));
        }
        self.verdict.check_writable()
    }
}

fn mismatch(offset: u64) -> String {
    format!("the page at offset {offset} does not match its checksum")
}

/// True if a file that is shorter than its header says lacks nothing. redb then goes by `len`.
fn has_only_a_torn_len(file: &dyn File, header: &[u8], len: u64) -> io::Result<bool> {
    if !page::may_have_torn_len(header, len) {
        return Ok(false);
    }

    for list in TableList::BOTH {
        if find_corrupt_page(file, header, list)?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}
