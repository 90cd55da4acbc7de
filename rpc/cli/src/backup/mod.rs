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

use archive::{Catalog, LineId, Moment, RestoreRequest};
use clap::{Arg, ArgAction, ArgMatches, Command};
use rpc_history_client::pb;
use rpc_history_client::when::{self, When};
use storage::Revision;

use crate::{connection, dial};
use source::BackupSource;

const HELP: &str = "URL: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY.
Credentials come from the cloud's usual variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.";

pub(super) fn arguments() -> Command {
    let now = Command::new("now")
        .about("Have a running server upload its changes, and wait for it; needs the role root")
        .arg(switch("full", "Take a full snapshot too"))
        .args(connection::arguments());
    Command::new("backup")
        .about("List, check, restore or prune a continuous backup")
        .after_help(HELP)
        .subcommand_required(true)
        .disable_help_subcommand(true)
        .subcommands([
            list::arguments(),
            check::arguments(),
            restore::arguments(),
            now,
            prune::arguments(),
            hand_over::arguments(),
        ])
}

pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let (name, matches) = matches.subcommand().expect("clap requires one");
    if name == "now" {
        return upload_now(matches);
    }
    let source = BackupSource::open(matches.get_one::<String>("URL").expect("clap requires it"), matches)?;
    match name {
        "list" => list::run(&source),
        "check" => check::run(&source, matches),
        "restore" => restore::run(&source, matches),
        "hand-over" => hand_over::run(&source, matches),
        _ => prune::run(&source, matches),
    }
}

/// The time since a moment, for people.
pub(crate) fn age(time_ms: u64) -> String {
    match now_ms().saturating_sub(time_ms) / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// A command that reads a bucket.
fn of_bucket(name: &'static str, about: &'static str) -> Command {
    let url = Arg::new("URL").required(true).help("The server's --backup-to");
    Command::new(name).about(about).after_help(HELP).arg(url).args(source::arguments())
}

fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

fn when_argument(name: &'static str, help: &'static str) -> Arg {
    let forms = format!("{help}. WHEN: {}", when::FORMS);
    Arg::new(name).long(name).value_name("WHEN").value_parser(when::parse).help(help).long_help(forms)
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis().try_into().unwrap_or(u64::MAX))
}

/// The error is one line.
fn moment(when: When) -> Result<Moment, String> {
    moment_from(when, now_ms())
}

/// A span of time counts back from `present_ms`. The error is one line.
fn moment_from(when: When, present_ms: u64) -> Result<Moment, String> {
    Ok(match when {
        When::Revision(revision) => Moment::Revision(Revision(revision)),
        When::AgoMs(0) => Moment::Newest,
        When::AgoMs(ago_ms) => Moment::Time(present_ms.saturating_sub(ago_ms)),
        When::TimeMs(time_ms) if time_ms > present_ms.max(now_ms()) => {
            return Err(format!("{} lies in the future", when::full(time_ms)));
        }
        When::TimeMs(time_ms) => Moment::Time(time_ms),
    })
}

/// Refuses a time that cannot be found, because the clock of a writer was ahead.
fn check_dating(catalog: &Catalog, line: Option<LineId>, at: Moment) -> Result<(), String> {
    let lines = RestoreRequest { line, ..RestoreRequest::default() }.lines(catalog);
    match lines.filter_map(|stored| stored.misdating(now_ms())).find(|misdating| misdating.obscures(at)) {
        Some(misdating) => Err(format!("{misdating}; give a revision in place of the time, or another --line")),
        None => Ok(()),
    }
}

/// A size for people.
fn size(bytes: u64) -> String {
    match bytes {
        ..1_048_576 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)),
    }
}

fn upload_now(matches: &ArgMatches) -> Result<String, String> {
    dial::runtime()?.block_on(async {
        let (client, endpoint) = connection::connect(matches).await?;
        let request = pb::UploadNowRequest { full: matches.get_flag("full") };
        let reply: pb::UploadNowResponse = match client.call("/sternpost.v1.Backup/UploadNow", request).await {
            Err(refusal) if refusal.message().starts_with("unknown service") => {
                return Err("the server is an etcd or an earlier release, and has no backup in a bucket".to_owned());
            }
            reply => reply.map_err(|refusal| endpoint.explain(refusal))?,
        };
        if reply.failure.is_empty() {
            Ok(format!("backed up revision={}", reply.revision))
        } else {
            Err(objects::escaped_line(&reply.failure))
        }
    })
}
