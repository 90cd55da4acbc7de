//! What Linux reports in `/proc` and `statx`, and its calls for threads, restarts and abstract sockets.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use procfs::process::Process;
use procfs::{Current, CurrentSI, KernelStats, Meminfo};
use rustix::fs::{Advice, AtFlags, CWD, StatxAttributes, StatxFlags, fadvise, statx};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{ProcessUsage, cgroups};

/// With `SO_REUSEADDR`, a listener may bind the address of a socket that does not listen.
pub const LISTENER_SHARES_BOUND_PORT: bool = true;

/// The minimum of physical memory and cgroup limits, if either is known.
pub fn memory_bytes() -> Option<u64> {
    let machine = Meminfo::current().ok().map(|machine| machine.mem_total);
    machine.into_iter().chain(cgroups::memory_limit_bytes()).min()
}

/// `None` without `/proc`.
pub fn process_usage() -> Option<ProcessUsage> {
    let stat = Process::myself().ok()?.stat().ok()?;
    let ticks_per_second = procfs::ticks_per_second() as f64;
    let booted = KernelStats::current().ok()?.btime as f64;

    Some(ProcessUsage {
        cpu_seconds: (stat.utime + stat.stime) as f64 / ticks_per_second,
        resident_bytes: stat.rss * procfs::page_size(),
        virtual_bytes: stat.vsize,
        start_seconds: booted + stat.starttime as f64 / ticks_per_second,
    })
}

/// The number of open file descriptors; `None` without `/proc`.
pub fn open_descriptors() -> Option<u64> {
    Some(Process::myself().ok()?.fd_count().ok()? as u64)
}

/// Raises the soft limit of file descriptors to the hard limit. Returns the limit in force; `None` is unlimited.
pub fn raise_descriptor_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum }).is_ok();
    if raised { limit.maximum } else { limit.current }
}

/// The running program, even if an upgrade has put another at its path.
pub fn own_program() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Sets the name of this process. Only `ps` and its kind notice a failure.
pub fn name_process(name: &OsStr) {
    drop(std::fs::write("/proc/self/comm", name.as_bytes()));
}

/// The address of a unix socket in the abstract namespace.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Begins to read a part of a file into the page cache, in few large requests.
pub fn request_in_bulk(file: &File, offset: u64, len: u64) -> io::Result<()> {
    const REQUEST_BYTES: usize = 1 << 20;

    // The kernel's own read-ahead fills large folios, and asks for each block alone where one spans several extents.
    fadvise(file, 0, None, Advice::Random)?;
    for start in (offset..offset + len).step_by(REQUEST_BYTES) {
        fadvise(file, start, NonZeroU64::new(REQUEST_BYTES as u64), Advice::WillNeed)?;
    }
    Ok(())
}

/// True if `path` is the root of a mount; `None` before Linux 5.8.
pub fn is_mount_root(path: &Path) -> Option<bool> {
    let found = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()).ok()?;
    let is_authenticated = found.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT);
    is_authenticated.then(|| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Lowers the priority of this thread, and of those that it starts, for good. After a failure they keep theirs.
pub fn lower_thread_priority() {
    // Such a thread gets a tenth of a contended core. At the lowest priority, it would get a seventieth.
    const NICE_STEPS: i32 = 10;
    let _ = rustix::process::nice(NICE_STEPS);
}
