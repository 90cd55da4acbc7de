//! The settings that lose against a configuration file: the flags and variables beside it, and the earlier of its
//! repeated keys.
//!
//! etcd ignores them all. Most only get a warning here too. But `--client-cert-auth` beside the file would leave the store
//! open, so a vital setting stops the start if its value differs from the one in force.

use std::path::Path;

use super::canonical::{canonical, in_force};
use super::grammar::{Given, switch};
use super::obstacles::Obstacles;
use super::table::EFFECTIVE;

/// A value for a flag, from a source that does not count.
pub(super) struct Overridden {
    /// The source, as the user wrote it.
    pub(super) source: String,
    pub(super) flag: String,
    pub(super) value: String,
}

impl Overridden {
    /// True for the settings that the manual adds to a server's usual flags, which override the file. None of them can
    /// harm data if it is a leftover.
    pub(super) fn applies_beside_file(&self) -> bool {
        match self.flag.as_str() {
            "adopt-etcd-data" => true,
            "no-backup" => switch(&self.value) == Ok(true),
            "initial-cluster-state" => self.value == "existing",
            _ => false,
        }
    }

    fn is_vital_and_differs(&self, given: &Given, data_dir: &Path) -> bool {
        let Some(flag) = EFFECTIVE.iter().find(|flag| flag.name == self.flag && flag.is_vital()) else { return false };
        // etcd's sample file has every key without a value, and people append their own.
        if self.value.is_empty() && (!self.source.starts_with("--") || flag.name == "data-dir") {
            return false;
        }
        if flag.name == "data-dir" {
            return std::path::absolute(&self.value).ok() != std::path::absolute(data_dir).ok();
        }
        canonical(flag.kind, &self.value) != in_force(flag, given)
    }
}

/// Refuses the vital settings that `given`, the settings in force, contradict.
pub(super) fn check(all: &[Overridden], given: &Given, data_dir: &Path, file: &str, obstacles: &mut Obstacles) {
    for Overridden { source, .. } in all.iter().filter(|setting| setting.is_vital_and_differs(given, data_dir)) {
        obstacles.refuse(format_args!(
            "{source} would have no effect, because the configuration file {file} decides otherwise: \
             write the value that you mean there, once, and remove the other"
        ));
    }
}
