//! Reads a command line as etcdctl does, where clap alone would not.

use clap::{ArgAction, Args, Command, FromArgMatches};

use crate::client::Connection;
use crate::console::OutputStyle;
use crate::{ParsedCommand, Stop, grammar, output_flags};

/// Flags of etcdctl that no command has, each with the number of its words.
const ONLY_OF_ETCDCTL: [(&str, usize); 5] = [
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
    match command_first(&arguments).as_slice() {
        [word, rest @ ..] if word == "help" || word == "version" => {
            let command = rest.iter().take_while(|argument| !argument.starts_with('-'));
            command.cloned().chain([format!("--{word}")]).collect()
        }
        _ => arguments,
    }
}

/// Commands that only etcdctl has.
const ETCDCTL_COMMANDS: [&str; 11] =
    ["auth", "check", "diagnosis", "elect", "endpoint", "lock", "make-mirror", "move-leader", "role", "txn", "user"];

/// A command, and how it is to print.
pub(super) struct Invocation {
    pub(super) command: ParsedCommand,
    pub(super) style: OutputStyle,
}

impl Invocation {
    fn parse(arguments: &[String]) -> Result<Invocation, clap::Error> {
        let matches = grammar().try_get_matches_from(arguments)?;
        let (_, flags) = matches.subcommand().expect("the grammar requires a command");
        Ok(Invocation { style: output_flags::style(flags)?, command: ParsedCommand::from_arg_matches(&matches)? })
    }
}

/// The command that a line begins with. `None` if the line is the server's.
pub(super) fn parse(line: &[String]) -> Option<Result<Invocation, Stop>> {
    let arguments = command_first(line);
    let word = arguments.first()?;
    if let Some(command) = grammar().find_subcommand(word) {
        return Some(parse_known(command, &arguments));
    }

    let why = if word == "endpoint" {
        "run `sternpost status` or `sternpost health`; `etcdctl endpoint` works with Sternpost too".to_owned()
    } else if ETCDCTL_COMMANDS.contains(&word.as_str()) {
        format!("{word} is a command of etcdctl: run `etcdctl {word}`, which works with Sternpost")
    } else if leading_flags(line) > 0
        && line.first().is_some_and(|flag| flag.starts_with("--") || flag == "-w" || flag == "-o")
    {
        let flag = line.first()?.split('=').next()?;
        format!("{flag} is a flag of the commands, and no command follows it that this program knows")
    } else {
        return None;
    };
    Some(Err(Stop::usage(why)))
}

