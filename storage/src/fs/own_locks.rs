//! Tells a lock of this process from a lock of another process.
//!
//! The process id in the lock file cannot: two containers on one volume often have the same id, and a reader writes no
//! note. So the process lists the files that it has locked.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Mutex;

use crate::locks::lock;

/// The device and the inode of each held lock. Shared locks of one file have an entry each.
static LOCKED_FILES: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

/// The payload of `WouldBlock` if this process holds the lock. Its text is the holder's note.
#[derive(Debug)]
pub(crate) struct HeldHere(String);

/// An entry of the list, until it is dropped.
#[derive(Debug)]
pub(super) struct OwnLock((u64, u64));

impl HeldHere {
    pub(super) fn error(note: String) -> io::Error {
        io::Error::new(ErrorKind::WouldBlock, HeldHere(note))
    }

    pub(crate) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<HeldHere>())
    }

    /// The note of the holder, if `error` is about a lock that this process holds.
    pub(crate) fn note_in(error: &io::Error) -> Option<&str> {
        Some(&error.get_ref()?.downcast_ref::<HeldHere>()?.0)
    }
}

impl fmt::Display for HeldHere {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for HeldHere {}

impl OwnLock {
    /// Locks the file with this device and inode. `try_lock` must not wait. On an error, the flag says whether this
    /// process holds a lock on the file.
    pub(super) fn take<E>(id: (u64, u64), try_lock: impl FnOnce() -> Result<(), E>) -> Result<OwnLock, (E, bool)> {
        // The list stays locked meanwhile, so that a thread that loses the lock finds the winner's entry.
        let mut files = lock(&LOCKED_FILES);
        try_lock().map_err(|error| (error, files.contains(&id)))?;

        files.push(id);
        Ok(OwnLock(id))
    }
}

impl Drop for OwnLock {
    fn drop(&mut self) {
        let mut files = lock(&LOCKED_FILES);
        let index = files.iter().position(|id| *id == self.0).expect("each lock has an entry");
        files.swap_remove(index);
    }
}
