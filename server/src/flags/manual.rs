//! `sternpost manual DIR` and `sternpost completion SHELL`: man pages and shell completions, from the tables of `--help`.

use std::io;
use std::path::Path;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use rpc_state::metrics::build::VERSION;
use tools_cli::{self, Stop};

/// The commands' lines in the server's help.
pub(super) const SUMMARY: &str = "`sternpost completion SHELL` prints the completion script for bash, zsh or fish.
`sternpost manual DIR` writes man pages and these scripts.";

const SHELLS: [Shell; 3] = [Shell::Bash, Shell::Zsh, Shell::Fish];

pub(super) fn completion(arguments: &[String]) -> Stop {
    let shell = match arguments {
        [flag] if flag == "--help" || flag == "-h" => return Stop::Print(SUMMARY.to_owned()),
        [name] => SHELLS.into_iter().find(|shell| shell.to_string() == *name),
        _ => None,
    };
    let Some(shell) = shell else { return Stop::usage("completion needs one of bash, zsh and fish".to_owned()) };

    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program(), "sternpost", &mut script);
    Stop::Print(String::from_utf8_lossy(&script).into_owned())
}

/// The server's flags and all commands.
fn program() -> Command {
    let server = super::grammar::command().no_binary_name(false).version(VERSION);
    server.subcommands(tools_cli::all_with_output_flags()).disable_help_subcommand(true)
}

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
    let mut program = program();
    for shell in SHELLS {
        clap_complete::generate_to(shell, &mut program.clone(), "sternpost", dir)?;
    }

    program.build();
    write_pages(&program, Path::new(dir))
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand, dir)?;
    }

    let page = Man::new(command.clone()).source(format!("sternpost {VERSION}"));
    let mut roff = Vec::new();
    page.render(&mut roff)?;
    // The library has no option for the heading of the text that ends `--help`.
    let text = String::from_utf8_lossy(&roff).replace("\n.SH EXTRA\n", "\n.SH NOTES\n");
    std::fs::write(dir.join(page.get_filename()), text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_level_of_commands_has_a_page_with_its_notes() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        super::write(&dir.path().to_string_lossy())?;

        for name in ["sternpost.1", "sternpost-defrag.1", "sternpost-backup-restore.1"] {
            let page = std::fs::read_to_string(dir.path().join(name))?;
            assert!(page.contains(".SH NOTES") && !page.contains("EXTRA"), "{page}");
            assert!(page.contains(&format!("\"sternpost {}\"", super::VERSION)), "{page}");
        }
        Ok(())
    }
}
