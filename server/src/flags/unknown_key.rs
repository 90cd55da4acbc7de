//! Decides whether an unknown key of the configuration file, or an unknown variable, is safe to ignore.
//!
//! etcd ignores every unknown key, so working files have leftovers of older releases, and typing errors. Most only get a
//! warning. But `data_dir` would start an empty store elsewhere, and `client-cert-auht` would admit everybody. So a key is
//! refused if it resembles a vital flag that the file does not set.

use super::grammar::{Given, switch};
use super::root_password;
use super::table::{EFFECTIVE, Flag, Kind};

/// etcd 3.4 dropped these flags. Each has its successor beside it.
const RENAMED: [(&str, &str); 2] = [("ca-file", "trusted-ca-file"), ("peer-ca-file", "peer-trusted-ca-file")];
/// etcd's sample file once had this key below `peer-transport-security`, where no release reads it. Guides copy it.
const OF_OLD_SAMPLE: &str = "peer-client-cert-auth";
/// A name of this length may have two typing errors, and a shorter one has one at most.
const LONG_NAME: usize = 10;
/// The same for a variable. Other programs share the environment: `ETCD_BACKUP_FILE` is no misspelt `ETCD_BACKUP_FULL`.
const LONG_VARIABLE: usize = 14;

/// A key that names no flag in its block.
pub(super) struct UnknownKey {
    /// The blocks around it, each followed by a colon and a blank.
    pub(super) block_path: String,
    pub(super) name: String,
    /// In command-line notation.
    pub(super) value: String,
    /// The keys of the surrounding block, with their flags.
    pub(super) siblings: &'static [(&'static str, &'static str)],
}

/// What a start does about an unknown key, with the line that says so.
pub(super) enum KeyVerdict {
    Warning(String),
    Refusal(String),
}

impl UnknownKey {
    /// `given` has the known keys of the whole file.
    pub(super) fn verdict(&self, given: &Given) -> KeyVerdict {
        let UnknownKey { block_path, name, value, .. } = self;
        let ignored = format!("{block_path}unknown key {name} has no effect, as in etcd");
        if !value.is_empty() && root_password::is_meant_by(&format!("ETCD_{name}")) {
            return KeyVerdict::Refusal(refusal(block_path, name, "the variable ETCD_ROOT_PASSWORD_FILE"));
        }
        let Some((similar, flag, _)) = self.most_similar() else { return KeyVerdict::Warning(ignored) };

        if self.hides(flag, given) && name != OF_OLD_SAMPLE {
            return KeyVerdict::Refusal(refusal(block_path, name, &similar));
        }
        KeyVerdict::Warning(format!("{ignored}; {similar} is a similar one"))
    }

    /// True if this key's value would change `flag`, which is vital and not set.
    fn hides(&self, flag: &Flag, given: &Given) -> bool {
        flag.is_vital() && !given.contains_key(flag.name) && !self.value.is_empty() && self.value != flag.default
    }

    /// The known key that was probably meant, as a file spells it, its flag, and the number of typing errors.
    fn most_similar(&self) -> Option<(String, &'static Flag, usize)> {
        let name = self.name.strip_prefix("experimental-").unwrap_or(&self.name);
        let name = RENAMED.iter().find(|(former, _)| *former == name).map_or(name, |(_, present)| present);

        // A block's key may be written as its flag. A flag that no block has belongs to the top level.
        let in_block = self.siblings.iter().flat_map(|(key, flag)| [(*key, *key, *flag), (*flag, *key, *flag)]);
        let at_top = EFFECTIVE.iter().map(|flag| (flag.name, flag.name, flag.name));
        let similar = in_block.chain(at_top).filter_map(|found| Some((typing_errors(name, found.0)?, found)));
        let (errors, (_, key, flag)) = similar.min_by_key(|(errors, _)| *errors)?;

        let flag = EFFECTIVE.iter().find(|known| known.name == flag)?;
        let is_in_its_block = self.block_path.is_empty() || self.siblings.contains(&(key, flag.name));
        Some((if is_in_its_block { key.to_owned() } else { format!("{key} at the top level") }, flag, errors))
    }
}

/// The vital flag that an unknown variable was probably meant to set. `name` is spelt as a flag.
pub(super) fn hidden_by_variable(name: &str, value: &str, given: &Given) -> Option<&'static str> {
    if typing_errors(name, "config-file").is_some_and(|errors| errors <= 1) {
        return Some("config-file");
    }

    let key = UnknownKey { block_path: String::new(), name: name.to_owned(), value: value.to_owned(), siblings: &[] };
    let (_, flag, errors) = key.most_similar()?;
    let is_close = errors <= 1 || flag.name.len() >= LONG_VARIABLE;
    let value_fits = flag.kind != Kind::Switch || switch(value).is_ok();
    (is_close && value_fits && key.hides(flag, given)).then_some(flag.name)
}

pub(super) fn variable_refusal(variable: &str, meant: &str) -> String {
    format!("the unknown variable {} is not safe to ignore: write {meant}, or unset it", variable.escape_debug())
}

pub(super) fn refusal(block_path: &str, name: &str, similar: &str) -> String {
    format!("{block_path}unknown key {name} is not safe to ignore: write {similar}, or remove it")
}

/// The edits between two names, not counting separators; `None` if the names are not similar.
pub(super) fn typing_errors(written: &str, known: &str) -> Option<usize> {
    let [written, known] = [written, known].map(|name| name.replace(['-', '_'], ""));
    let errors_max = if known.len() >= LONG_NAME { 2 } else { 1 };
    Some(strsim::osa_distance(&written, &known)).filter(|errors| *errors <= errors_max)
}
