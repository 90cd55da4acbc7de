//! `sternpost downgrade`: gives a closed data directory the file names of 0.5.0.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Arg, ArgMatches, Command, value_parser};
use storage::fs::{FileSystem, RealFs};

pub(super) fn arguments() -> Command {
    Command::new("downgrade")
        .about("Prepare a data directory for 0.5.0 or earlier")
        .after_help("It only renames files. The next start of this release renames them again.")
        .arg(
            Arg::new("DIR")
                .value_parser(value_parser!(PathBuf))
                .required(true)
                .help("Data directory of a stopped server"),
        )
}

pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let dir = matches.get_one::<PathBuf>("DIR").expect("clap requires it");
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    match storage::tools::downgrade(dir, &fs) {
        Ok(true) => Ok(format!("{} has the file names of 0.5.0 now", dir.display())),
        Ok(false) => Ok(format!("{} has the file names of 0.5.0 already", dir.display())),
        Err(error) => Err(crate::verify::with_next_step(&error, dir)),
    }
}
