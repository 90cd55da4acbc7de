//! The settings that lose against a configuration file: the flags and variables beside it, and the earlier of its
//! repeated keys.
//!
//! etcd ignores them all. Most only get a warning here too. But `--client-cert-auth` beside the file would leave the store
//! open, so a vital setting stops the start if its value differs from the one in force.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use text::{duration, number, size};

use super::grammar::{Given, switch};
use super::obstacles::Obstacles;
use super::table::{EFFECTIVE, Kind};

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
        if flag.name == "data-dir" {
            return std::path::absolute(&self.value).ok() != std::path::absolute(data_dir).ok();
        }
        !is_same(flag.kind, &self.value, given.get(flag.name).map_or(flag.default, String::as_str))
    }
}

/// Refuses the vital settings that `given`, the settings in force, contradict.
pub(super) fn check(all: &[Overridden], given: &Given, data_dir: &Path, file: &str, obstacles: &mut Obstacles) {
    let is_lost = |setting: &&Overridden| !setting.value.is_empty() && setting.is_vital_and_differs(given, data_dir);
    for Overridden { source, .. } in all.iter().filter(is_lost) {
        obstacles.refuse(format_args!(
            "{source} would have no effect, because the configuration file {file} decides otherwise: \
             write the value that you mean there, once, and remove the other"
        ));
    }
}

fn is_same(kind: Kind, one: &str, other: &str) -> bool {
    fn both<T: PartialEq>(texts: [&str; 2], parse: impl Fn(&str) -> Option<T>) -> bool {
        let [one, other] = texts.map(parse);
        one.is_some() && one == other
    }

    let texts = [one, other];
    match kind {
        Kind::Switch => both(texts, |text| switch(text).ok()),
        Kind::Count => both(texts, |text| number::parse::<u64>(text).ok()),
        Kind::Size | Kind::SignedSize => both(texts, |text| size::parse::<i64>(text).ok()),
        Kind::Duration => both(texts, |text| duration::parse(text).ok()),
        Kind::Milliseconds => both(texts, |text| duration::in_units(text, Duration::from_millis(1)).ok()),
        Kind::Seconds => both(texts, |text| duration::in_units(text, Duration::from_secs(1)).ok()),
        // The order of a list's items means nothing.
        Kind::Text | Kind::Choice(_) => {
            text::flag::items(one).collect::<BTreeSet<_>>() == text::flag::items(other).collect()
        }
    }
}
