//! Turns the command line, the environment and the configuration file into one `Settings`, under etcd's names.
//!
//! 1. `grammar.rs` splits the command line. `table.rs` lists the flags that have an effect, and `ignored.rs` lists
//!    etcd's other flags.
//! 2. `environment.rs` adds the `ETCD_` variables. With `--config-file`, the keys of that file (`file.rs`) replace the
//!    flags and the variables instead, and `overridden.rs` checks what is lost by that.
//! 3. `settings.rs` checks the values and builds the `Settings`, with one file per subject, such as `tls.rs`.
//!
//! `obstacles.rs` collects the errors on the way, so that one run reports them all.

mod access;
mod adoption;
mod backup;
#[cfg(test)]
mod backup_tests;
mod canonical;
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
mod obstacles;
mod overridden;
#[cfg(test)]
mod reference_tests;
mod replica;
#[cfg(test)]
mod replica_tests;
mod root_password;
mod settings;
mod table;
#[cfg(test)]
mod tests;
mod tls;
#[cfg(test)]
mod tls_tests;
mod unknown_key;
mod url;

use std::path::Path;

use rpc_members::MemberSettings;
use rpc_state::metrics::build;
use rpc_wire::API_VERSION;
use tools_cli::Stop;

use grammar::Given;
pub(crate) use log::{LogFormat, LogSettings};
use obstacles::Obstacles;
use overridden::Overridden;
pub(crate) use settings::Settings;

/// The command line of this process, without the program's name.
pub(crate) fn arguments() -> Result<Vec<String>, Stop> {
    std::env::args_os().skip(1).map(|argument| text("argument", argument)).collect()
}

/// Reads the settings of this process from its command line and its environment.
/// `learn_format` gets the format of the log, also if the flags are refused.
pub(crate) fn from_process(arguments: &[String], learn_format: fn(LogFormat)) -> Result<Settings, Stop> {
    if let Some((_, rest)) = arguments.split_first().filter(|(first, _)| *first == "manual") {
        return Err(manual::run(rest));
    }
    if let Some((_, rest)) = arguments.split_first().filter(|(first, _)| *first == "completion") {
        return Err(manual::completion(rest));
    }
    let ours = std::env::vars_os().filter(|(name, _)| environment::is_ours(&name.to_string_lossy()));
    let pair = |(name, value)| Ok::<_, Stop>((text("variable", name)?, text("variable", value)?));
    let variables = ours.map(pair).collect::<Result<Vec<_>, _>>()?;
    if let Some((_, rest)) = arguments.split_first().filter(|(first, _)| *first == tools_cli::check_migration::NAME) {
        return Err(check_migration::run(rest, variables));
    }
    let Survey { settings, obstacles, .. } =
        survey(arguments, &variables, rpc_net::edge::connections_max, &rpc_net::memory::default_options)?;
    learn_format(settings.logging.format);
    obstacles.into_stop().map_or(Ok(settings), Err)
}

/// Reads settings from a command line without the program's name, and from variables. `own` gives the storage defaults for a data
/// directory.
pub(crate) fn parse(
    arguments: &[String],
    variables: &[(String, String)],
    connections_max: impl FnOnce() -> Result<usize, String>,
    own: &dyn Fn(&Path) -> storage::Options,
) -> Result<Settings, Stop> {
    let Survey { settings, obstacles, .. } = survey(arguments, variables, connections_max, own)?;
    obstacles.into_stop().map_or(Ok(settings), Err)
}

/// The flags, as far as they make sense. With an obstacle, the settings have substitutes, and no server may start with them.
struct Survey {
    settings: Settings,
    /// The settings of a member, even if `settings.node` has an error in their place.
    member: MemberSettings,
    obstacles: Obstacles,
}

