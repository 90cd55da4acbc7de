//! The commands beside the server: the first word of a command line that is no client's flag may name one.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

use std::process::ExitCode;

use clap::{ArgMatches, Command};

pub mod backup;
pub mod check_migration;
mod columns;
mod connection;
mod dial;
mod downgrade;
mod download;
mod etcd_wal;
mod export;
mod hand_back;
mod handshake_failure;
mod health;
mod history;
mod import;
mod keys;
mod kine;
mod member_flags;
mod new_directory;
mod outage;
mod password_prompt;
mod progress;
mod resize;
mod snapshot;
mod snapshot_file;
mod stop;
mod top;
mod verify;

pub use stop::Stop;

/// A command.
struct CommandEntry<Outcome = Result<String, String>> {
    /// Its name, arguments and help.
    arguments: fn() -> Command,
    /// Carries it out. By default it answers what is printed at the end, or one line that says why not (exit code 1).
    run: fn(&ArgMatches) -> Outcome,
}

/// The commands for keys, which lead the help. They print as they go, and their errors choose the exit code.
const KEY_COMMANDS: &[CommandEntry<Result<(), keys::KeyError>>] = &[
    CommandEntry { arguments: keys::put::arguments, run: keys::put::run },
    CommandEntry { arguments: keys::get::arguments, run: keys::get::run },
    CommandEntry { arguments: keys::del::arguments, run: keys::del::run },
    CommandEntry { arguments: keys::watch::arguments, run: keys::watch::run },
];

/// Every other command that this crate runs, in the order of the help.
const COMMANDS: &[CommandEntry] = &[
    CommandEntry { arguments: top::arguments, run: top::run },
    CommandEntry { arguments: history::listing::history_arguments, run: history::listing::history },
    CommandEntry { arguments: history::show::arguments, run: history::show::run },
    CommandEntry { arguments: history::listing::diff_arguments, run: history::listing::diff },
    CommandEntry { arguments: history::undo::arguments, run: history::undo::run },
    CommandEntry { arguments: history::forget::arguments, run: history::forget::run },
    CommandEntry { arguments: snapshot::arguments, run: snapshot::run },
    CommandEntry { arguments: backup::arguments, run: backup::run },
    CommandEntry { arguments: import::arguments, run: import::run },
    CommandEntry { arguments: export::arguments, run: export::run },
    CommandEntry { arguments: hand_back::arguments, run: hand_back::run },
    CommandEntry { arguments: verify::arguments, run: verify::run },
    CommandEntry { arguments: downgrade::arguments, run: downgrade::run },
    CommandEntry { arguments: resize::arguments, run: resize::run },
    CommandEntry { arguments: health::arguments, run: health::run },
];

/// Flags of etcdctl that no command has, each with the number of its words.
const ONLY_OF_ETCDCTL: [(&str, usize); 7] = [
    ("--command-timeout", 2),
    ("--dial-timeout", 2),
    ("--keepalive-time", 2),
    ("--keepalive-timeout", 2),
    ("--insecure-discovery", 1),
    ("--insecure-skip-tls-verify", 1),
    ("--insecure-transport", 1),
];

fn only_of_etcdctl(argument: &str) -> Option<(&'static str, usize)> {
    ONLY_OF_ETCDCTL.into_iter().find(|(flag, _)| argument.split('=').next() == Some(flag))
}

/// Turns the words `help` and `version` into their flags: `help undo` becomes `undo --help`.
pub fn help_as_flag(arguments: Vec<String>) -> Vec<String> {
    match command_first(&arguments).as_deref() {
        Some([word, rest @ ..]) if word == "help" || word == "version" => {
            let command = rest.iter().take_while(|argument| !argument.starts_with('-'));
            command.cloned().chain([format!("--{word}")]).collect()
        }
        _ => arguments,
    }
}

/// Carries out the command that a command line, without the program's name, begins with. `None` if it names none: then it is the
/// server's.
pub fn run(arguments: &[String]) -> Option<ExitCode> {
    let arguments = &command_first(arguments)?;
    let name = arguments.first()?;
    if let Some(entry) = KEY_COMMANDS.iter().find(|entry| (entry.arguments)().get_name() == name) {
        let run = |matches| (entry.run)(&matches).map_or_else(keys::KeyError::report, |()| ExitCode::SUCCESS);
        return Some(parse(entry, arguments).map_or_else(Stop::report, run));
    }

    let entry = COMMANDS.iter().find(|entry| (entry.arguments)().get_name() == name)?;
    let outcome = parse(entry, arguments).and_then(|matches| (entry.run)(&matches).map_err(Stop::refused));
    Some(outcome.map_or_else(Stop::report, |text| Stop::Print(text).report()))
}

