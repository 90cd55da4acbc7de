//! The commands of the program, such as `get`, `status` and `undo`.
//!
//! The server's crate passes the command line to [`run`] first. If its first word after any client flags names a
//! command, that command runs. Otherwise the line is the server's, and the server starts.
//!
//! | module | contains |
//! |---|---|
//! | `command_line.rs` | the parsing of a line as etcdctl does it |
//! | `output_flags.rs`, `console.rs` | `-o` and `-w`, and the printing of text or JSON |
//! | `client/` | the client that the commands share: it chooses an endpoint, logs in and reconnects |
//! | `error.rs` | the failures of all commands, and their exit codes |
//! | `keys/` | `put`, `get`, `del`, `watch`, `ls`, `dump` and `load` |
//! | `status/`, `top/` | `status` and `top` |
//! | `maintenance/` | `compact`, `defrag` and `alarm` |
//! | `history/` | `history`, `show`, `diff`, `undo` and `forget`, built on `tools/undo` |
//! | `backup/` | `backup`, and the reading of old versions from a backup |
//! | `import.rs`, `kine/` | the import of an etcd snapshot or of kine's table into a new data directory |
//! | `hand_back.rs` | the way back to etcd; `tools/migrate` writes etcd's files for it |
//!
//! Each other command has a file of its name. The doc comments of the argument types are the help text.
//!
//! The crate is internal to Sternpost, and has no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

use std::process::ExitCode;

use clap::{Command, CommandFactory, Parser};

mod arguments;
pub mod backup;
pub mod check_migration;
mod client;
mod colour;
mod columns;
mod command_line;
mod console;
mod download;
mod error;
mod etcd_wal;
mod etcdctl_json;
mod export;
mod go_text;
mod hand_back;
mod health;
mod history;
mod import;
mod interruption;
mod keys;
mod kine;
mod lease;
mod maintenance;
mod member;
mod member_flags;
mod new_directory;
mod output_flags;
mod peer_cert;
mod progress;
mod resize;
mod snapshot;
mod snapshot_file;
mod status;
mod stop;
mod top;
mod verify;

pub use command_line::help_as_flag;
use console::conclude_with_figures;
use error::CommandError;
#[cfg(any(test, fuzzing))]
pub use keys::fuzz_tests;
pub use stop::Stop;

/// Every command that this crate runs, in the order of the help.
#[derive(Parser)]
#[command(name = "sternpost", bin_name = "sternpost", no_binary_name = true, disable_help_subcommand = true)]
enum ParsedCommand {
    /// Write a key
    Put(keys::put::PutArgs),
    /// Print a key or a range of keys
    Get(keys::get::GetArgs),
    /// Delete a key or a range of keys
    Del(keys::del::DelArgs),
    /// Print the changes of a key or a range as they happen
    Watch(keys::watch::WatchArgs),
    /// List the keys and folders directly below a prefix
    Ls(keys::ls::LsArgs),
    /// Print the keys of a prefix as JSON that you can edit
    Dump(keys::dump::DumpArgs),
    /// Write the keys of a dump, or of etcdctl's JSON
    Load(keys::load::LoadArgs),
    /// Show members, space, alarms, backup and certificates
    Status(status::StatusArgs),
    /// Compact the revisions below the current or a given one
    #[command(visible_alias = "compaction")]
    Compact(maintenance::compact::CompactArgs),
    /// Defragment the database file of each endpoint
    Defrag(maintenance::defrag::DefragArgs),
    /// List or clear alarms
    #[command(arg_required_else_help = false)]
    Alarm(maintenance::alarm::AlarmArgs),
    /// Grant, renew, inspect or revoke leases
    #[command(arg_required_else_help = false)]
    Lease(lease::LeaseArgs),
    /// List, add, remove, update or promote members
    #[command(arg_required_else_help = false)]
    Member(member::MemberArgs),
    /// Show who fills the store and who keeps it busy
    Top(top::TopArgs),
    /// List who changed what and when
    History(history::listing::HistoryArgs),
    /// Print a value as it was
    Show(history::show::ShowArgs),
    /// Compare keys at two moments
    Diff(history::listing::DiffArgs),
    /// Restore deleted or changed keys
    Undo(history::undo::UndoArgs),
    /// Remove the old versions of a key permanently
    Forget(history::forget::ForgetArgs),
    /// Save, check or restore a snapshot
    #[command(arg_required_else_help = false)]
    Snapshot(snapshot::SnapshotArgs),
    /// List, check, restore or prune a continuous backup
    #[command(subcommand, arg_required_else_help = false)]
    Backup(backup::BackupCommand),
    /// Migrate from etcd, k3s or kine into a new data directory
    #[command(subcommand, arg_required_else_help = false)]
    Import(import::ImportCommand),
    /// Export the data of a stopped server as an etcd snapshot
    #[command(subcommand, arg_required_else_help = false)]
    Export(export::ExportCommand),
    /// Hand a stopped server's data directory back to etcd 3.5 to 3.7
    HandBack(hand_back::HandBackArgs),
    /// Check a data directory for corruption, or salvage its data
    Verify(verify::VerifyArgs),
    /// Add and remove members of a cluster that runs with --rejoin
    Resize(resize::ResizeArgs),
    /// Create a certificate for mutual TLS between members
    PeerCert(peer_cert::PeerCertArgs),
    /// Exit with 0 if every endpoint serves reads and has no alarm
    Health(health::HealthArgs),
}

