//! The fallback for systems other than Linux, which have no `/proc`, cgroups or abstract sockets.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::ProcessUsage;

/// macOS's `OPEN_MAX`. Its hard limit is usually unlimited, but the kernel has a lower limit of its own.
const DESCRIPTORS_MAX: u64 = 10_240;

/// BSD's sockets refuse a second bind of one address, even with `SO_REUSEADDR`.
pub const LISTENER_SHARES_BOUND_PORT: bool = false;

/// Never known.
pub fn memory_bytes() -> Option<u64> {
    None
}

/// Never known.
pub fn process_usage() -> Option<ProcessUsage> {
    None
}

/// Does nothing, because `setpriority` would lower the whole process.
pub fn lower_thread_priority() {}

/// The number of open file descriptors; `None` without `/dev/fd`.
pub fn open_descriptors() -> Option<u64> {
    let listed = std::fs::read_dir("/dev/fd").ok()?.count() as u64;
    // The listing has a descriptor of its own.
    Some(listed.saturating_sub(1))
}

/// Raises the soft limit of file descriptors, at most to `DESCRIPTORS_MAX`. Returns the number that can be relied on.
pub fn raise_descriptor_limit() -> Option<u64> {
    Some(raise_within(getrlimit(Resource::Nofile), |limit| setrlimit(Resource::Nofile, limit).is_ok()))
}

fn raise_within(limit: Rlimit, set: impl FnOnce(Rlimit) -> bool) -> u64 {
    let capped = |limit: Option<u64>| limit.unwrap_or(u64::MAX).min(DESCRIPTORS_MAX);
    let current = capped(limit.current);
    let wanted = capped(limit.maximum);

    if current < wanted && set(Rlimit { current: Some(wanted), ..limit }) { wanted } else { current }
}

/// The path that the program was started from. An upgrade may have put another program there.
pub fn own_program() -> io::Result<PathBuf> {
    std::env::current_exe()
}

/// Does nothing: a process that was started from `own_program` has its name.
pub fn name_process(_name: &OsStr) {}

/// Always `Unsupported`.
pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

/// Leaves that to the system's read-ahead.
pub fn request_in_bulk(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Ok(())
}

/// Never known.
pub fn is_mount_root(_path: &Path) -> Option<bool> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The soft limit that is asked for, and the result.
    fn raise(current: Option<u64>, maximum: Option<u64>) -> (Option<u64>, u64) {
        let mut asked = None;
        let result = raise_within(Rlimit { current, maximum }, |limit| {
            assert_eq!(limit.maximum, maximum);
            asked = limit.current;
            true
        });
        (asked, result)
    }

    #[test]
    fn the_descriptor_limit_rises_to_a_finite_number_and_never_falls() {
        assert_eq!(raise(Some(256), None), (Some(10_240), 10_240));
        assert_eq!(raise(Some(256), Some(4096)), (Some(4096), 4096));
        assert_eq!(raise(Some(1 << 20), None), (None, 10_240));
        assert_eq!(raise(None, None), (None, 10_240));
        assert_eq!(raise_within(Rlimit { current: Some(256), maximum: None }, |_| false), 256);
    }

    #[test]
    fn open_files_are_counted() {
        let files: Vec<_> = (0..50).map(|_| std::fs::File::open("/dev/null").expect("a descriptor")).collect();
        assert!(open_descriptors() >= Some(files.len() as u64));
    }
}
