//! `-o` and etcdctl's `-w`, which every command takes.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use crate::arguments::{Format, formats};
use crate::console::OutputStyle;

const OUTPUT: &str = "output";
const WRITE_OUT: &str = "write_out";

/// Adds both flags to a command and its subcommands. A command with more formats declares its own `-o`.
pub(crate) fn add(command: Command) -> Command {
    let write_out = Arg::new(WRITE_OUT).short('w').long("write-out").value_name("FORMAT").value_parser(etcdctl_format);
    let write_out = write_out.help("simple or json; the JSON is etcdctl's, if etcdctl has the command");

    let command = if command.get_arguments().any(|flag| flag.get_id() == OUTPUT) {
        command.mut_arg(OUTPUT, |output| output.default_value_if(WRITE_OUT, "json", "json"))
    } else {
        let output = Arg::new(OUTPUT).short('o').long("output").value_name("FORMAT").help("How to print it");
        command.arg(output.value_parser(formats(&["text", "json"])).default_value("text").global(true))
    };
    command.arg(write_out.global(true))
}

fn etcdctl_format(name: &str) -> Result<String, &'static str> {
    match name {
        "simple" | "json" => Ok(name.to_owned()),
        _ => Err("give simple or json; other formats need etcdctl"),
    }
}

/// The style that the flags of a command ask for.
pub(crate) fn style(flags: &ArgMatches) -> Result<OutputStyle, clap::Error> {
    let is_json = flags.get_one(OUTPUT) == Some(&Format::Json);
    if flags.get_one::<String>(WRITE_OUT).is_none_or(|format| format != "json") {
        return Ok(if is_json { OutputStyle::Json } else { OutputStyle::Text });
    }
    if !is_json && flags.value_source(OUTPUT) == Some(ValueSource::CommandLine) {
        return Err(clap::Error::raw(ErrorKind::ArgumentConflict, "-o and -w name different formats: give only one"));
    }
    Ok(OutputStyle::EtcdctlJson)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(command: &Command) -> usize {
        if command.has_subcommands() {
            return command.get_subcommands().map(check).sum();
        }

        let name = command.get_display_name().unwrap_or(command.get_name());
        let flag = |long: &str| command.get_arguments().find(|flag| flag.get_long() == Some(long));
        let output = flag("output").unwrap_or_else(|| panic!("{name} lacks -o"));
        assert_eq!(output.get_short(), Some('o'), "{name}");
        assert!(output.get_possible_values().iter().any(|format| format.get_name() == "json"), "{name}");
        assert_eq!(flag("write-out").and_then(Arg::get_short), Some('w'), "{name}");

        if flag("endpoints").is_some() {
            for (long, variable) in
                [("dial-timeout", "ETCDCTL_DIAL_TIMEOUT"), ("command-timeout", "ETCDCTL_COMMAND_TIMEOUT")]
            {
                assert_eq!(flag(long).and_then(Arg::get_env), Some(variable.as_ref()), "{name}");
            }
        }
        1
    }

    #[test]
    fn every_command_takes_the_flags_of_the_convention() {
        let commands = crate::all_with_output_flags();
        let mut program = Command::new("sternpost").subcommands(commands).disable_help_subcommand(true);
        program.build();
        assert!(check(&program) > program.get_subcommands().count());
    }
}