/// The lines of `-h` that several commands share, or that are shortened, so that it fits a screen.
const SHORT_LINES: [(&[&str], &str); 12] = [
    (&["put", "get", "del", "watch"], "Write, read, delete and watch keys"),
    (&["ls", "dump", "load"], "List a folder; save keys as JSON, and write them back"),
    (&["compact", "defrag"], "Free the space of old revisions"),
    (&["alarm", "lease", "member"], "Manage alarms, leases and members, as etcdctl does"),
    (&["history", "show", "diff"], "List changes, print old values, compare moments"),
    (&["snapshot", "backup"], "Manage snapshots and continuous backups"),
    (&["import", "export"], "Migrate from etcd, k3s or kine; export to etcd"),
    (&["hand-back"], "Turn a data directory into etcd's"),
    (&["verify"], "Check a data directory for corruption, or salvage it"),
    (&["resize", "peer-cert"], "Resize a cluster; create a certificate for its members"),
    (&["health"], "Exit with 0 if every endpoint is healthy"),
    (&["check-migration"], "Check a running etcd for obstacles to a migration"),
];

/// The widths of the first column, in `--help` and in `-h`.
const NAME_WIDTH: usize = 15;
const SHORT_NAMES_WIDTH: usize = 21;

impl ParsedCommand {
    fn run(&self) -> Result<(), CommandError> {
        match self {
            ParsedCommand::Put(args) => keys::put::run(args),
            ParsedCommand::Get(args) => keys::get::run(args),
            ParsedCommand::Del(args) => keys::del::run(args),
            ParsedCommand::Watch(args) => keys::watch::run(args),
            ParsedCommand::Ls(args) => keys::ls::run(args),
            ParsedCommand::Dump(args) => keys::dump::run(args),
            ParsedCommand::Load(args) => keys::load::run(args),
            ParsedCommand::Status(args) => status::run(args),
            ParsedCommand::Compact(args) => maintenance::compact::run(args),
            ParsedCommand::Defrag(args) => maintenance::defrag::run(args),
            ParsedCommand::Alarm(args) => maintenance::alarm::run(args),
            ParsedCommand::Lease(args) => lease::run(args),
            ParsedCommand::Member(args) => member::run(args),
            ParsedCommand::Top(args) => top::run(args),
            ParsedCommand::History(args) => history::listing::history(args),
            ParsedCommand::Show(args) => history::show::run(args),
            ParsedCommand::Diff(args) => history::listing::diff(args),
            ParsedCommand::Undo(args) => history::undo::run(args),
            ParsedCommand::Forget(args) => history::forget::run(args),
            ParsedCommand::Snapshot(args) => snapshot::run(args),
            ParsedCommand::Backup(command) => backup::run(command),
            ParsedCommand::Import(command) => import::run(command).map(conclude_with_figures),
            ParsedCommand::Export(command) => export::run(command).map(conclude_with_figures),
            ParsedCommand::HandBack(args) => hand_back::run(args),
            ParsedCommand::Verify(args) => verify::run(args).map(conclude_with_figures),
            ParsedCommand::Resize(args) => resize::run(args),
            ParsedCommand::PeerCert(args) => peer_cert::run(args),
            ParsedCommand::Health(args) => health::run(args),
        }
    }
}

