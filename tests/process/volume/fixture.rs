//! A volume of its own for a server: a tmpfs, a file system on a loop device, or a directory that is named.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::process::Command;

use kit::support::server::Server;
use storage::fs::{FileSystem, RealFs};
use tempfile::TempDir;

/// Names a directory on a volume to use instead.
const NAMED: &str = "STERNPOST_TEST_VOLUME";
/// Names the file system to use in place of tmpfs.
pub(super) const KIND: &str = "STERNPOST_TEST_FILE_SYSTEM";
/// XFS needs 300 MiB.
const IMAGE_MIB: u64 = 320;
/// The size of the tmpfs.
const VOLUME_MIB: u64 = 64;

/// A mounted volume; dropping it unmounts it.
pub struct Volume {
    path: PathBuf,
    /// What it is mounted on, if it is ours.
    mount: Option<TempDir>,
}

impl Volume {
    /// True if this process may mount one, or one is named.
    pub fn can_be_made() -> bool {
        rustix::process::geteuid().is_root() || std::env::var_os(NAMED).is_some()
    }

    pub fn new() -> Volume {
        if let Ok(named) = std::env::var(NAMED) {
            let volume = Volume { path: PathBuf::from(named), mount: None };
            volume.empty();
            return volume;
        }
        std::env::var(KIND)
            .map_or_else(|_| Volume::tmpfs(&format!("size={VOLUME_MIB}m")), |kind| Volume::formatted(&kind))
    }

    pub fn tmpfs(options: &str) -> Volume {
        Volume::mounted(Command::new("mount").args(["-t", "tmpfs", "-o", options, "sternpost-test"]))
    }

    /// The loop device keeps the image until it is unmounted.
    pub fn formatted(kind: &str) -> Volume {
        let image = tempfile::NamedTempFile::new().expect("a file");
        image.as_file().set_len(IMAGE_MIB << 20).expect("a sparse file");
        let made = Command::new(format!("mkfs.{kind}")).arg("-q").arg(image.path()).status();
        assert!(made.expect("mkfs is there").success());
        Volume::mounted(Command::new("mount").args(["-o", "loop"]).arg(image.path()))
    }

    fn mounted(command: &mut Command) -> Volume {
        let mount = TempDir::new().expect("a directory");
        assert!(command.arg(mount.path()).status().expect("mount is there").success(), "{command:?} fails");
        Volume { path: mount.path().to_owned(), mount: Some(mount) }
    }

    fn empty(&self) {
        for entry in std::fs::read_dir(&self.path).expect("the volume is there") {
            let entry = entry.expect("a name");
            if entry.file_name() == "data" {
                std::fs::remove_dir_all(entry.path()).expect("an old data directory goes");
            } else if entry.file_name() == "others" {
                std::fs::remove_file(entry.path()).expect("an old file goes");
            }
        }
    }

    /// A server with its data on the volume; dropped before the volume is.
    pub async fn server(&self, extra: &[&str]) -> Server {
        let mut server = Server::prepare(extra).on(self.data());
        server.start_again().await;
        server
    }

    /// The path for a data directory.
    pub fn data(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Undoes `fill`.
    pub fn remove_filler(&self) {
        std::fs::remove_file(self.path.join("others")).expect("the filler goes");
    }

    pub fn free(&self) -> u64 {
        RealFs.volume(&self.path).expect("the volume is there").free
    }

    pub fn total(&self) -> u64 {
        RealFs.volume(&self.path).expect("the volume is there").total
    }

    /// Somebody else takes all that is free, for good, but not what a file system keeps for root.
    pub fn fill(&self) {
        let path = self.path.join("others");
        let mut others: File = OpenOptions::new().append(true).create(true).open(path).expect("a file");
        // Btrfs and XFS free the space of a deleted file only later.
        assert!(Command::new("sync").arg("-f").arg(&self.path).status().expect("sync is there").success());
        for chunk in [256 << 10, 4096] {
            let filler = vec![1; chunk];
            while self.free() >= chunk as u64 {
                match others.write_all(&filler).and_then(|()| others.sync_data()) {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if let Some(mount) = &self.mount {
            // Lazily: the server may be on its way out.
            let unmounted = Command::new("umount").arg("-l").arg(mount.path()).status();
            assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
        }
    }
}
