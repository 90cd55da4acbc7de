//! Chooses the directory for the temporary files of a restore, before the download.

use std::path::{Path, PathBuf};

use archive::{ArchiveError, RestorePlan};
use storage::fs::{FileSystem, RealFs};

/// The data directory is expected to take at most this many times the size of the full snapshot.
const DATA_FACTOR: u64 = 4;

/// `chosen` if it is given. Otherwise the volume of `dir`, or `$TMPDIR` if that is set and the volume is tight.
/// Errors: `Refused`, with the bytes that are needed.
pub(super) fn choose_directory(dir: &Path, chosen: Option<&Path>, plan: &RestorePlan) -> Result<PathBuf, ArchiveError> {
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
        Ok(free) if free >= plan.bytes => Ok(temp_dir.to_owned()),
        Ok(free) => Err(ArchiveError::Refused(format!(
            "the restore needs about {} bytes for temporary files, and {} has {free} bytes free; \
             name a larger volume with --temp-dir or TMPDIR",
            plan.bytes,
            temp_dir.display()
        ))),
        Err(error) => {
            Err(ArchiveError::Refused(format!("cannot use {} for temporary files: {error}", temp_dir.display())))
        }
    }
}
