//! `sternpost backup list|check|restore|now|prune|hand-over`: the commands for a backup in a bucket.

pub mod bump;
mod check;
mod hand_over;
mod list;
mod owner;
pub(super) mod past;
mod prune;
pub mod restore;
mod scratch;
mod source;

use std::time::{SystemTime, UNIX_EPOCH};

use backup::{Catalog, Moment, RestoreRequest, TimelineId};
use clap::{Args, Subcommand};
use rpc_wire::status;
use storage::Revision;
use text::size::text as size;
use tools_undo::pb;
use tools_undo::when::{self, When};

use crate::client::{self, Connection};
use crate::console::conclude_with_figures;
use crate::error::CommandError;
use source::{BackupSource, SourceFlags};

const HELP: &str = "URL: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY.
Credentials come from the cloud's usual variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.";

#[derive(Subcommand)]
#[command(after_help = HELP)]
pub(super) enum BackupCommand {
    /// Print the timelines, times, revisions, holes and size of a backup; needs no key, and fails unless one store owns it
    List(BucketArgs),
    /// Read every object, restore into $TMPDIR and compare; a hole or a backup that has stopped is a failure too
    Check(check::CheckArgs),
    /// Point-in-time recovery: make a data directory of the newest state, or of an earlier one
    Restore(restore::RestoreArgs),
    /// Have a running server upload its changes, and wait for it; needs the role root
    Now(NowArgs),
    /// Remove what only a restore of an earlier moment needs; the newest full snapshot stays
    Prune(prune::PruneArgs),
    /// Give the prefix to another store; its owner stops uploading, and nothing is deleted
    HandOver(hand_over::HandOverArgs),
}

#[derive(Args)]
#[command(after_help = HELP)]
pub(super) struct BucketArgs {
    /// The server's --backup-to
    url: String,
    #[command(flatten)]
    flags: SourceFlags,
}

#[derive(Args)]
pub(super) struct NowArgs {
    /// Take a full snapshot too
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    connection: Connection,
}

impl BucketArgs {
    fn open(&self) -> Result<BackupSource, CommandError> {
        BackupSource::open(&self.url, &self.flags)
    }
}

pub(super) fn run(command: &BackupCommand) -> Result<(), CommandError> {
    match command {
        BackupCommand::List(bucket) => list::run(&bucket.open()?),
        BackupCommand::Check(args) => check::run(args),
        BackupCommand::Restore(args) => restore::run(args).map(conclude_with_figures),
        BackupCommand::Now(args) => upload_now(args).map(conclude_with_figures),
        BackupCommand::Prune(args) => prune::run(args),
        BackupCommand::HandOver(args) => hand_over::run(args).map(conclude_with_figures),
    }
}

/// The time since a moment, for people.
pub(crate) fn age(time_ms: u64) -> String {
    span(now_ms().saturating_sub(time_ms))
}

/// A length of time, for people.
pub(crate) fn span(milliseconds: u64) -> String {
    match milliseconds / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// The long help of a flag that takes a moment.
fn with_forms(help: &str) -> String {
    format!("{help}. WHEN: {}", when::FORMS)
}

pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis().try_into().unwrap_or(u64::MAX))
}

fn moment(when: When) -> Result<Moment, CommandError> {
    moment_from(when, now_ms())
}

/// A span of time counts back from `present_ms`.
fn moment_from(when: When, present_ms: u64) -> Result<Moment, CommandError> {
    Ok(match when {
        When::Revision(revision) => Moment::Revision(Revision(revision)),
        When::AgoMs(0) => Moment::Newest,
        When::AgoMs(ago_ms) => Moment::Time(present_ms.saturating_sub(ago_ms)),
        When::TimeMs(time_ms) if time_ms > present_ms.max(now_ms()) => {
            return Err(format!("{} lies in the future", when::full(time_ms)).into());
        }
        When::TimeMs(time_ms) => Moment::Time(time_ms),
    })
}

/// Refuses a time that cannot be found, because the clock of a writer was ahead.
fn check_dating(catalog: &Catalog, timeline: Option<TimelineId>, at: Moment) -> Result<(), CommandError> {
    let timelines = RestoreRequest { timeline, ..RestoreRequest::default() }.timelines(catalog);
    let mut misdatings = timelines.filter_map(|stored| catalog.misdating(stored, now_ms()));
    match misdatings.find(|misdating| misdating.obscures(at) && (timeline.is_some() || !misdating.is_corrected_at(at)))
    {
        Some(misdating) => Err(format!(
            "{misdating}; that time may lie there, or later but before the next full snapshot; \
             give a revision in place of the time, or another --line"
        )
        .into()),
        None => Ok(()),
    }
}

fn upload_now(args: &NowArgs) -> Result<String, CommandError> {
    client::run(&args.connection, async |client| {
        let request = pb::UploadNowRequest { full: args.full };
        let reply: pb::UploadNowResponse = match client.call("/sternpost.v1.Backup/UploadNow", request).await {
            Err(refusal) if status::lacks_service(&refusal, "") => {
                return Err("the server is an etcd or an earlier release, and has no backup in a bucket".into());
            }
            reply => reply?,
        };
        if reply.failure.is_empty() {
            Ok(format!("backed up revision={}", reply.revision))
        } else {
            Err(reply.failure.into())
        }
    })
}
