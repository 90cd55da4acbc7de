//! Go's flag grammar on top of clap: one dash or two, `=` or a separate value, switches without a value.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, ValueParser};
use clap::{Arg, ArgAction, ArgMatches, Command};
use storage::shell::quoted;
use text::{duration, number, size};
use tools_cli::Stop;

use super::help;
use super::ignored::{DISCOVERY, INERT, INERT_SWITCHES, REFUSED};
use super::obstacles::Obstacles;
use super::table::{EFFECTIVE, Flag, Kind};

/// The values given, by flag name.
pub(super) type Given = BTreeMap<String, String>;

/// The kind of a known flag, under its present name: etcd had many with `experimental-` before it.
pub(super) fn lookup(name: &str) -> Option<(&str, Kind)> {
    known(name).or_else(|| name.strip_prefix("experimental-").and_then(known))
}

fn known(name: &str) -> Option<(&str, Kind)> {
    let kind = if let Some(flag) = EFFECTIVE.iter().find(|flag| flag.name == name) {
        flag.kind
    } else if DISCOVERY.contains(&name) || REFUSED.iter().any(|refusal| refusal.name == name) {
        Kind::Text
    } else if INERT_SWITCHES.contains(&name) || name == "version" {
        Kind::Switch
    } else if INERT.contains(&name) || name == "config-file" {
        Kind::Text
    } else {
        return None;
    };
    Some((name, kind))
}

/// Splits a command line into flags and values; of a flag given twice the last counts. The error is the help, or
/// the refusal of one of etcd's proxies.
pub(super) fn split(arguments: &[String], obstacles: &mut Obstacles) -> Result<Given, Stop> {
    // Their flags are not ours, and a line for each would hide this one.
    if let Some(proxy @ ("grpc-proxy" | "gateway")) = arguments.first().map(String::as_str) {
        return Err(Stop::usage(format!(
            "Sternpost has no {proxy}; run `etcd {proxy}` with etcd's own program or image"
        )));
    }

    let mut given = Given::new();
    let mut arguments = arguments.iter().peekable();
    while let Some(argument) = arguments.next() {
        if argument == "--" {
            arguments.for_each(|stray| obstacles.add(not_a_flag(stray)));
            break;
        }
        let Ok((name, value)) = name_and_value(argument).map_err(|stop| obstacles.add(stop)) else { continue };
        if name == "h" && obstacles.is_empty() {
            return Err(Stop::Print(help::short()));
        }
        if name == "help" && obstacles.is_empty() {
            return Err(Stop::clap(parse_one("--help")));
        }

        let Some((name, kind)) = lookup(name) else {
            obstacles.add(unknown(name));
            if value.is_none() {
                arguments.next_if(|its_value| !its_value.starts_with('-'));
            }
            continue;
        };
        let value = match (value, kind) {
            (Some(value), _) => Some(value),
            (None, Kind::Switch) => Some("true"),
            (None, _) => arguments.next().map(String::as_str),
        };
        match value {
            Some(value) => drop(given.insert(name.to_owned(), value.to_owned())),
            None => obstacles.add(Stop::usage(format!("--{name} needs a value"))),
        }
    }
    Ok(given)
}

fn name_and_value(argument: &str) -> Result<(&str, Option<&str>), Stop> {
    let bare = argument.strip_prefix('-').ok_or_else(|| not_a_flag(argument))?;
    let bare = bare.strip_prefix('-').unwrap_or(bare);
    let (name, value) = bare.split_once('=').map_or((bare, None), |(name, value)| (name, Some(value)));
    if name.is_empty() || name.starts_with('-') { Err(not_a_flag(argument)) } else { Ok((name, value)) }
}

/// The error for an unknown flag, with a suggestion.
fn unknown(name: &str) -> Stop {
    if ["port", "host", "listen", "bind", "addr", "address"].contains(&name) {
        return Stop::usage(format!("--{name} is not a flag; write --listen-client-urls=http://IP:PORT"));
    }
    Stop::clap(parse_one(&format!("--{name}")))
}

fn not_a_flag(argument: &str) -> Stop {
    if ["true", "false"].contains(&argument) {
        return Stop::usage(format!("{argument:?} is not a flag; as in etcd, write a boolean as --FLAG={argument}"));
    }

    let mut advice =
        similar_command(argument).map(|command| format!("; try `sternpost {command}`")).unwrap_or_default();
    if std::path::Path::new(argument).is_dir() {
        advice += &format!("; for a data directory, write --data-dir={}", quoted(argument));
    }
    Stop::usage(format!("{argument:?} is not a flag, and no command at this place{advice}"))
}

