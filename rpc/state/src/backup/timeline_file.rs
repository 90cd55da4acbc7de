//! The file `backup-line` in the data directory, which names the timeline of the backup and has its secret.
//!
//! The timeline is not in the WAL, so releases without a backup can run beside this one, and ignore the file. A
//! directory without the file is a stranger to any prefix that has a backup.
//!
//! The file has no format number, and a release takes a file that it cannot read for a missing one. So a change of
//! `Writes`, but for an optional field, needs a new file name. A new kind of record makes the directory a stranger to an
//! earlier release.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use backup::{TimelineId, TimelineKey, TimelineParent};
use serde::{Deserialize, Serialize};
use storage::dir::Entry;

use crate::file_id::FileId;

/// How a data directory relates to a timeline.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimelineRecord {
    /// The directory continues this timeline. A copy of the directory does not.
    Writes {
        line: TimelineKey,
        #[serde(flatten)]
        directory: FileId,
    },
    /// The directory has left this timeline.
    Left(TimelineId),
    /// The directory was rolled back, and lacks revisions of this timeline.
    Diverged(TimelineId),
    /// The directory was restored from this timeline.
    Restored(TimelineParent),
    /// The directory has served before it knew who owns the prefix, so no later start of it is a first one.
    Served {
        parent: Option<TimelineParent>,
        #[serde(flatten)]
        directory: FileId,
    },
    /// The directory is a copy of one that wrote this timeline. The file says `Writes`.
    #[serde(skip)]
    Copied(TimelineKey),
}

impl TimelineRecord {
    /// The timeline that this store has written. A restored store has written none.
    pub fn written_timeline(&self) -> Option<TimelineId> {
        match self {
            TimelineRecord::Writes { line, .. } | TimelineRecord::Copied(line) => Some(line.id),
            TimelineRecord::Left(timeline) | TimelineRecord::Diverged(timeline) => Some(*timeline),
            TimelineRecord::Served { parent, .. } => parent.map(|parent| parent.timeline),
            TimelineRecord::Restored(_) => None,
        }
    }
}

/// `None` if the file is missing or corrupt.
pub fn read(dir: &Path) -> Option<TimelineRecord> {
    match stored(dir)? {
        TimelineRecord::Writes { line, directory } if !directory.is_of(dir) => Some(TimelineRecord::Copied(line)),
        TimelineRecord::Served { directory, .. } if !directory.is_of(dir) => None,
        record => Some(record),
    }
}

fn stored(dir: &Path) -> Option<TimelineRecord> {
    serde_json::from_slice(&fs::read(Entry::BackupLine.path(dir)).ok()?).ok()
}

/// Records `dir` anew if its id has changed in part, or if the files have moved from their directory into `dir`, its
/// folder `member`. Otherwise that move would look like a copy.
pub fn update_directory(dir: &Path) -> io::Result<()> {
    let Some(TimelineRecord::Writes { line, directory }) = stored(dir) else { return Ok(()) };
    let has_moved = dir.ends_with(Entry::EtcdMember) && dir.parent().is_some_and(|former| directory.is_of(former));
    let is_outdated = directory.is_of(dir) && directory != FileId::of(dir)?;

    if has_moved || is_outdated { keep_timeline(dir, &line) } else { Ok(()) }
}

pub fn keep_timeline(dir: &Path, timeline: &TimelineKey) -> io::Result<()> {
    write(dir, &TimelineRecord::Writes { line: timeline.clone(), directory: FileId::of(dir)? })
}

/// Makes the next start begin a new timeline. A copy stays a copy.
pub fn leave_timeline(dir: &Path) -> Result<(), storage::Error> {
    let failure = |error| storage::Error::io(format!("write {}", Entry::BackupLine.path(dir).display()), &error);
    update_directory(dir).map_err(failure)?;

    let Some(TimelineRecord::Writes { line: timeline, .. }) = read(dir) else { return Ok(()) };
    write(dir, &TimelineRecord::Left(timeline.id)).map_err(failure)
}

/// Replaces the file, so that a crash leaves the old contents or the new. Only the owner may read it, because it has a
/// secret.
pub fn write(dir: &Path, record: &TimelineRecord) -> io::Result<()> {
    let unfinished = Entry::BackupLineDraft.path(dir);
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    file.sync_all()?;
    fs::rename(&unfinished, Entry::BackupLine.path(dir))?;
    fs::File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file that cannot be read counts as missing, and the store would lose its prefix.
    #[test]
    fn the_notes_of_0_4_0_keep_their_bytes() {
        let writes = concat!(
            r#"{"writes":{"line":{"id":"01a2c04b16858d2e62cd","parent":null,"#,
            r#""secret":[1,167,146,94,217,210,252,112,105,236,108,224,105,210,215,90,"#,
            r#"207,36,92,12,134,101,89,150,45,42,244,144,43,16,13,46]},"inode":9996356}}"#,
        );
        let restored = r#"{"restored":{"line":"01a2c04b16858d2e62cd","revision":2}}"#;
        let dir = tempfile::tempdir().expect("a directory");

        for text in [writes, restored] {
            fs::write(dir.path().join("backup-line"), text).expect("it is writable");
            let record = stored(dir.path()).expect("a note");
            assert_eq!(serde_json::to_string(&record).expect("JSON"), text);
        }
    }
}
