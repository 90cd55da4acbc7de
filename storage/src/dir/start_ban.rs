//! The note `never-vote`: it forbids a directory to start, and its text is the reason.
//!
//! 0.5.0 has two such notes. `lost-log` stops only a member, and lets `--rejoin` replace it. `displaced` stops every
//! start.

use std::io;
use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{exists, write_atomic};
use super::listing::beginning;
use crate::fs::FileSystem;
use crate::model::error::Error;

const NOTES: [Entry; 3] = [Entry::Displaced, Entry::LostLog, Entry::FormerLostLog];

/// The ban of one directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartBan {
    /// The note.
    pub path: PathBuf,
    /// Its text.
    pub reason: String,
}

impl StartBan {
    /// A reason begins with these words if the directory may have writes that its cluster lacks.
    pub const DIVERGED: &str = "the directory has diverged from its cluster: ";

    /// `None` if the directory may start. A note that cannot be read counts as that of a diverged directory.
    pub fn read(fs: &dyn FileSystem, dir: &Path) -> Option<StartBan> {
        let path = NOTES.iter().map(|note| note.path(dir)).find(|path| exists(fs, path))?;
        let reason = match beginning(fs, &path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).trim().replace('\n', " "),
            Err(error) => format!("{}the note cannot be read: {error}", StartBan::DIVERGED),
        };
        Some(StartBan { path, reason })
    }

    /// Bans a directory durably. Errors: `Io`, `NoSpace`.
    pub fn impose(fs: &dyn FileSystem, dir: &Path, reason: &str) -> Result<(), Error> {
        let path = Entry::LostLog.path(dir);
        write_atomic(fs, &path, format!("{reason}\n").as_bytes()).map_err(|error| failure("write", &path, &error))
    }

    /// Lets a directory start again. Errors: `Io`.
    pub fn lift(fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
        for path in NOTES.iter().map(|note| note.path(dir)).filter(|path| exists(fs, path)) {
            fs.remove(&path).and_then(|()| fs.sync_dir(dir)).map_err(|error| failure("remove", &path, &error))?;
        }
        Ok(())
    }

    /// True if the directory may have writes that its cluster lacks.
    pub fn has_diverged(&self) -> bool {
        self.reason.starts_with(StartBan::DIVERGED) || self.path.ends_with(Entry::Displaced)
    }
}

fn failure(verb: &str, path: &Path, error: &io::Error) -> Error {
    Error::io(format!("{verb} {}", path.display()), error)
}
