//! `sternpost import`: a new data directory with all that a snapshot of an etcd, or the table of a kine, contains.

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::{Args, Subcommand};
use storage::fs::RealFs;
use storage::{AlarmKind, Environment, ImportReport, Options, SnapshotFile, SnapshotInfo};

use super::progress::ProgressLine;
use crate::error::CommandError;
use crate::etcd_wal::{self, WalFlags};
use crate::kine::{self, KineArgs};

/// Memory for unflushed changes and for the page cache. The limits are high, because an import
/// runs alone and large parts write fewer pages.
const RECENT_BYTES: usize = 192 << 20;
const RECENT_CHANGES: usize = 800_000;
const CACHE_BYTES: usize = 192 << 20;

const AFTER_HELP: &str =
    "FILE is a snapshot from `etcdctl snapshot save`, or member/snap/db of a stopped etcd, with its WAL.
Keys, history, revisions, leases, users and roles are imported; members and alarms are not.";

#[derive(Subcommand)]
pub(super) enum ImportCommand {
    /// Import a snapshot or a database file of etcd 3.4 to 3.7
    Etcd(EtcdArgs),
    /// Import the datastore of k3s or kine: SQLite, PostgreSQL or MySQL
    Kine(KineArgs),
}

#[derive(Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct EtcdArgs {
    /// Snapshot or database file
    file: PathBuf,
    /// Data directory to create; must be missing or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Do not compare the file with the SHA-256 at its end
    #[arg(long)]
    skip_hash_check: bool,
    #[command(flatten)]
    wal: WalFlags,
    /// Do not import users and roles (RBAC); authentication is off afterwards
    #[arg(long)]
    without_auth: bool,
}

/// Imports, prints warnings to stderr, and returns the summary line.
pub(super) fn run(command: &ImportCommand) -> Result<String, CommandError> {
    let (ImportCommand::Etcd(EtcdArgs { data_dir, .. }) | ImportCommand::Kine(KineArgs { data_dir, .. })) = command;
    let dir = &crate::new_directory::target_dir(data_dir);
    let options = Options {
        memtable_bytes: RECENT_BYTES,
        memtable_changes: RECENT_CHANGES,
        cache_bytes: CACHE_BYTES,
        ..Options::for_directory(&RealFs, dir)
    };
    match command {
        ImportCommand::Etcd(args) => import_etcd(args, dir, &options),
        ImportCommand::Kine(args) => kine::run(args, dir, &options),
    }
}

/// Restores a file, with a progress line.
pub(super) fn restore(
    file: &SnapshotFile,
    dir: &Path,
    bump: i64,
    options: &Options,
) -> Result<ImportReport, CommandError> {
    let count = |versions: u64| usize::try_from(versions).unwrap_or(usize::MAX);
    let mut line = ProgressLine::new("restored", "versions");
    let show = |done| line.show(count(done), Some(count(file.info().versions)));
    Ok(file.restore_with_progress(dir, bump, options, &Environment::system(), show)?)
}

fn import_etcd(args: &EtcdArgs, dir: &Path, options: &Options) -> Result<String, CommandError> {
    let path = &args.file;
    let begun = Instant::now();
    let mut file = SnapshotFile::open_database(&RealFs, path, args.skip_hash_check)?;
    let warnings = prepare(&mut file, args).map_err(|why| format!("{}: {why}", path.display()))?;
    let report = restore(&file, dir, 0, options)?;
    let ImportReport { keys, versions, orphans, size_bytes, .. } = report;
    warnings.iter().for_each(|warning| eprintln!("sternpost: {warning}"));
    if orphans > 0 {
        eprintln!("sternpost: {orphans} keys name a lease that does not exist: they stay, without a lease");
    }
    warn_of_quota(&report, options);
    let SnapshotInfo { revision, compacted, leases, .. } = file.info();
    let revisions = file.revisions();
    Ok(format!(
        "imported revision={revision} compacted={compacted} revisions={revisions} keys={keys} versions={versions} \
         leases={leases} bytes={size_bytes} seconds={:.1}",
        begun.elapsed().as_secs_f64()
    ))
}

pub(super) fn warn_of_quota(report: &ImportReport, options: &Options) {
    let used_bytes = report.used_bytes;
    if let Some(quota) = options.quota_bytes.filter(|quota| used_bytes >= *quota) {
        eprintln!(
            "sternpost: {used_bytes} bytes of data, the quota is {quota}: start with a larger --quota-backend-bytes"
        );
    }
}

/// Removes the data that is not imported. Returns warnings, or the reason to refuse the file.
fn prepare(file: &mut SnapshotFile, args: &EtcdArgs) -> Result<Vec<String>, CommandError> {
    let mut warnings = Vec::new();
    let alarms = file.take_alarms();
    if alarms.contains(&AlarmKind::Corrupt) {
        return Err("a CORRUPT alarm is raised: its members disagree, and this may be the wrong one".into());
    }
    if !file.has_hash() {
        if file.info().cluster != 0 && !args.skip_hash_check {
            return Err("the snapshot is cut short: it ends without a SHA-256".into());
        }
        warnings.push(format!("the file ends without a SHA-256: {}", etcd_wal::compare(file, &args.file, &args.wal)?));
    }
    if args.without_auth {
        let access = file.take_access();
        let users = access.users().count();
        let roles = access.roles().count();
        warnings.extend((users + roles > 0).then(|| format!("{users} users and {roles} roles are left behind")));
    }
    warnings.extend((!alarms.is_empty()).then(|| "the NOSPACE alarm is left behind".into()));
    Ok(warnings)
}
