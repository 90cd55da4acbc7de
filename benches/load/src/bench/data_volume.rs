//! Where a server keeps its data: a file system of its own on a loop device, or a directory.
//!
//! Deleting gigabytes slows the fsyncs of the next server, so the data of all rounds stays until the run ends. A loop
//! device gets a new file system in the same blocks.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Failure, process};

const MIB: u64 = 1024 * 1024;
/// Space for the journal and inodes of a file system.
const OVERHEAD_MIB: u64 = 256;
/// While this file exists, `data`, `used` and `image` beside it are ours to delete.
const CLAIM: &str = "claimed-by-load";

/// A directory for one server at a time.
pub(crate) struct DataVolume {
    root: PathBuf,
    loops: bool,
    keep: bool,
    device: Option<String>,
    /// The disk that contains `root`, as /proc/diskstats names it.
    shared_disk: Option<String>,
}

impl DataVolume {
    /// Under `root`; with loop devices, so that bytes can be counted on a disk that nobody else writes to, if this is root's process.
    /// The file behind them and the data of all rounds are left for the next one if `keep`.
    pub(crate) fn new(root: &Path, loops: bool, keep: bool) -> Result<DataVolume, Failure> {
        fs::create_dir_all(root)?;
        claim(root)?;

        let loops = loops && rustix::process::geteuid().is_root();
        let shared_disk = process::disk_named(fs::metadata(root)?.dev());
        Ok(DataVolume { root: root.canonicalize()?, loops, keep, device: None, shared_disk })
    }

    /// How bytes are counted. A shared disk includes other processes, and /proc counts whole folios of the page cache.
    pub(crate) fn counts_by(&self) -> &'static str {
        match (self.loops, &self.shared_disk) {
            (true, _) => "own disk",
            (false, Some(_)) => "shared disk",
            (false, None) => "/proc",
        }
    }

    /// True if `written` counts the bytes of a disk, and not those of one process.
    pub(crate) fn counts_disk(&self) -> bool {
        self.loops || self.shared_disk.is_some()
    }

    /// The loop device, as /proc/diskstats names it. Errors: there is none.
    pub(crate) fn own_disk(&self) -> Result<&str, Failure> {
        let device = self.device.as_ref().ok_or("this row needs root, and no --no-loop")?;
        Ok(device.trim_start_matches("/dev/"))
    }

    /// The disk below the loop device, as /proc/diskstats names it. Errors: there is none.
    pub(crate) fn backing_disk(&self) -> Result<&str, Failure> {
        self.own_disk()?;
        Ok(self.shared_disk.as_ref().ok_or("this row needs a --place on a disk")?)
    }

    /// True if the servers get a file system of their own.
    pub(crate) fn has_own_disk(&self) -> bool {
        self.loops
    }

    /// The directory, once it was made.
    pub(crate) fn path(&self) -> PathBuf {
        self.root.join("data")
    }

    /// An empty directory outside the loop device, which stays until the run ends.
    pub(crate) fn make_elsewhere(&self) -> Result<PathBuf, Failure> {
        let used = self.root.join("used");
        fs::create_dir_all(&used)?;
        let directory = used.join(fs::read_dir(&used)?.count().to_string());
        fs::create_dir(&directory)?;
        Ok(directory)
    }

    /// An empty directory with space for `mib`.
    pub(crate) fn make_fresh(&mut self, mib: u64, sparse: bool) -> Result<(), Failure> {
        self.unmount();
        if self.path().exists() {
            fs::rename(self.path(), self.make_elsewhere()?)?;
        }
        let volume = rustix::fs::statvfs(&self.root)?;
        if !self.loops && volume.f_bavail * volume.f_frsize < mib * MIB {
            eprintln!("load: the volume is short, so the data of earlier rounds goes now; that may slow this round");
            self.remove("used");
        }

        fs::create_dir_all(self.path())?;
        if !self.loops {
            return Ok(());
        }
        let image = self.root.join("image");
        let bytes = (mib + OVERHEAD_MIB) * MIB;
        if sparse {
            File::create(&image)?.set_len(bytes)?;
        } else {
            fill_image(&image, bytes)?;
        }
        // Past the page cache of the system, or everything would be cached in memory twice.
        let device = output("losetup", &["--find", "--show", "--direct-io=on", "--sector-size=4096", text(&image)?])?;
        self.device = Some(device.clone());
        // Nothing that the file system would do later by itself, and no holes in the image: a first write into one costs more than
        // a second.
        let options = "nodiscard,lazy_itable_init=0,lazy_journal_init=0";
        output("mkfs.ext4", &["-q", "-F", "-T", "largefile", "-E", options, &device])?;
        output("mount", &[&device, text(&self.path())?])?;
        Ok(())
    }

    /// Waits until the disk has everything that was written.
    pub(crate) fn sync(&self) -> Result<(), Failure> {
        output("sync", &["--file-system", text(&self.path())?]).map(drop)
    }

    /// Bytes that reached the disk so far, after what was on its way has got there. Without a known disk: what the process sent.
    pub(crate) fn written(&self, pid: Option<u32>) -> Result<u64, Failure> {
        if self.counts_disk() {
            self.sync()?;
        }
        Ok(self.written_without_sync().unwrap_or_else(|| pid.map(process::Usage::of).unwrap_or_default().written))
    }

    /// Bytes that reached the disk so far, if the disk is known.
    pub(crate) fn written_without_sync(&self) -> Option<u64> {
        let device = self.device.as_ref().or(self.shared_disk.as_ref())?;
        Some(process::sectors_written(device.trim_start_matches("/dev/")) * 512)
    }

    /// Bytes that the files whose names end like these take, anywhere in it.
    pub(crate) fn bytes_of(&self, names: &[&str]) -> Result<u64, Failure> {
        bytes_below(&self.path(), names)
    }

    fn unmount(&mut self) {
        if let Some(device) = self.device.take() {
            for (tool, arguments) in
                [("umount", [text(&self.path()).unwrap_or_default()].as_slice()), ("losetup", &["-d", &device])]
            {
                if let Err(failure) = output(tool, arguments) {
                    eprintln!("load: {failure}");
                }
            }
        }
    }

    fn remove(&self, name: &str) {
        let directory = self.root.join(name);
        if directory.exists() && fs::remove_dir_all(&directory).is_err() {
            eprintln!("load: {} cannot be removed", directory.display());
        }
    }
}

