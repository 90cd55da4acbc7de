//! `sternpost export etcd`: a snapshot of a data directory whose server is stopped.

use std::path::PathBuf;
use std::time::Instant;

use clap::{Arg, ArgMatches, Command, value_parser};
use storage::SnapshotStream;

use crate::commands::{snapshot, snapshot_file};

pub(super) fn arguments() -> Command {
    let path = |name: &'static str| Arg::new(name).required(true).value_parser(value_parser!(PathBuf));
    let etcd = Command::new("etcd")
        .about("Write a snapshot that etcd 3.5 to 3.7 and Sternpost restore")
        .arg(path("FILE").help("Snapshot to write; replaces a file of this name once it is complete"))
        .arg(
            path("data-dir")
                .long("data-dir")
                .value_name("DIR")
                .help("Data directory, no server running; stays unchanged"),
        );
    Command::new("export")
        .about("Write the data of a stopped server for another store")
        .subcommand_required(true)
        .disable_help_subcommand(true)
        .subcommand(etcd)
}

/// Exports and returns the summary line.
pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let (_, matches) = matches.subcommand().expect("clap requires one");
    let path = |name: &str| matches.get_one::<PathBuf>(name).expect("clap requires it");
    let begun = Instant::now();
    let stream = SnapshotStream::of_directory(path("data-dir"), &super::environment());
    let mut stream = stream.map_err(|error| error.to_string())?;
    let info = snapshot_file::write(path("FILE"), move |append| {
        while let Some(piece) = stream.next_piece().map_err(|error| error.to_string())? {
            append(&piece)?;
        }
        Ok(())
    })?;
    Ok(format!("exported {} seconds={:.1}", snapshot::line(&info), begun.elapsed().as_secs_f64()))
}