/// Runs the command that the arguments begin with; they exclude the program's name. `None` if they name no command, and
/// so are the server's flags.
pub fn run(arguments: &[String]) -> Option<ExitCode> {
    Some(match command_line::parse(arguments)? {
        Ok(command_line::Invocation { command, style }) => {
            console::set_style(style);
            command.run().map_or_else(CommandError::report, |()| ExitCode::SUCCESS)
        }
        Err(stop) => stop.report(),
    })
}

/// The commands of this crate, with all of their flags.
fn grammar() -> Command {
    ParsedCommand::command().mut_subcommands(output_flags::add)
}

/// Every command, without the output flags that all of them share.
pub fn all() -> impl Iterator<Item = Command> {
    commands_of(&ParsedCommand::command())
}

/// Every command, as it is parsed.
pub fn all_with_output_flags() -> impl Iterator<Item = Command> {
    commands_of(&grammar())
}

fn commands_of(program: &Command) -> impl Iterator<Item = Command> + use<> {
    let commands: Vec<Command> = program.get_subcommands().cloned().collect();
    commands.into_iter().chain([check_migration::arguments()])
}

/// What the server's help says of the commands.
pub fn summary() -> String {
    format!("Commands:\n{}", all().map(|command| own_line(&command, NAME_WIDTH)).collect::<String>())
}

/// Like `summary`, with related commands in one line.
pub fn short_summary() -> String {
    let line = |command: Command| match SHORT_LINES.iter().find(|(names, _)| names.contains(&command.get_name())) {
        Some((names, about)) if names.first() == Some(&command.get_name()) => {
            summary_line(&names.join(", "), about, SHORT_NAMES_WIDTH)
        }
        Some(_) => String::new(),
        None => own_line(&command, SHORT_NAMES_WIDTH),
    };
    format!("Commands:\n{}", all().map(line).collect::<String>())
}

fn own_line(command: &Command, width: usize) -> String {
    summary_line(command.get_name(), &command.get_about().map(ToString::to_string).unwrap_or_default(), width)
}

fn summary_line(names: &str, about: &str, width: usize) -> String {
    format!("  {names:<width$} {about}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<(), Stop> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        command_line::parse(&words).expect("it is no line of the server").map(drop)
    }

    #[test]
    fn arguments_are_sound_and_help_names_every_command() {
        grammar().debug_assert();
        for command in ParsedCommand::command().get_subcommands() {
            let name = command.get_name();
            assert!(summary().contains(&format!("\n  {name} ")), "{}", summary());
            match parsed(&format!("{name} --help")) {
                Err(Stop::Print(text)) => assert!(text.contains(&format!("sternpost {name}")), "{text}"),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn no_restore_or_undo_takes_the_coming_hours_for_yesterdays() {
        let soon = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(2);
        // In this zone it is 10 o'clock and some minutes.
        let hour: i32 = soon.strftime("%H").to_string().parse().expect("an hour");
        for command in ["backup restore file:///b --data-dir d --at", "undo a --to", "undo --deleted --since"] {
            let line = format!("{command} 12:{}{:+03}:00", soon.strftime("%M"), 12 - hour);
            match parsed(&line) {
                Err(Stop::Usage(text)) => assert!(text.contains("over 12 hours back"), "{line}: {text}"),
                other => panic!("{line}: {other:?}"),
            }
        }
    }

    #[test]
    fn what_cannot_be_understood_ends_with_a_usage_text() {
        for (line, part) in [
            ("history", "--prefix"),
            ("undo", "--deleted"),
            ("undo a --to soon", "yesterday"),
            ("diff -n a --prefix b --from 1", "cannot be used with"),
            ("forget -n shop", "KEY"),
            ("--endpoints a user add ann", "`etcdctl user`"),
            ("endpoint status", "`sternpost status`"),
            ("--endpoints a membr list", "no command follows"),
            ("-w json get a -o table", "different formats"),
            ("get a --command-timeout 1x", "1x"),
            ("-w table member list", "etcdctl"),
            ("member add a", "--peer-urls"),
            ("member add a --peer-urls http://a:1,b:1", "https://10.0.0.1:2380"),
            ("member update 1 --peer-urls 10.0.0.1:2380", "https://10.0.0.1:2380"),
            ("member remove", "<MEMBER>"),
            ("lease revoke 7587869165910281987", "694d86cddc38cf03"),
            ("watch a --", "no command follows"),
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
