//! Finds the formats of a data directory that this release will raise.

use std::path::Path;

use crate::db::{self, Feature, Features};
use crate::dir::{Directory, Identity};
use crate::keyspace::Keyspace;
use crate::model::history::HistoryPolicy;
use crate::model::options::Environment;
use crate::wal::{LocalWal, Naming};

/// A part of a data directory that an earlier release wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OlderFormat {
    /// `directory`, `log` or `database file`.
    pub part: &'static str,
    /// Its format now.
    pub found: u32,
    /// Its format once this release has written to it.
    pub raised: u32,
}

impl Keyspace {
    /// The formats that `open` and later writes will raise. The earlier release refuses the directory afterwards.
    /// Changes nothing. Leaves out a part that cannot be read: `open` reports the reason.
    #[doc(hidden)]
    pub fn older_formats(dir: &Path, environment: &Environment) -> Vec<OlderFormat> {
        Keyspace::older_formats_with(dir, environment, None)
    }

    /// The same if `keep_history` follows with this policy.
    #[doc(hidden)]
    pub fn older_formats_with(
        dir: &Path,
        environment: &Environment,
        history: Option<&HistoryPolicy>,
    ) -> Vec<OlderFormat> {
        Keyspace::older_formats_for(dir, environment, history, false)
    }

    /// The same if `compress_values` follows too, with this setting.
    #[doc(hidden)]
    pub fn older_formats_for(
        dir: &Path,
        environment: &Environment,
        history: Option<&HistoryPolicy>,
        compresses: bool,
    ) -> Vec<OlderFormat> {
        let fs = &environment.fs;
        let Ok(directory) = Directory::open_read_only(fs, dir) else { return Vec::new() };
        let wal = LocalWal::stored_format(fs.as_ref(), &directory.wal());
        let wal = wal.map(|found| OlderFormat { part: "log", found: found.into(), raised: LocalWal::FORMAT.into() });
        // An import, a restore or a salvage with losses leaves the format of the kept history to the first start.
        let keeps_history = history.is_some() && !directory.is_as_filled();
        let raised = Features::NONE
            .with(Feature::KeptHistory, keeps_history)
            .with(Feature::CompressedValues, compresses)
            .format();
        let db = db::stored_format(fs, &directory.db()).ok();
        let db = db.map(|found| OlderFormat { part: "database file", found, raised });
        let found = directory.identity.format();
        let raised = Identity { naming: Naming::Current, ..directory.identity }.format();
        let names = OlderFormat { part: "directory", found, raised };
        wal.into_iter().chain(db).chain([names]).filter(|format| format.found < format.raised).collect()
    }
}
