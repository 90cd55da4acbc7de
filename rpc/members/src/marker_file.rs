//! Marker files: small text files in the data directory, in which one start leaves a fact for later ones.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use storage::dir::{Entry, write_atomic};
use storage::fs::RealFs;
use storage::{Error, MemberId};

/// A marker file. It exists only while the fact that it records is true. Every method may fail with `Io` or `NoSpace`.
#[derive(Clone, Copy, Debug)]
pub struct MarkerFile(pub Entry);

impl MarkerFile {
    pub(super) fn path(self, dir: &Path) -> PathBuf {
        self.0.path(dir)
    }

    pub fn read(self, dir: &Path) -> Result<Option<String>, Error> {
        match fs::read_to_string(self.path(dir)) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failure("read", dir, &error)),
        }
    }

    /// Replaces the file atomically: a crash leaves the old text or the new one.
    pub fn write(self, dir: &Path, text: &str) -> Result<(), Error> {
        write_atomic(&RealFs, &self.path(dir), text.as_bytes()).map_err(|error| self.failure("write", dir, &error))
    }

    pub(super) fn remove(self, dir: &Path) -> Result<(), Error> {
        if !self.path(dir).try_exists().map_err(|error| self.failure("look at", dir, &error))? {
            return Ok(());
        }
        let removed = fs::remove_file(self.path(dir)).and_then(|()| File::open(dir)?.sync_all());
        removed.map_err(|error| self.failure("remove", dir, &error))
    }

    /// Writes ids in hex, one per line.
    pub(super) fn write_ids(self, dir: &Path, ids: &BTreeSet<MemberId>) -> Result<(), Error> {
        let lines: Vec<_> = ids.iter().map(|id| format!("{:x}\n", id.0)).collect();
        self.write(dir, &lines.concat())
    }

    /// Reads member ids in hex, one per line. A missing file gives an empty set. Errors: `Corrupt` for any other line.
    pub(super) fn read_ids(self, dir: &Path) -> Result<BTreeSet<MemberId>, Error> {
        let no_id =
            |line| Error::corrupt(self.path(dir).display().to_string(), format!("{line:?} is no id of a member"));
        let text = self.read(dir)?.unwrap_or_default();
        text.lines().map(|line| u64::from_str_radix(line, 16).map(MemberId).map_err(|_| no_id(line))).collect()
    }

    fn failure(self, verb: &str, dir: &Path, error: &io::Error) -> Error {
        Error::io(format!("{verb} {}", self.path(dir).display()), error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overruled_members_of_0_4_0_are_read() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("overruled"), "57466db315a9df42\n").expect("it is writable");

        let ids = MarkerFile(Entry::Overruled).read_ids(dir.path()).expect("the ids");
        assert_eq!(ids, BTreeSet::from([MemberId(0x5746_6db3_15a9_df42)]));
    }
}
