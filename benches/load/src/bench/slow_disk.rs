//! A slower disk than the machine has, the same for every server: an empty page cache, and a limit of reads.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, fadvise};

use crate::Failure;
use crate::bench::data_volume::text;

/// Drops the files below a directory from the page cache. They must be fsynced.
pub(crate) fn evict(directory: &Path) -> Result<(), Failure> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            evict(&path)?;
        } else {
            fadvise(File::open(&path)?, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}

/// A cgroup whose processes may read a disk only so many times a second. They must end before it is dropped.
pub(crate) struct ReadLimit {
    cgroup: PathBuf,
}

impl ReadLimit {
    /// `disk` is a name from /proc/diskstats. Errors: the process may make no cgroup with the I/O controller.
    pub(crate) fn new(disk: &str, reads_per_second: u32) -> Result<ReadLimit, Failure> {
        let named = Path::new("/sys/class/block").join(disk);
        let whole_disk = if named.join("partition").exists() { named.join("..") } else { named };
        let device = fs::read_to_string(whole_disk.join("dev"))?.trim().to_owned();
        let version_1 = Path::new("/sys/fs/cgroup/blkio");
        let (parent, file, rule) = if version_1.is_dir() {
            (version_1, "blkio.throttle.read_iops_device", format!("{device} {reads_per_second}"))
        } else {
            (Path::new("/sys/fs/cgroup"), "io.max", format!("{device} riops={reads_per_second}"))
        };

        let cgroup = parent.join(format!("load-{}", std::process::id()));
        fs::create_dir(&cgroup).map_err(|error| format!("{}: {error}", cgroup.display()))?;
        let limit = ReadLimit { cgroup };
        fs::write(limit.cgroup.join(file), rule).map_err(|error| format!("{file}: {error}"))?;
        Ok(limit)
    }

    /// The start of a command that enters the cgroup, and then becomes the rest of the command.
    pub(crate) fn command(&self) -> Result<Vec<String>, Failure> {
        let enter = r#"echo $$ >"$0/cgroup.procs" && exec "$@""#;
        Ok(["sh", "-c", enter, text(&self.cgroup)?].map(str::to_owned).into())
    }
}

impl Drop for ReadLimit {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.cgroup) {
            eprintln!("load: {}: {error}", self.cgroup.display());
        }
    }
}
