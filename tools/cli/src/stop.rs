//! The reasons to end before the server starts, each with its output and exit code.

use std::io::Write;
use std::process::ExitCode;

use objects::escaped_text;

/// Why the process ends at once.
#[derive(Debug)]
pub enum Stop {
    /// The user asked for help or the version.
    Print(String),
    /// The command line cannot be understood; exit code 2.
    Usage(String),
    /// The settings are understood and cannot be applied; exit code 1.
    Refused(String),
}

impl Stop {
    /// The command line cannot be understood.
    pub fn usage(line: String) -> Stop {
        Stop::Usage(format!("sternpost: {line}; see --help"))
    }

    /// The settings cannot be applied.
    pub fn refused(line: impl std::fmt::Display) -> Stop {
        Stop::Refused(format!("sternpost: {line}"))
    }

    /// Turns a usage error into a refusal that names the configuration file, if the value came from one.
    pub fn within(self, file: Option<&str>) -> Stop {
        match (self, file) {
            (Stop::Usage(text), Some(file)) => {
                let line = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
                Stop::refused(format_args!("configuration file {file}: {line}"))
            }
            (stop, _) => stop,
        }
    }

    /// Converts clap's result for an argument that must be rejected.
    pub fn clap(outcome: Result<clap::ArgMatches, clap::Error>) -> Stop {
        outcome.map_or_else(Stop::from, |_| Stop::usage("unexpected flag".to_owned()))
    }

    /// Prints the reason and gives the exit code.
    pub fn report(self) -> ExitCode {
        self.report_to(|message| eprintln!("{}", escaped_text(message)))
    }

    /// Like `report`, but passes error messages to `print_error`.
    pub fn report_to(self, print_error: impl FnOnce(&str)) -> ExitCode {
        match self {
            Stop::Print(text) if text.is_empty() => ExitCode::SUCCESS,
            Stop::Print(text) => {
                // Ignore a closed pipe, as with `head`.
                let _ = writeln!(std::io::stdout(), "{}", text.trim_end());
                ExitCode::SUCCESS
            }
            Stop::Usage(text) => {
                print_error(text.trim_end());
                ExitCode::from(2)
            }
            Stop::Refused(text) => {
                print_error(text.trim_end());
                ExitCode::FAILURE
            }
        }
    }
}

impl From<clap::Error> for Stop {
    fn from(error: clap::Error) -> Stop {
        let text = error.render().to_string();
        if error.use_stderr() { Stop::Usage(text) } else { Stop::Print(text) }
    }
}