/// Like `parse`, but goes on after a fault. The error is a text to print, or a configuration file that cannot be read.
fn survey(
    arguments: &[String],
    variables: &[(String, String)],
    connections_max: impl FnOnce() -> Result<usize, String>,
    own: &dyn Fn(&Path) -> storage::Options,
) -> Result<Survey, Stop> {
    let mut obstacles = Obstacles::default();
    let mut given = grammar::split(arguments, &mut obstacles)?;
    match given.remove("version").map(|asked| grammar::switch(&asked)) {
        Some(Ok(true)) if obstacles.is_empty() => return Err(Stop::Print(version())),
        Some(Err(why)) => obstacles.add(Stop::usage(why)),
        _ => {}
    }

    let file = environment::configuration_file(&given, variables);
    let mut warnings = Vec::new();
    let mut overridden = Vec::new();
    if let Some(file) = &file {
        // Ignored flags must still be valid.
        grammar::check(&given, None, &mut obstacles);
        let mut beside = environment::beside_file(&given, variables);
        let applied: Vec<_> = beside.extract_if(.., |setting| setting.applies_beside_file()).collect();
        if !beside.is_empty() {
            let sources: Vec<_> = beside.iter().map(|setting| setting.source.as_str()).collect();
            warnings.push(format!("ignored beside the configuration file {file}: {}", sources.join(", ")));
        }

        (given, overridden) = match read_file(file, &mut warnings, &mut obstacles) {
            Ok(read) => read,
            Err(unreadable) => return Err(obstacles.into_usage_error().unwrap_or(unreadable)),
        };
        given.extend(applied.into_iter().map(|setting| (setting.flag, setting.value)));
        beside.retain(|setting| !backup::is_for_commands(setting, &given));
        overridden.append(&mut beside);
        environment::refuse_misspelt(&given, variables, &mut obstacles);
    } else {
        let typed = given.clone();
        warnings.extend(environment::merge(&mut given, variables, &mut obstacles));
        backup::drop_shared_variables(&mut given, &typed);
    }
    let is_adoption_typed = given.contains_key("adopt-etcd-data");
    environment::merge_defaults(&mut given, variables);

    let matches = grammar::check(&given, file.as_deref(), &mut obstacles);
    let without_effect = without_effect(&given, &mut obstacles);
    warnings.extend(ignored::warnings(&given));
    warnings.extend(backup::overridden(&matches));
    let connections_max = obstacles.record(connections_max()).unwrap_or_default();
    let (mut settings, member) = settings::build(&matches, connections_max, warnings, own, &mut obstacles);
    settings.without_effect = without_effect;
    settings.shared_flags = canonical::shared_flags(&given, &settings);
    settings.adoption.is_typed = is_adoption_typed;
    settings.root_password = obstacles.record(root_password::read(variables)).flatten();
    replica::apply(&matches, &mut settings, &mut obstacles);
    check_no_discovery(&given, &settings.data_dir, &mut obstacles);
    if let Some(file) = &file {
        overridden::check(&overridden, &given, &settings.data_dir, file, &mut obstacles);
    }
    Ok(Survey { settings, member, obstacles })
}

/// Under the name `etcd`, etcd's lines come first: some scripts read only one line.
fn version() -> String {
    let own = format!("sternpost {}\netcd API: {API_VERSION}", build::VERSION);
    let etcd = format!("etcd Version: {API_VERSION}\nGit SHA: {}", build::commit());
    let as_etcd = std::env::args_os().next().is_some_and(|program| Path::new(&program).ends_with("etcd"));
    if as_etcd { format!("{etcd}\n{own}") } else { format!("{own}\n{etcd}") }
}

/// Also returns the values that a repeated key has replaced.
fn read_file(
    path: &str,
    warnings: &mut Vec<String>,
    obstacles: &mut Obstacles,
) -> Result<(Given, Vec<Overridden>), Stop> {
    let text = text::TypedFile::read(path.as_ref())
        .and_then(|file| file.text())
        .map_err(|error| Stop::refused(format_args!("cannot read the configuration file {path}: {error}")))?;
    let in_file = |line: &String| format!("configuration file {path}: {line}");
    let contents = file::parse(&text).map_err(|why| Stop::refused(in_file(&why)))?;

    warnings.extend(contents.warnings.iter().map(in_file));
    contents.faults.iter().for_each(|fault| obstacles.refuse(in_file(fault)));
    Ok((contents.given, contents.repeated))
}

/// The flags given that mean nothing here; refuses those that must not be ignored.
fn without_effect(given: &Given, obstacles: &mut Obstacles) -> Vec<String> {
    let mut inert = Vec::new();
    for (name, value) in given {
        if let Some(refusal) = ignored::REFUSED.iter().find(|refusal| refusal.name == name) {
            if !(refusal.harmless)(value) {
                obstacles.refuse(format_args!("--{name}={value}: {}", refusal.why));
            }
        } else if ignored::is_inert(name)
            || ignored::DISCOVERY.contains(&name.as_str()) && !value.is_empty()
            || table::is_for_members(name)
        {
            inert.push(format!("--{name}"));
        }
    }
    inert
}

fn check_no_discovery(given: &Given, data_dir: &Path, obstacles: &mut Obstacles) {
    let asked = given.iter().find(|(name, value)| ignored::DISCOVERY.contains(&name.as_str()) && !value.is_empty());
    if let Some((name, value)) = asked
        && !adoption::contains_data(data_dir)
    {
        obstacles
            .refuse(format_args!("--{name}={value}: there is no discovery; name the members with --initial-cluster"));
    }
}

fn text(what: &str, value: std::ffi::OsString) -> Result<String, Stop> {
    value.into_string().map_err(|value| Stop::usage(format!("the {what} {value:?} is not UTF-8")))
}