/// Moves the command in front of the flags that etcdctl and kubectl take before theirs. The server has none of these flags.
fn command_first(arguments: &[String]) -> Option<Vec<String>> {
    let of_connection = connection::arguments().map(|flag| format!("--{}", flag.get_id()));
    let takes_value =
        |flag: &str| of_connection.iter().any(|known| known == flag) || ["-n", "--namespace"].contains(&flag);
    let mut at = 0;
    loop {
        at += match arguments.get(at)?.as_str() {
            "-A" | "--all-namespaces" => 1,
            flag if takes_value(flag) => 2,
            flag if flag.split_once('=').is_some_and(|(flag, _)| takes_value(flag)) => 1,
            flag if flag.starts_with("-n") && !flag.starts_with("-name") => 1,
            flag => match only_of_etcdctl(flag) {
                Some(_) if flag.contains('=') => 1,
                Some((_, words)) => words,
                None => break,
            },
        };
    }
    let mut arguments = arguments.to_vec();
    // Of the commands of the backup only this one connects, so the flags belong behind both words.
    let words = if arguments.get(at..at + 2).is_some_and(|words| words == ["backup", "now"]) { 2 } else { 1 };
    arguments.get_mut(..at + words)?.rotate_right(words);
    Some(arguments)
}

fn parse<Outcome>(entry: &CommandEntry<Outcome>, arguments: &[String]) -> Result<ArgMatches, Stop> {
    let command = (entry.arguments)();
    let bin_name = format!("sternpost {}", command.get_name());
    let mut flags = arguments.iter().take_while(|argument| *argument != "--");
    if let Some((flag, _)) = flags.find_map(|argument| only_of_etcdctl(argument)) {
        return Err(Stop::usage(format!("the commands do not have etcdctl's {flag}: leave it out")));
    }
    let matches = command.bin_name(bin_name).try_get_matches_from(arguments);
    let matches = matches.map_err(|error| without_passwords(error.into(), arguments))?;
    connection::check(&matches).map_err(|why| Stop::usage(why.to_owned()))?;
    Ok(matches)
}

/// A usage text quotes a misplaced argument. This hides the argument if it is a URL that may have a password.
fn without_passwords(stop: Stop, arguments: &[String]) -> Stop {
    let Stop::Usage(text) = stop else { return stop };
    let urls = arguments.iter().filter_map(|argument| Some(argument.split_once("://")?.1));
    let private = urls.filter(|address| address.contains('@') || address.contains("password="));
    Stop::Usage(private.fold(text, |text, address| text.replace(address, "...")))
}

/// The arguments of every command.
pub fn all() -> impl Iterator<Item = Command> {
    let for_keys = KEY_COMMANDS.iter().map(|entry| (entry.arguments)());
    for_keys.chain(COMMANDS.iter().map(|entry| (entry.arguments)())).chain([check_migration::arguments()])
}

/// What the server's help says of the commands.
pub fn summary() -> String {
    format!("Commands:\n{}", all().map(summary_line).collect::<String>())
}

/// Like `summary`, with the commands for keys in one line, so that `-h` fits a screen.
pub fn short_summary() -> String {
    let others: String = all().skip(KEY_COMMANDS.len()).map(summary_line).collect();
    format!("Commands:\n  put, get, del, watch   Write, read, delete and watch keys\n{others}")
}

fn summary_line(command: Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    format!("  {:<15} {about}\n", command.get_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<ArgMatches, Stop> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let entry =
            COMMANDS.iter().find(|entry| words.first().is_some_and(|word| (entry.arguments)().get_name() == word));
        parse(entry.expect("a command"), &words)
    }

    #[test]
    fn arguments_are_sound_and_help_names_every_command() {
        for entry in COMMANDS {
            let command = (entry.arguments)();
            let name = command.get_name().to_owned();
            command.debug_assert();
            assert!(summary().contains(&format!("\n  {name} ")), "{}", summary());
            match parsed(&format!("{name} --help")) {
                Err(Stop::Print(text)) => assert!(text.contains(&format!("sternpost {name}")), "{text}"),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn what_cannot_be_understood_ends_with_a_usage_text() {
        for (line, part) in [
            ("history", "--prefix"),
            ("undo -n shop", "--to"),
            ("undo a --to soon", "yesterday"),
            ("diff a --prefix b --from 1", "cannot be used with"),
            ("forget -n shop", "KEY"),
            ("import", "etcd"),
            ("import consul", "consul"),
            ("import etcd --data-dir=d", "<FILE>"),
            ("import etcd f", "--data-dir"),
            ("import etcd f g --data-dir=d", "'g'"),
            ("import etcd f --data-dir=d --nonsense", "--nonsense"),
            ("import kine state.db", "--data-dir"),
            ("import postgres://user:secret@host", "'postgres://...'"),
            ("snapshot", "save"),
            ("snapshot take f", "take"),
            ("snapshot save", "<FILE>"),
            ("snapshot status f -w yaml", "yaml"),
            ("snapshot restore f", "--data-dir"),
            ("snapshot restore f --data-dir d --bump-revision=-1", "-1"),
            ("snapshot restore f --data-dir d --bump-revision 5 --no-bump", "cannot be used with"),
        ] {
            match parsed(line) {
                Err(Stop::Usage(text)) => assert!(text.contains(part), "{line}: {text}"),
                other => panic!("{line}: {other:?}"),
            }
        }
        assert!(
            run(&[]).is_none() && run(&["--name=import".to_owned()]).is_none() && run(&["serve".to_owned()]).is_none()
        );
    }
}