impl Drop for DataVolume {
    fn drop(&mut self) {
        self.unmount();
        self.remove("data");
        if !self.keep {
            self.remove("used");
            drop(fs::remove_file(self.root.join("image")));
            drop(fs::remove_file(self.root.join(CLAIM)));
        }
    }
}

/// Errors: `root` has an entry that a run would delete, and that no run has left.
fn claim(root: &Path) -> Result<(), Failure> {
    let foreign = ["data", "used", "image"]
        .map(|name| root.join(name))
        .into_iter()
        .find(|path| path.is_symlink() || path.exists());
    match foreign.filter(|_| !root.join(CLAIM).exists()) {
        Some(path) => {
            Err(format!("{} exists, and a run would delete it; choose another --place", path.display()).into())
        }
        None => Ok(fs::write(root.join(CLAIM), "")?),
    }
}

/// Bytes that the files whose names end like these take, anywhere below `root`.
pub(crate) fn bytes_below(root: &Path, names: &[&str]) -> Result<u64, Failure> {
    let (mut directories, mut bytes) = (vec![root.to_owned()], 0);
    while let Some(directory) = directories.pop() {
        let entries = match fs::read_dir(&directory) {
            Err(error) if error.kind() == ErrorKind::NotFound && directory != root => continue,
            entries => entries.map_err(|error| format!("{}: {error}", directory.display()))?,
        };
        for entry in entries {
            let entry = entry?;
            let found = match entry.metadata() {
                // A running server deletes files.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                found => found?,
            };
            if found.is_dir() {
                directories.push(entry.path());
            } else if names.iter().any(|name| entry.file_name().to_string_lossy().ends_with(name)) {
                bytes += found.blocks() * 512;
            }
        }
    }
    Ok(bytes)
}

/// A file of `bytes` that has all its blocks, written once.
fn fill_image(image: &Path, bytes: u64) -> Result<(), Failure> {
    if fs::metadata(image).is_ok_and(|found| found.len() >= bytes && found.blocks() * 512 >= bytes) {
        return Ok(());
    }
    let zeros = vec![0; 4 << 20];
    let mut file = File::create(image)?;
    let mut left = bytes;
    while left > 0 {
        let step = zeros.get(..usize::try_from(left).unwrap_or(usize::MAX)).unwrap_or(&zeros);
        file.write_all(step).map_err(|error| format!("{} bytes for a disk: {error}", bytes))?;
        left -= u64::try_from(step.len())?;
    }
    Ok(file.sync_all()?)
}

pub(crate) fn text(path: &Path) -> Result<&str, Failure> {
    Ok(path.to_str().ok_or("the path is not UTF-8")?)
}

/// What a program prints. Errors: it cannot be run, or says that it failed.
pub(crate) fn output(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let ran = Command::new(program).args(arguments).output().map_err(|error| format!("{program}: {error}"))?;
    if !ran.status.success() {
        return Err(
            format!("{program} {}: {}", arguments.join(" "), String::from_utf8_lossy(&ran.stderr).trim()).into()
        );
    }
    Ok(String::from_utf8_lossy(&ran.stdout).trim().to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_place_deletes_only_what_a_run_has_made() {
        let root = std::env::temp_dir().join(format!("load-place-{}", std::process::id()));
        let mut killed = DataVolume::new(&root, false, false).unwrap();
        killed.make_fresh(0, false).unwrap();
        fs::write(root.join("data/first"), "").unwrap();
        killed.make_fresh(0, false).unwrap();
        assert!(root.join("used/0/first").exists() && !root.join("data/first").exists());
        drop(DataVolume::new(&root, false, false).unwrap());
        assert!(!root.join("data").exists() && !root.join("used").exists(), "the remains of a run are deleted");
        drop(killed);

        fs::create_dir_all(root.join("data/precious")).unwrap();
        let refusal = DataVolume::new(&root, false, false).err().unwrap().to_string();
        assert!(refusal.contains("data exists"), "{refusal}");
        assert!(root.join("data/precious").exists());
        fs::remove_dir_all(root).unwrap();
    }
}
