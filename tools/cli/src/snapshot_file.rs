//! Writes a snapshot to a file that is either complete or not there.

use std::path::{Path, PathBuf};

use storage::fs::{FileSystem, OpenMode, RealFs};
use storage::{SnapshotFile, SnapshotInfo};

use crate::error::CommandError;
use crate::progress::SnapshotProgress;

/// Appends a chunk to the file. The number is that of the bytes which remain, for the progress line.
pub(super) type AppendBytes<'a> = &'a mut dyn FnMut(&[u8], u64) -> Result<(), CommandError>;

/// Lets `fill` write a temporary file, fsyncs and checks that file, and renames it to `file`.
pub(super) fn write(
    file: &Path,
    fill: impl FnOnce(AppendBytes<'_>) -> Result<(), CommandError>,
) -> Result<SnapshotInfo, CommandError> {
    let part = beside(file);
    let done = write_part(&part, fill).and_then(|()| settle(&part, file));
    if done.is_err() {
        // The file may not exist.
        drop(RealFs.remove(&part));
    }
    done
}

fn beside(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

fn settle(part: &Path, file: &Path) -> Result<SnapshotInfo, CommandError> {
    let info = *SnapshotFile::open(&RealFs, part, false)?.info();
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let renamed = RealFs.rename(part, file).and_then(|()| RealFs.sync_dir(directory));
    renamed.map_err(|error| format!("renaming {}: {error}", part.display()))?;
    Ok(info)
}

fn write_part(part: &Path, fill: impl FnOnce(AppendBytes<'_>) -> Result<(), CommandError>) -> Result<(), CommandError> {
    let writing = |error| CommandError::Failed(format!("writing {}: {error}", part.display()));
    if RealFs.metadata(part).map_err(writing)?.is_some() {
        RealFs.remove(part).map_err(writing)?;
    }
    let file = RealFs.open(part, OpenMode::CreateNew).map_err(writing)?;
    let mut offset = 0;
    let mut progress = SnapshotProgress::new();
    fill(&mut |bytes, remaining_bytes| {
        file.write_at(offset, bytes).map_err(writing)?;
        offset += bytes.len() as u64;
        progress.add(bytes.len(), remaining_bytes);
        Ok(())
    })?;
    file.sync().map_err(writing)
}
