//! Writes a file's dirty pages to the disk ahead of a sync. This is the only `unsafe` call in `fs`.
#![expect(unsafe_code, reason = "neither std nor rustix has sync_file_range")]

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;

const BEGIN: libc::c_uint = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE;

/// Writes the pages of a byte range, and waits.
pub(in crate::fs) fn write_back(file: &File, offset: u64, len: u64) -> io::Result<()> {
    sync_range(file, offset, len, BEGIN | libc::SYNC_FILE_RANGE_WAIT_AFTER)
}

/// Waits for earlier writes, and begins to write all other pages.
pub(in crate::fs) fn write_behind(file: &File) -> io::Result<()> {
    // A length of zero reaches to the end of the file.
    sync_range(file, 0, 0, BEGIN)
}

/// Makes nothing durable: neither the journal nor the disk's cache is flushed. Does nothing if the call is unsupported.
///
/// Errors: those of the disk. The kernel reports them only once, so a later sync may succeed although data is lost.
fn sync_range(file: &File, offset: u64, len: u64, flags: libc::c_uint) -> io::Result<()> {
    let number = |bytes: u64| i64::try_from(bytes).map_err(|_| io::Error::from(ErrorKind::InvalidInput));
    let offset = number(offset)?;
    let len = number(len)?;
    // SAFETY: no memory is passed, and the file is open for as long as it is borrowed.
    let call = |flags| unsafe { libc::sync_file_range(file.as_raw_fd(), offset, len, flags) } == 0;
    // A call without flags only tests for support. If it succeeds, any later error comes from the disk.
    if !call(0) || call(flags) { Ok(()) } else { Err(io::Error::last_os_error()) }
}
