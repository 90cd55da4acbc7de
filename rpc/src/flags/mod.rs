//! The command line and the environment become one `Settings`, under etcd's names.

mod access;
mod adoption;
mod backup;
#[cfg(test)]
mod backup_tests;
mod check_migration;
mod environment;
mod file;
mod grammar;
mod help;
mod history;
mod ignored;
mod log;
mod manual;
mod members;
#[cfg(test)]
mod reference_tests;
mod root_password;
mod settings;
mod table;
#[cfg(test)]
mod tests;
mod tls;
#[cfg(test)]
mod tls_tests;
mod url;

use std::path::Path;

use rpc_cli::Stop;
use rpc_state::metrics::build;
use rpc_wire::API_VERSION;

use grammar::Given;
pub(crate) use log::{LogFormat, LogSettings};
pub(crate) use settings::Settings;

/// The command line of this process, without the program's name.
pub(crate) fn arguments() -> Result<Vec<String>, Stop> {
    std::env::args_os().skip(1).map(|argument| text("argument", argument)).collect()
}

/// Reads the settings of this process from its command line and its environment.
pub(crate) fn from_process(arguments: &[String]) -> Result<Settings, Stop> {
    if let Some((_, rest)) = arguments.split_first().filter(|(first, _)| *first == "manual") {
        return Err(manual::run(rest));
    }
    let ours = std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCD_"));
    let pair = |(name, value)| Ok::<_, Stop>((text("variable", name)?, text("variable", value)?));
    let variables = ours.map(pair).collect::<Result<Vec<_>, _>>()?;
    if let Some((_, rest)) = arguments.split_first().filter(|(first, _)| *first == rpc_cli::check_migration::NAME) {
        return Err(check_migration::run(rest, variables));
    }
    parse(arguments, &variables, rpc_net::edge::connections_max, &rpc_net::memory::default_options)
}

/// Reads settings from a command line without the program's name, and from variables. `own` gives the storage defaults for a data
/// directory.
pub(crate) fn parse(
    arguments: &[String],
    variables: &[(String, String)],
    connections_max: impl FnOnce() -> Result<usize, String>,
    own: &dyn Fn(&Path) -> storage::Options,
) -> Result<Settings, Stop> {
    let mut given = grammar::split(arguments)?;
    if let Some(asked) = given.remove("version")
        && grammar::switch(&asked).map_err(Stop::usage)?
    {
        return Err(Stop::Print(version()));
    }
    let file = environment::configuration_file(&given, variables);
    let mut notes = Vec::new();
    if let Some(file) = &file {
        // Ignored flags must still be valid.
        grammar::check(&given)?;
        // etcd's own file cannot have this flag.
        let adoption = given.remove_entry("adopt-etcd-data");
        notes.extend(environment::ignored(&given, variables, file));
        given = read_file(file)?;
        given.extend(adoption);
    } else {
        notes.extend(environment::merge(&mut given, variables)?);
    }
    environment::merge_defaults(&mut given, variables);
    let matches = grammar::check(&given).map_err(|stop| stop.within(file.as_deref()))?;
    let without_effect = without_effect(&given)?;
    notes.extend(ignored::warnings(&given));
    let connections_max = connections_max().map_err(Stop::refused)?;
    let settings = settings::build(&matches, connections_max, without_effect, notes, own).map_err(Stop::refused)?;
    check_no_discovery(&given, &settings.data_dir)?;
    Ok(Settings { root_password: root_password::read(variables).map_err(Stop::refused)?, ..settings })
}

/// Under the name `etcd`, etcd's lines come first: some scripts read only one line.
fn version() -> String {
    let own = format!("sternpost {}\netcd API: {API_VERSION}", build::VERSION);
    let etcd = format!("etcd Version: {API_VERSION}\nGit SHA: {}", build::commit());
    let as_etcd = std::env::args_os().next().is_some_and(|program| Path::new(&program).ends_with("etcd"));
    if as_etcd { format!("{etcd}\n{own}") } else { format!("{own}\n{etcd}") }
}

fn read_file(path: &str) -> Result<Given, Stop> {
    let text = archive::TypedFile::read(path.as_ref())
        .and_then(|file| file.text())
        .map_err(|error| Stop::refused(format_args!("cannot read the configuration file {path}: {error}")))?;
    file::parse(&text).map_err(|why| Stop::refused(format_args!("configuration file {path}: {why}")))
}

/// The flags given that mean nothing here; refuses those that must not be ignored.
fn without_effect(given: &Given) -> Result<Vec<String>, Stop> {
    let mut inert = Vec::new();
    for (name, value) in given {
        if let Some(refusal) = ignored::REFUSED.iter().find(|refusal| refusal.name == name) {
            if !(refusal.harmless)(value) {
                return Err(Stop::refused(format_args!("--{name}={value}: {}", refusal.why)));
            }
        } else if ignored::INERT.contains(&name.as_str())
            || ignored::INERT_SWITCHES.contains(&name.as_str())
            || ignored::DISCOVERY.contains(&name.as_str()) && !value.is_empty()
            || table::is_for_members(name)
        {
            inert.push(format!("--{name}"));
        }
    }
    Ok(inert)
}

fn check_no_discovery(given: &Given, data_dir: &Path) -> Result<(), Stop> {
    match given.iter().find(|(name, value)| ignored::DISCOVERY.contains(&name.as_str()) && !value.is_empty()) {
        Some((name, value)) if !adoption::holds_data(data_dir) => Err(Stop::refused(format_args!(
            "--{name}={value}: there is no discovery; name the members with --initial-cluster"
        ))),
        _ => Ok(()),
    }
}

fn text(what: &str, value: std::ffi::OsString) -> Result<String, Stop> {
    value.into_string().map_err(|value| Stop::usage(format!("the {what} {value:?} is not UTF-8")))
}
