//! `sternpost backup hand-over`: an operator decides which store owns a prefix.

use archive::{Claim, LineId};
use clap::{ArgGroup, ArgMatches, Command};

use super::source::{BackupSource, explain, line_argument};
use super::{of_bucket, switch};

pub(super) fn arguments() -> Command {
    of_bucket("hand-over", "Give the prefix to another store; its owner stops uploading, and nothing is deleted")
        .arg(line_argument().help("The timeline of that store, as its log or `sternpost backup list` prints it"))
        .arg(switch("new-store", "Give the prefix to the next store that starts on it, even an empty one"))
        .group(ArgGroup::new("owner").args(["line", "new-store"]).required(true))
}

pub(super) fn run(source: &BackupSource, matches: &ArgMatches) -> Result<String, String> {
    let line = matches.get_one::<LineId>("line").copied();
    let catalog = source.bucket.outline_for_reading().map_err(explain)?;
    let owners: Vec<String> = catalog.ownership.owners().map(String::from).collect();
    if owners.is_empty() {
        return Err(format!("{} has no owner; check the bucket and the prefix", source.bucket));
    }

    source.bucket.claim(&catalog, Claim::HandOver(line)).map_err(explain)?;
    if line.is_none_or(|line| catalog.line(line).is_none()) {
        eprintln!(
            "sternpost: the new owner has no backup yet; until it has, a restore takes an earlier timeline. \
             Run `sternpost backup now` on that store: it fails if the prefix went to another"
        );
    }
    Ok(format!(
        "handed over from={} to={}",
        owners.join(","),
        line.map_or_else(|| "new-store".to_owned(), String::from)
    ))
}
