//! Checks the space for a restore, and chooses the directory for its temporary files, before the download.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use backup::{BackupError, RestorePlan};
use storage::fs::{FileSystem, RealFs};

/// The data directory is expected to take at most this many times the size of the full snapshot.
const DATA_FACTOR: u64 = 4;

/// `chosen` if it is given. Otherwise the volume of `dir`, or `$TMPDIR` if that is set and the volume is tight.
/// Errors: `Refused`, with the bytes that are needed.
pub(super) fn choose_directory(dir: &Path, chosen: Option<&Path>, plan: &RestorePlan) -> Result<PathBuf, BackupError> {
    let beside = dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
    let free = |temp_dir: &Path| RealFs.volume(temp_dir).map(|volume| volume.free);
    let with_data = plan.bytes.saturating_add(plan.full_bytes.saturating_mul(DATA_FACTOR));
    let is_tight = free(beside).is_ok_and(|free| free < with_data);

    // The default of `$TMPDIR` is often memory, or a container's own small disk.
    let other = std::env::var_os("TMPDIR").map(PathBuf::from).filter(|_| is_tight);
    // The temporary files can be a little larger than the download.
    let other = other.filter(|other| free(other).is_ok_and(|free| free >= plan.bytes + plan.bytes / 8));
    let temp_dir = chosen.or(other.as_deref()).unwrap_or(beside);
    match free(temp_dir) {
        Ok(free) if free >= plan.bytes => check_data_fits(beside, temp_dir, plan).map(|()| temp_dir.to_owned()),
        Ok(free) => Err(BackupError::Refused(format!(
            "the restore needs about {} bytes for temporary files, and {} has {free} bytes free; \
             name a larger volume with --temp-dir or TMPDIR",
            plan.bytes,
            temp_dir.display()
        ))),
        Err(error) => {
            Err(BackupError::Refused(format!("cannot use {} for temporary files: {error}", temp_dir.display())))
        }
    }
}

/// The size of the data is known only after the import. But it rarely compresses better than in the backup, so a volume
/// that cannot take it at that size is refused.
fn check_data_fits(beside: &Path, temp_dir: &Path, plan: &RestorePlan) -> Result<(), BackupError> {
    let device = |dir: &Path| dir.metadata().map(|found| found.dev()).ok();
    let (needed, remedy) = if device(beside) == device(temp_dir) {
        (plan.bytes.saturating_add(plan.full_bytes), "put the temporary files on another with --temp-dir")
    } else {
        (plan.full_bytes, "restore elsewhere and copy the directory")
    };

    match RealFs.volume(beside) {
        Ok(volume) if volume.free < needed => Err(BackupError::Refused(format!(
            "the restore needs about {needed} bytes of space in {}, which has {} bytes free; enlarge the volume, or {remedy}",
            beside.display(),
            volume.free
        ))),
        // The import names the error of a directory that cannot be used.
        Ok(_) | Err(_) => Ok(()),
    }
}
