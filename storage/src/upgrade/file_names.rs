//! The steps that rename the files of 0.5.0 and earlier, whose names the tools that clean up logs would match.

use std::io;
use std::path::Path;

use crate::dir::{Directory, Entry, LOST_AND_FOUND, exists, move_entries, unless_missing};
use crate::fs::FileSystem;
use crate::wal::LocalWal;

/// Renames `log/` to `segments/`. The WAL moves in one operation, and then the operator's files return to `log/`.
pub(super) fn rename_wal_folder(directory: &mut Directory, fs: &dyn FileSystem) -> io::Result<Option<String>> {
    let former = Entry::FormerLog.path(directory.path());
    let current = Entry::Wal.path(directory.path());

    // The rename fails for a mount point, which keeps its name.
    let is_renamed = directory.wal_folder() == former
        && !directory.is_symlink(Entry::FormerLog)
        && fs.rename(&former, &current).is_ok();
    if is_renamed {
        fs.sync_dir(directory.path())?;
        directory.find_wal_folder();
    }

    // The next step renames the segments. So a segment with a former name shows that this step may have been cut off.
    let was_cut_off = directory.wal_folder() == current && !former_segments(fs, &current)?.is_empty();
    if !is_renamed && !was_cut_off {
        return Ok(None);
    }

    let mut strangers = fs.list(&current)?;
    strangers.retain(|name| !LocalWal::owns_file(name) && name != LOST_AND_FOUND && !exists(fs, &former.join(name)));
    if !strangers.is_empty() {
        fs.create_dir(&former)?;
        move_entries(fs, &current, &former, strangers)?;
    }
    Ok(Some(format!("renamed {}/ to {}/", Entry::FormerLog, Entry::Wal)))
}

/// Renames `N.log` to `N.seg`, in the WAL of either kind.
pub(super) fn rename_segments(directory: &mut Directory, fs: &dyn FileSystem) -> io::Result<Option<String>> {
    let mut has_renamed = false;
    for folder in [directory.wal_folder().to_owned(), directory.records()] {
        let segments = former_segments(fs, &folder)?;
        for (former, current) in &segments {
            fs.rename(&folder.join(former), &folder.join(current))?;
        }
        if !segments.is_empty() {
            fs.sync_dir(&folder)?;
            has_renamed = true;
        }
    }

    if !has_renamed {
        return Ok(None);
    }
    Ok(Some("renamed the segments of the WAL from *.log to *.seg".to_owned()))
}

/// Renames `lost-log` to `never-vote`.
pub(super) fn rename_start_ban(directory: &mut Directory, fs: &dyn FileSystem) -> io::Result<Option<String>> {
    let dir = directory.path();
    let former = Entry::FormerLostLog.path(dir);
    if fs.metadata(&former)?.is_none() {
        return Ok(None);
    }

    fs.rename(&former, &Entry::LostLog.path(dir))?;
    fs.sync_dir(dir)?;
    Ok(Some(format!("renamed {} to {}", Entry::FormerLostLog, Entry::LostLog)))
}

/// The former and the current name of each segment that is to be renamed. `folder` may be missing.
///
/// A mixture of two copies has a segment under both names. Either file may be the newer one, so both stay, and the WAL
/// refuses to open.
fn former_segments(fs: &dyn FileSystem, folder: &Path) -> io::Result<Vec<(String, String)>> {
    let names = unless_missing(fs.list(folder))?;
    let mut segments = Vec::new();
    for name in &names {
        if let Some(current) = LocalWal::current_name_of(name)
            && !names.contains(&current)
        {
            segments.push((name.clone(), current));
        }
    }
    Ok(segments)
}
