//! `sternpost snapshot save|status|restore`: saves a running server's data to a file, checks the file, or restores it.

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::{Args, Subcommand};
use storage::fs::RealFs;
use storage::{Options, RecoveredState, SnapshotFile, SnapshotInfo};
use tools_undo::when;

use crate::arguments::natural;
use crate::backup::age;
use crate::backup::bump::Bump;
use crate::backup::restore::RESTART_CONTROLLERS;
use crate::client::Connection;
use crate::console::{conclude_with_figures, print_json_text, prints_json, summarize};
use crate::download;
use crate::error::CommandError;
use crate::etcd_wal::{self, WalFlags};
use crate::member_flags::{self, MemberFlags};

const RESTORE_HELP: &str = "By default the restore bumps the revision and compacts all revisions below it. A client from before the restore must then list
again, and cannot continue from a revision that now means something else. Keys keep their revisions and versions.

To restore a cluster, run the command on every member with the same FILE and the same --initial-cluster.
The members then raise the revision together, when they first start.";

#[derive(Args)]
#[command(mut_args = |flag| flag.global(true))]
pub(super) struct SnapshotArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Subcommand)]
enum SnapshotCommand {
    /// Save the data of a running server in FILE
    Save(download::SaveArgs),
    /// Verify all of FILE, and print a summary
    Status {
        /// Snapshot
        file: PathBuf,
    },
    /// Create a data directory from FILE
    Restore(Box<RestoreArgs>),
}

#[derive(Args)]
#[command(after_help = RESTORE_HELP)]
struct RestoreArgs {
    /// Snapshot
    file: PathBuf,
    /// Data directory to create; must be missing or empty [default with --name: NAME.sternpost]
    #[arg(long, value_name = "DIR", required_unless_present = "name")]
    data_dir: Option<PathBuf>,
    /// Raise the revision by N; 0 is --no-bump [default: up to a number from the clock]
    #[arg(long, value_name = "N", value_parser = natural())]
    bump_revision: Option<i64>,
    /// Keep revision and history as they are: only if no client knows the lost server
    #[arg(long, conflicts_with = "bump_revision")]
    no_bump: bool,
    /// As in etcdutl; a raised revision is always compacted
    #[arg(long, conflicts_with = "no_bump")]
    mark_compacted: bool,
    /// Do not compare the file with the SHA-256 at its end
    #[arg(long)]
    skip_hash_check: bool,
    #[command(flatten)]
    member: MemberFlags,
    #[command(flatten)]
    wal: WalFlags,
}

/// Runs the subcommand and prints its summary line.
pub(super) fn run(args: &SnapshotArgs) -> Result<(), CommandError> {
    match &args.command {
        SnapshotCommand::Save(save_args) => save(save_args, &args.connection),
        SnapshotCommand::Status { file } => status(file),
        SnapshotCommand::Restore(args) => {
            let named = || PathBuf::from(format!("{}.sternpost", args.member.name));
            restore(&args.file, &crate::new_directory::target_dir(&args.data_dir.clone().unwrap_or_else(named)), args)
                .map(conclude_with_figures)
        }
    }
}

fn save(args: &download::SaveArgs, connection: &Connection) -> Result<(), CommandError> {
    let begun = Instant::now();
    if let Some(info) = download::snapshot(connection, args)? {
        conclude_with_figures(format!("saved {} seconds={:.1}", line(&info), begun.elapsed().as_secs_f64()));
    }
    Ok(())
}

fn status(file: &Path) -> Result<(), CommandError> {
    let snapshot = SnapshotFile::open(&RealFs, file, false)?;
    let info = snapshot.info();
    if prints_json() {
        drop(print_json_text(as_json(info)));
    } else {
        summarize(line(info));
    }
    Ok(())
}

fn restore(file: &Path, dir: &Path, args: &RestoreArgs) -> Result<String, CommandError> {
    let begun = Instant::now();
    let member = args.member.member_entry()?;
    let snapshot = SnapshotFile::open_for_restore(&RealFs, file, args.skip_hash_check)?;
    let info = snapshot.info();
    let saved = (info.created_ms > 0)
        .then(|| format!(", saved at {}, {} ago", when::full(info.created_ms), age(info.created_ms)));
    eprintln!("restoring revision {}{}", info.revision, saved.unwrap_or_default());

    let rule = Bump::of_flags(args.bump_revision, args.no_bump, member.is_some());
    let state = RecoveredState { revision: info.revision, time_ms: info.created_ms };
    let raise = rule.plan(state, state).map_err(|error| error.to_string())?;
    let bump = raise.amount;
    // Only our own snapshots name a cluster.
    if !snapshot.has_hash() && snapshot.info().cluster == 0 {
        let finding =
            etcd_wal::compare(&snapshot, file, &args.wal).map_err(|why| format!("{}: {why}", file.display()))?;
        eprintln!("sternpost: the file ends without a SHA-256: {finding}");
    }
    if member.is_some() && snapshot.info().alarms > 0 {
        eprintln!("sternpost: the alarms of the snapshot are left behind: they name members of the old cluster");
    }
    let report = super::import::restore(&snapshot, dir, bump, &Options::for_directory(&RealFs, dir))?;
    let ids = member.map(|member| member_flags::finish(&member, dir, &raise)).transpose()?.unwrap_or_default();

    let revision = info.revision.0 + bump;
    eprintln!("sternpost: {RESTART_CONTROLLERS}");
    raise.notes.iter().for_each(|note| eprintln!("sternpost: {note}"));
    let compacted = if bump == 0 { info.compacted.0 } else { revision };
    Ok(format!(
        "restored revision={revision} compacted={compacted} keys={} versions={} leases={} size_bytes={}{ids} seconds={:.1}",
        report.keys,
        report.versions,
        info.leases,
        report.size_bytes,
        begun.elapsed().as_secs_f64()
    ))
}

pub(super) fn line(info: &SnapshotInfo) -> String {
    format!(
        "revision={} compacted={} keys={} versions={} leases={} alarms={} marks={} data_bytes={} size_bytes={} cluster={:x} created_ms={} sha256={}",
        info.revision,
        info.compacted,
        info.keys,
        info.versions,
        info.leases,
        info.alarms,
        info.marks,
        info.data_bytes,
        info.size_bytes,
        info.cluster,
        info.created_ms,
        hex::encode(info.sha256)
    )
}

fn as_json(info: &SnapshotInfo) -> String {
    format!(
        concat!(
            r#"{{"revision":{},"compacted":{},"keys":{},"versions":{},"leases":{},"alarms":{},"marks":{},"dataBytes":{},"sizeBytes":{},"#,
            r#""cluster":"{:x}","createdMs":{},"sha256":"{}"}}"#
        ),
        info.revision,
        info.compacted,
        info.keys,
        info.versions,
        info.leases,
        info.alarms,
        info.marks,
        info.data_bytes,
        info.size_bytes,
        info.cluster,
        info.created_ms,
        hex::encode(info.sha256)
    )
}
