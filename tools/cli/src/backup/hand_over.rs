//! `sternpost backup hand-over`: an operator decides which store owns a prefix.

use backup::{Claim, TimelineId};
use clap::{ArgGroup, Args};

use super::BucketArgs;
use super::source::explain;
use crate::error::CommandError;

#[derive(Args)]
#[command(group = ArgGroup::new("owner").args(["line", "new_store"]).required(true))]
pub(crate) struct HandOverArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// The timeline of that store, as its log or `sternpost backup list` prints it
    #[arg(long, value_name = "TIMELINE", value_parser = str::parse::<TimelineId>)]
    line: Option<TimelineId>,
    /// Give the prefix to the next store that starts on it: a restored, a moved or an empty one
    #[arg(long)]
    new_store: bool,
}

pub(super) fn run(args: &HandOverArgs) -> Result<String, CommandError> {
    let source = args.bucket.open()?;
    let timeline = args.line;
    let catalog = source.bucket.outline_for_reading().map_err(explain)?;
    let owners: Vec<String> = catalog.ownership.owners().map(String::from).collect();
    if owners.is_empty() {
        return Err(format!("{} has no owner; check the bucket and the prefix", source.bucket).into());
    }

    source.bucket.claim(&catalog, Claim::HandOver(timeline)).map_err(explain)?;
    if timeline.is_none_or(|timeline| catalog.timeline(timeline).is_none()) {
        eprintln!(
            "sternpost: the new owner has no backup yet; until it has, a restore takes an earlier timeline. \
             Run `sternpost backup now` on that store: it fails if the prefix went to another"
        );
    }
    Ok(format!(
        "handed over from={} to={}",
        owners.join(","),
        timeline.map_or_else(|| "new-store".to_owned(), String::from)
    ))
}
