//! `sternpost manual DIR`: writes man pages and shell completions, from the tables of `--help`.

use std::io;

use clap_complete::Shell;
use rpc_cli::{self, Stop};
use rpc_state::metrics::build::VERSION;

/// The command's line in the server's help.
pub(super) const SUMMARY: &str = "`sternpost manual DIR` writes man pages and completions for bash, zsh and fish.";

pub(super) fn run(arguments: &[String]) -> Stop {
    match arguments {
        [flag] if flag == "--help" || flag == "-h" => Stop::Print(SUMMARY.to_owned()),
        [dir] if !dir.starts_with('-') => match write(dir) {
            Ok(()) => Stop::Print(format!("written to {dir}")),
            Err(error) => Stop::refused(format_args!("writing to {dir}: {error}")),
        },
        _ => Stop::usage("manual needs one directory".to_owned()),
    }
}

fn write(dir: &str) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let server = super::grammar::command().no_binary_name(false).version(VERSION);
    let program = server.subcommands(rpc_cli::all()).disable_help_subcommand(true);
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut program.clone(), "sternpost", dir)?;
    }
    clap_mangen::generate_to(program, dir)
}
