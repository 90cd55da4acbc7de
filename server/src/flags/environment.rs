//! `ETCD_` variables: one for each flag. Setting both is an error.

use tools_cli::Stop;

use super::grammar::{Given, lookup};
use super::obstacles::Obstacles;
use super::{root_password, unknown_key};

const PREFIX: &str = "ETCD_";
const CONFIG_FILE: &str = "config-file";
/// An image sets this variable, not the user. So it is a default: a flag overrides it, and it also applies beside a
/// configuration file.
pub(super) const ADOPTION: &str = "ETCD_ADOPT_ETCD_DATA";

/// True for a variable that the server reads, if only to refuse it.
pub(super) fn is_ours(variable: &str) -> bool {
    variable.starts_with(PREFIX) || root_password::is_meant_by(variable)
}

/// Adds the variables to the command line's flags. Returns a warning about `ETCD_` variables that name no flag, and
/// refuses one that may hide a vital flag. An empty variable counts as unset.
pub(super) fn merge(given: &mut Given, variables: &[(String, String)], obstacles: &mut Obstacles) -> Option<String> {
    let mut unknown = Vec::new();
    let mut found = Given::new();
    for (variable, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(flag) = flag_of(variable) else { continue };
        match lookup(&flag) {
            Some((name, _)) if name != "version" && given.contains_key(name) => obstacles.add(conflict(variable, name)),
            Some((name, _)) if name != "version" => drop(found.insert(name.to_owned(), value.clone())),
            _ => unknown.push((variable.as_str(), flag, value)),
        }
    }
    given.append(&mut found);

    unknown.sort();
    for (variable, flag, value) in &unknown {
        if let Some(meant) = unknown_key::hidden_by_variable(flag, value, given) {
            let meant = format!("{PREFIX}{}", meant.replace('-', "_").to_ascii_uppercase());
            obstacles.refuse(unknown_key::variable_refusal(variable, &meant));
        }
    }
    let names: Vec<&str> = unknown.iter().map(|(variable, ..)| *variable).collect();
    (!names.is_empty()).then(|| format!("environment variables that name no flag: {}", names.join(", ")))
}

/// Adds the flag that an image sets, unless it is given.
pub(super) fn merge_defaults(given: &mut Given, variables: &[(String, String)]) {
    if let Some((_, value)) = variables.iter().find(|(name, value)| name == ADOPTION && !value.is_empty()) {
        given.entry("adopt-etcd-data".to_owned()).or_insert_with(|| value.clone());
    }
}

/// The configuration file that is named, by the flag or else by its variable.
pub(super) fn configuration_file(given: &Given, variables: &[(String, String)]) -> Option<String> {
    let variable = || variables.iter().find(|(name, _)| name == "ETCD_CONFIG_FILE").map(|(_, value)| value);
    let named = given.get(CONFIG_FILE).filter(|path| !path.is_empty()).or_else(variable);
    named.filter(|path| !path.is_empty()).cloned()
}

/// A warning about the flags and variables that a configuration file overrides.
pub(super) fn ignored(given: &Given, variables: &[(String, String)], file: &str) -> Option<String> {
    let flags = given.keys().filter(|name| *name != CONFIG_FILE).map(|name| format!("--{name}"));
    let set = variables.iter().filter(|(name, value)| name != "ETCD_CONFIG_FILE" && !value.is_empty());
    let set = set.filter(|(name, _)| flag_of(name).is_some_and(|flag| lookup(&flag).is_some()));
    let all: Vec<String> = flags.chain(set.map(|(name, _)| name.clone())).collect();
    (!all.is_empty()).then(|| format!("ignored beside the configuration file {file}: {}", all.join(", ")))
}

/// The flag that a variable stands for, if it is one of ours.
fn flag_of(variable: &str) -> Option<String> {
    let is_read_apart = variable == ADOPTION || root_password::is_variable(variable);
    let suffix = variable.strip_prefix(PREFIX).filter(|_| !is_read_apart)?;
    Some(suffix.replace('_', "-").to_ascii_lowercase())
}

fn conflict(variable: &str, flag: &str) -> Stop {
    Stop::refused(format_args!(
        "conflicting environment variable {variable} is shadowed by the flag --{flag}: set one of the two"
    ))
}
