//! `ETCD_` variables: one for each flag. Setting both is an error.

use tools_cli::Stop;

use super::grammar::{Given, lookup};
use super::obstacles::Obstacles;
use super::overridden::Overridden;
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
    let mut found = Given::new();
    for Overridden { source, flag, value } in known(variables) {
        if given.contains_key(&flag) {
            obstacles.add(conflict(&source, &flag));
        } else {
            found.insert(flag, value);
        }
    }
    given.append(&mut found);

    refuse_misspelt(given, variables, obstacles);
    let names: Vec<&str> = unknown(variables).into_iter().map(|(variable, ..)| variable).collect();
    (!names.is_empty()).then(|| format!("environment variables that name no flag: {}", names.join(", ")))
}

/// Refuses the unknown variables that may hide a vital flag which `given` lacks.
pub(super) fn refuse_misspelt(given: &Given, variables: &[(String, String)], obstacles: &mut Obstacles) {
    for (variable, flag, value) in unknown(variables) {
        if let Some(meant) = unknown_key::hidden_by_variable(&flag, value, given) {
            let meant = format!("{PREFIX}{}", meant.replace('-', "_").to_ascii_uppercase());
            obstacles.refuse(unknown_key::variable_refusal(variable, &meant));
        }
    }
}

/// The variables that are set, and name a flag.
fn known(variables: &[(String, String)]) -> impl Iterator<Item = Overridden> {
    variables.iter().filter(|(_, value)| !value.is_empty()).filter_map(|(variable, value)| {
        let flag = known_flag(&flag_of(variable)?)?.to_owned();
        Some(Overridden { source: variable.clone(), flag, value: value.clone() })
    })
}

/// The other `ETCD_` variables that are set, sorted, each with its name as a flag and its value.
fn unknown(variables: &[(String, String)]) -> Vec<(&str, String, &str)> {
    let set = variables.iter().filter(|(_, value)| !value.is_empty());
    let mut unknown: Vec<_> =
        set.filter_map(|(variable, value)| Some((variable.as_str(), flag_of(variable)?, value.as_str()))).collect();
    unknown.retain(|(_, flag, _)| known_flag(flag).is_none());
    unknown.sort();
    unknown
}

/// `ETCD_VERSION` belongs to other programs.
fn known_flag(flag: &str) -> Option<&str> {
    lookup(flag).map(|(name, _)| name).filter(|name| *name != "version")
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

/// The flags and the variables beside a configuration file.
pub(super) fn beside_file(typed: &Given, variables: &[(String, String)]) -> Vec<Overridden> {
    let flags = typed.iter().map(|(flag, value)| Overridden {
        source: format!("--{flag}"),
        flag: flag.clone(),
        value: value.clone(),
    });
    flags.chain(known(variables)).filter(|setting| setting.flag != CONFIG_FILE).collect()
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
