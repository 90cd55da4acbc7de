//! Finds the formats of a data directory that this release will raise.

use std::path::Path;

use crate::api::history::HistoryPolicy;
use crate::api::options::Environment;
use crate::base;
use crate::fs::{FileSystem, OpenMode};
use crate::keyspace::Keyspace;
use crate::keyspace::directory::Directory;

/// The format of new log segments, and the bytes before it in their headers. A test holds both to the log's own.
const LOG_FORMAT: u16 = 3;
const LOG_MAGIC: &[u8] = b"SPSEGMT";

/// A part of a data directory that an earlier release wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OlderFormat {
    /// `log` or `database file`.
    pub part: &'static str,
    /// Its format now.
    pub found: u32,
    /// Its format once this release has written to it.
    pub raised: u32,
}

impl Keyspace {
    /// The formats that `open` and later writes will raise. The earlier release refuses the directory afterwards.
    /// Changes nothing. Leaves out a part that cannot be read: `open` reports the reason.
    pub fn older_formats(dir: &Path, environment: &Environment) -> Vec<OlderFormat> {
        Keyspace::older_formats_with(dir, environment, None)
    }

    /// The same if `keep_history` follows with this policy.
    pub fn older_formats_with(
        dir: &Path,
        environment: &Environment,
        history: Option<&HistoryPolicy>,
    ) -> Vec<OlderFormat> {
        let fs = &environment.fs;
        let Ok(directory) = Directory::open_read_only(fs, dir) else { return Vec::new() };
        let log = log_format(fs.as_ref(), &directory.log()).map(|found| ("log", (found.into(), LOG_FORMAT.into())));
        // An import, restore or salvage leaves the format of the history to the first start.
        let history = history.filter(|_| !directory.is_as_filled());
        let raised = |plain| history.map_or(plain, |_| base::FORMAT_WITH_HISTORY);
        let base =
            base::formats(fs, &directory.base()).ok().map(|(found, plain)| ("database file", (found, raised(plain))));
        let parts = log.into_iter().chain(base).map(|(part, (found, raised))| OlderFormat { part, found, raised });
        parts.filter(|format| format.found < format.raised).collect()
    }
}

/// The format of the newest segment.
fn log_format(fs: &dyn FileSystem, dir: &Path) -> Option<u16> {
    let newest = fs.list(dir).ok()?.into_iter().rfind(|name| name.ends_with(".log"))?;
    let mut header = [0; 10];
    fs.open(&dir.join(newest), OpenMode::Read).ok()?.read_at(0, &mut header).ok()?;
    let [_tag, magic @ .., low, high] = header;
    (magic == LOG_MAGIC).then_some(u16::from_le_bytes([low, high]))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::api::types::LogId;
    use crate::fs::SimFs;
    use crate::log::LocalLog;

    #[test]
    fn a_new_log_has_the_format_that_is_announced() {
        let disk = SimFs::new();
        let dir = Path::new("/log");
        LocalLog::create(Arc::new(disk.clone()), dir, LogId(1), 1 << 16).expect("the disk is empty");
        assert_eq!(log_format(&disk, dir), Some(LOG_FORMAT));
    }
}