/// The command that other tools call so, or that is a typing error away.
fn similar_command(word: &str) -> Option<String> {
    let synonym = match word {
        "delete" | "remove" | "rm" => "del",
        "set" => "put",
        "list" => "ls",
        "salvage" => "verify --salvage NEW DIR",
        _ => {
            let mut names = tools_cli::all().map(|command| command.get_name().to_owned());
            return names.find(|name| strsim::damerau_levenshtein(name, word) == 1);
        }
    };
    Some(synonym.to_owned())
}

/// Checks every value against its flag's kind and fills in the defaults. A wrong value gives way to the default. `file` is
/// the configuration file that the values come from.
pub(super) fn check(given: &Given, file: Option<&str>, obstacles: &mut Obstacles) -> ArgMatches {
    let mut arguments: Vec<String> = given.iter().filter_map(|(name, value)| argument(name, value)).collect();
    if let Ok(matches) = command().try_get_matches_from(&arguments) {
        return matches;
    }

    arguments.retain(|one| parse_one(one).map_err(|error| obstacles.add(Stop::from(error).within(file))).is_ok());
    command().try_get_matches_from(arguments).expect("each flag is valid alone, and none excludes another")
}

/// A flag as clap takes it; `None` if etcd reads the value as the default.
fn argument(name: &str, value: &str) -> Option<String> {
    match (name, value) {
        ("auto-compaction-mode" | "log-format" | "log-level" | "log-outputs", "") => None,
        ("log-level", "warning") => Some("--log-level=warn".to_owned()),
        _ => Some(format!("--{name}={value}")),
    }
}

fn parse_one(argument: &str) -> Result<ArgMatches, clap::Error> {
    command().try_get_matches_from([argument])
}

pub(super) fn command() -> Command {
    let foreign =
        INERT.iter().chain(INERT_SWITCHES).chain(DISCOVERY).copied().chain(REFUSED.iter().map(|refusal| refusal.name));
    Command::new("sternpost")
        .no_binary_name(true)
        .disable_version_flag(true)
        .about(help::ABOUT)
        .help_template(help::long_template())
        .after_help(help::AFTER_FLAGS)
        .override_usage(help::USAGE)
        .args(EFFECTIVE.iter().map(effective))
        .arg(
            Arg::new("version")
                .long("version")
                .action(ArgAction::SetTrue)
                .help("Print the versions of the program and of the API"),
        )
        .arg(Arg::new("config-file").long("config-file").value_name("FILE").help(
            "Read the settings from this YAML file; a vital flag or variable that differs from it stops the start",
        ))
        .args(foreign.map(|name| Arg::new(name).long(name).hide(true).action(ArgAction::Set)))
}

fn effective(flag: &Flag) -> Arg {
    let arg = Arg::new(flag.name).long(flag.name).value_name(flag.value).help(flag.help).help_heading(flag.heading);
    let arg = arg
        .action(ArgAction::Set)
        .value_parser(parser(flag.kind))
        .hide_possible_values(false)
        .ignore_case(flag.name == "log-level");
    // As in Go, the value of a switch cannot be a word of its own.
    let arg = if matches!(flag.kind, Kind::Switch) { arg.num_args(0..=1).require_equals(true) } else { arg };
    if flag.default.is_empty() { arg } else { arg.default_value(flag.default) }
}

fn parser(kind: Kind) -> ValueParser {
    match kind {
        Kind::Text => ValueParser::string(),
        Kind::Switch => ValueParser::new(switch),
        Kind::Count => ValueParser::new(|text: &str| number::parse::<u64>(text)),
        Kind::Size => ValueParser::new(|text: &str| size::parse::<u64>(text)),
        Kind::SignedSize => ValueParser::new(|text: &str| size::parse::<i64>(text)),
        Kind::Milliseconds => ValueParser::new(|text: &str| duration::in_units(text, Duration::from_millis(1))),
        Kind::Seconds => ValueParser::new(|text: &str| duration::in_units(text, Duration::from_secs(1))),
        Kind::Duration => ValueParser::new(duration::parse),
        Kind::Choice(words) => PossibleValuesParser::new(words).into(),
    }
}

/// Reads a truth value in any of the spellings that Go takes.
pub(super) fn switch(text: &str) -> Result<bool, String> {
    text::flag::boolean(text).ok_or_else(|| format!("{text:?} is neither true nor false"))
}
