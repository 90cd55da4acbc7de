//! `sternpost import kine`: a new data directory from the SQL table of k3s, with its revisions.
//!
//! The database's own client program prints the table, so the server needs no driver.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use storage::{Environment, Import, Options, Revision};

mod changes;
mod client;
mod mysql;
mod postgres;
mod query;
mod rows;
mod source;
mod sqlite;
#[cfg(test)]
mod tests;
mod url;

use super::progress::ProgressLine;
use crate::error::CommandError;
use changes::Translation;
use client::RunningClient;
use rows::TableSummary;
use source::Source;
use url::TlsFiles;

const AFTER_HELP: &str = "URL is k3s's --datastore-endpoint, or the path of its state.db:
  /var/lib/rancher/k3s/server/db/state.db           needs the program sqlite3
  postgres://USER:PASSWORD@HOST:5432/DATABASE       needs psql
  mysql://USER:PASSWORD@tcp(HOST:3306)/DATABASE     needs mysql or mariadb
PGPASSWORD or MYSQL_PWD can hold the password instead. Stop k3s on all servers first.";

#[derive(Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct KineArgs {
    /// Datastore endpoint, or the path of a SQLite file
    url: String,
    /// Refuse a source that changes within this time, or during the import
    // A running k3s renews the leases of its nodes and apiservers every 10 s.
    #[arg(long, value_name = "DURATION", value_parser = text::duration::parse, default_value = "15s")]
    quiet_time: Duration,
    /// CA certificate of the database server
    #[arg(long, value_name = "FILE")]
    datastore_cafile: Option<PathBuf>,
    /// Client certificate for the database server
    #[arg(long, value_name = "FILE")]
    datastore_certfile: Option<PathBuf>,
    /// Key of the client certificate
    #[arg(long, value_name = "FILE")]
    datastore_keyfile: Option<PathBuf>,
    /// Data directory to create; must be missing or empty
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,
}

/// Imports into `dir`, prints warnings to stderr, and returns the summary line.
pub(super) fn run(args: &KineArgs, dir: &Path, options: &Options) -> Result<String, CommandError> {
    let tls = TlsFiles {
        ca: args.datastore_cafile.clone(),
        cert: args.datastore_certfile.clone(),
        key: args.datastore_keyfile.clone(),
    };
    let source = url::source(&args.url, &tls)?;
    // A file that changes under its reader causes all kinds of errors, so the change is reported in their place.
    Ok(import(&source, args.quiet_time, dir, options).or_else(|why| source.check_files().and(Err(why)))?)
}

fn import(source: &Source, quiet_time: Duration, dir: &Path, options: &Options) -> Result<String, String> {
    let begun = Instant::now();
    let mut client = RunningClient::start(source, &source.dialect.summary_and_rows())?;
    let summary = read_summary(source, &mut client)?;
    let summarized = Instant::now();
    let compacted = Revision(if summary.compacted > 0 { summary.compacted } else { -1 });
    let mut import =
        Import::begin(dir, compacted, options, &Environment::system()).map_err(|error| error.to_string())?;
    let translation = copy_rows(source, client, summary, &mut import)?;
    check_unchanged(source, summary, quiet_time.saturating_sub(summarized.elapsed()))?;

    let leases = translation.leases();
    import.expect_keys(summary.keys.saturating_sub(translation.keys_left_out()));
    let report = import.finish(Revision(summary.revision), &leases).map_err(|error| error.to_string())?;
    source.warning.iter().chain(&translation.warning()).for_each(|warning| eprintln!("sternpost: {warning}"));
    super::import::warn_of_quota(&report, options);
    Ok(format!(
        "imported revision={} compacted={compacted} keys={} versions={} leases={} bytes={} seconds={:.1}",
        summary.revision,
        report.keys,
        report.versions,
        leases.len(),
        report.size_bytes,
        begun.elapsed().as_secs_f64()
    ))
}

fn read_summary(source: &Source, client: &mut RunningClient) -> Result<TableSummary, String> {
    let refuse = |why: &str| format!("cannot read kine's table in {}: {why}; {}", source.name, source.advice);
    let line = client.next_line().map_err(|why| refuse(&why))?.ok_or_else(|| refuse("the client printed nothing"))?;
    let summary = TableSummary::parse(line).map_err(|why| refuse(&why))?;
    if summary.rows == 0 { Err(refuse("the table is empty")) } else { Ok(summary) }
}

fn copy_rows(
    source: &Source,
    mut client: RunningClient,
    summary: TableSummary,
    import: &mut Import,
) -> Result<Translation, String> {
    let name = &source.name;
    let mut translation = Translation::default();
    let mut progress = ProgressLine::new("read", "rows");
    let mut done = 0;
    let broke_off = |done: u64, why: &str| {
        format!("reading {name} broke off after {done} of {} rows: {why}; run the import again", summary.rows)
    };
    while let Some(line) = client.next_line().map_err(|why| broke_off(done, &why))? {
        let change = rows::KineRow::parse(line).and_then(|row| translation.change(row));
        let change =
            change.map_err(|why| format!("{name}: {why}; repair or delete that row in a copy of the table"))?;
        if let Some(change) = change {
            let revision = change.at.main;
            import.add(change).map_err(|error| format!("cannot import row {revision} of {name}: {error}"))?;
        }
        done += 1;
        progress.show(usize::try_from(done).unwrap_or(usize::MAX), usize::try_from(summary.rows).ok());
    }
    if done == summary.rows { Ok(translation) } else { Err(broke_off(done, "the numbers differ")) }
}

/// Waits, then reads the summary in a new snapshot. Every write and every compaction of kine changes the summary.
fn check_unchanged(source: &Source, before: TableSummary, wait: Duration) -> Result<(), String> {
    if wait >= Duration::from_secs(1) {
        eprintln!("waiting {:.0} s to see that nothing writes to {}", wait.as_secs_f64(), source.name);
    }
    std::thread::sleep(wait);
    let mut client = RunningClient::start(source, &source.dialect.summary())?;
    if read_summary(source, &mut client)? == before { source.check_files() } else { Err(source.still_changes()) }
}