/// The number of words that etcdctl and kubectl take before their command. The server has none of these flags.
fn leading_flags(arguments: &[String]) -> usize {
    let connection = Connection::augment_args(Command::new(""));
    let takes_value = |flag: &str| {
        let is_named = |name| flag.strip_prefix("--") == Some(name);
        connection.get_arguments().filter_map(|known| known.get_long()).any(is_named)
            || ["-n", "--namespace", "-w", "--write-out", "-o", "--output"].contains(&flag)
    };

    let mut at = 0;
    while let Some(word) = arguments.get(at) {
        at += match word.as_str() {
            "-A" | "--all-namespaces" | "-wjson" | "-ojson" => 1,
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
    at
}

/// Moves the command, with its subcommand, in front of the leading flags.
fn command_first(line: &[String]) -> Vec<String> {
    let at = leading_flags(line);
    let words = match line.get(at..) {
        Some([name, inner, ..]) if is_subcommand(name, inner) => 2,
        _ => 1,
    };

    let mut arguments = line.to_vec();
    if let Some(beginning) = arguments.get_mut(..at + words) {
        beginning.rotate_right(words);
    }
    arguments
}

fn is_subcommand(name: &str, inner: &str) -> bool {
    grammar().find_subcommand(name).is_some_and(|command| command.find_subcommand(inner).is_some())
}

fn parse_known(command: &Command, arguments: &[String]) -> Result<Invocation, Stop> {
    let (flags, rest) = arguments.split_at(arguments.iter().take_while(|word| *word != "--").count());
    if let Some((flag, _)) = flags.iter().find_map(|word| only_of_etcdctl(word)) {
        return Err(Stop::usage(format!("the commands do not have etcdctl's {flag}: leave it out")));
    }

    let arguments = [&with_plain_switches(command, flags), rest].concat();
    if command.get_name() == "watch"
        && let Some(watch) = watch_with_program(&arguments)
    {
        return watch;
    }
    Invocation::parse(&arguments).map_err(|error| without_passwords(error.into(), &arguments))
}

/// Go's switches take a value: `--prefix=true` becomes `--prefix`, and `--prefix=false` takes the switch back.
fn with_plain_switches(command: &Command, words: &[String]) -> Vec<String> {
    let flags = command.get_subcommands().chain([command]).flat_map(Command::get_arguments);
    let switches = flags.filter(|flag| matches!(flag.get_action(), ArgAction::SetTrue));
    let spellings: Vec<Vec<String>> = switches
        .map(|flag| {
            let long = flag.get_long().map(|name| format!("--{name}"));
            long.into_iter().chain(flag.get_short().map(|letter| format!("-{letter}"))).collect()
        })
        .collect();

    let mut plain: Vec<String> = Vec::new();
    for word in words {
        let (name, value) = word.split_once('=').unwrap_or_default();
        let switch = spellings.iter().find(|known| known.iter().any(|spelling| spelling == name));
        match switch.zip(text::flag::boolean(value)) {
            Some((known, is_on)) => {
                plain.retain(|earlier| !known.contains(earlier));
                if is_on {
                    plain.push(name.to_owned());
                }
            }
            None => plain.push(word.clone()),
        }
    }
    plain
}

/// A `--` behind the key begins a program. One before the key only ends the flags, as in `watch -- -key`.
fn watch_with_program(arguments: &[String]) -> Option<Result<Invocation, Stop>> {
    for (at, _) in arguments.iter().enumerate().filter(|(_, word)| *word == "--").take(2) {
        let (watch, program) = arguments.split_at(at);
        if let Ok(Invocation { command: ParsedCommand::Watch(mut args), style }) = Invocation::parse(watch) {
            args.program = program.get(1..)?.to_vec();
            if args.program.is_empty() {
                return Some(Err(Stop::usage("no command follows --".to_owned())));
            }
            return Some(Ok(Invocation { command: ParsedCommand::Watch(args), style }));
        }

        // etcdctl would take the key from there, and run what this program takes for a key.
        if std::env::var_os("ETCDCTL_WATCH_KEY").is_some() {
            return Some(Err(Stop::usage("ETCDCTL_WATCH_KEY is not supported: name the key before --".to_owned())));
        }
    }
    None
}

/// A usage text quotes a misplaced argument. This hides the argument if it is a URL that may have a password.
fn without_passwords(stop: Stop, arguments: &[String]) -> Stop {
    let Stop::Usage(text) = stop else { return stop };
    let urls = arguments.iter().filter_map(|argument| Some(argument.split_once("://")?.1));
    let private = urls.filter(|address| address.contains('@') || address.contains("password="));
    Stop::Usage(private.fold(text, |text, address| text.replace(address, "...")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn a_switch_takes_the_values_of_go() {
        let commands = grammar();
        for (line, expected) in [
            ("get a --prefix=true --keys-only=0 --rev=1", "get a --prefix --rev=1"),
            ("get --prefix a --prefix=false", "get a"),
            ("get a --prefix=maybe", "get a --prefix=maybe"),
            ("undo --prefix=true -y --yes=F -v=1", "undo --prefix=true -v"),
            ("member add a --learner=true", "member add a --learner"),
        ] {
            let line = words(line);
            let command = line.first().and_then(|name| commands.find_subcommand(name)).expect("a command");
            assert_eq!(with_plain_switches(command, &line), words(expected));
        }
    }

    #[test]
    fn only_dashes_behind_the_key_begin_a_program() {
        for (line, program) in [
            ("watch a -- run --prefix=true -- x", "run --prefix=true -- x"),
            ("watch a b --prev-kv -- run", "run"),
            ("watch -- -a", ""),
            ("watch -- -a b -- run", "run"),
        ] {
            let Some(Ok(Invocation { command: ParsedCommand::Watch(args), .. })) = parse(&words(line)) else {
                panic!("{line}")
            };
            assert_eq!(args.program, words(program), "{line}");
        }
    }

    #[test]
    fn no_random_line_panics() {
        let known =
            words("watch member add get -- --prefix=1 --prefix= = -w -n --user --endpoints=a --dial-timeout é -");
        let mut rng = kit::Rng::new(kit::seed());
        let mut understood = 0;
        for _ in 0..1000 {
            let line: Vec<String> = (0..rng.below(6)).map(|_| rng.pick(&known).clone()).collect();
            assert_eq!(command_first(&line).len(), line.len());
            understood += usize::from(parse(&line).is_some());
        }
        assert!(understood > 0);
    }
}
