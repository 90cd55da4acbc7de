//! The help of `sternpost check-migration`. The command takes the server's flags, so the server's crate runs it.

use clap::{Arg, Command};

use crate::Stop;
use crate::console::OutputStyle;
use crate::output_flags;

pub const NAME: &str = "check-migration";

pub fn arguments() -> Command {
    let flags = Arg::new("FLAGS")
        .num_args(0..)
        .allow_hyphen_values(true)
        .help("etcd's flags; ETCD_ variables and --config-file count as for the server");
    output_flags::add(Command::new(NAME)).about("Check a running etcd for obstacles to an in-place migration").arg(flags).after_help(
        "Run it on every member. It checks version, flags, alarms, v2 keys, free space and peer URLs, and estimates \
         the pause of writes.\nIt changes nothing, and exits with 0 only if there is no obstacle.",
    )
}

/// Takes `-o` and `-w` out of the server's flags. True if they ask for JSON.
pub fn take_output_flags(flags: &mut Vec<String>) -> Result<bool, Stop> {
    let is_output =
        |word: &String| ["-o", "-w", "--output", "--write-out"].contains(&word.split('=').next().unwrap_or(word));
    let mut own = vec![NAME.to_owned()];
    while let Some(at) = flags.iter().position(is_output) {
        let words = if flags.get(at).is_some_and(|word| word.contains('=')) { 1 } else { 2 };
        own.extend(flags.drain(at..flags.len().min(at + words)));
    }
    let matches = output_flags::add(Command::new(NAME)).try_get_matches_from(own)?;
    Ok(output_flags::style(&matches)? != OutputStyle::Text)
}
