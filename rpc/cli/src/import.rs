//! `sternpost import`: a new data directory with all that a snapshot of an etcd, or the table of a kine, holds.

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use storage::fs::RealFs;
use storage::{AlarmKind, Environment, ImportReport, Options, SnapshotFile, SnapshotInfo};

use super::progress::ProgressLine;
use super::{etcd_wal, kine};

/// Memory for unflushed changes and for the page cache. The limits are high, because an import
/// runs alone and large parts write fewer pages.
const RECENT_BYTES: usize = 192 << 20;
const RECENT_CHANGES: usize = 800_000;
const CACHE_BYTES: usize = 192 << 20;

const AFTER_HELP: &str =
    "FILE is a snapshot from `etcdctl snapshot save`, or member/snap/db of an etcd that was shut down cleanly.
Keys, history, revisions, leases, users and roles are imported; members and alarms are not.";

pub(super) fn arguments() -> Command {
    let switch =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let path = |name: &'static str| Arg::new(name).required(true).value_parser(value_parser!(PathBuf));
    let data_dir =
        path("data-dir").long("data-dir").value_name("DIR").help("Data directory to create; must be missing or empty");
    let etcd = Command::new("etcd")
        .about("Import a snapshot or a database file of etcd 3.4 to 3.7")
        .after_help(AFTER_HELP)
        .arg(path("FILE").help("Snapshot or database file"))
        .arg(data_dir.clone())
        .arg(switch("skip-hash-check", "Do not compare the file with the SHA-256 at its end"))
        .args(etcd_wal::arguments())
        .arg(switch("without-auth", "Do not import users and roles (RBAC); authentication is off afterwards"));
    Command::new("import")
        .about("Migrate from etcd, k3s or kine into a new data directory")
        .subcommand_required(true)
        .disable_help_subcommand(true)
        .subcommand(etcd)
        .subcommand(kine::arguments().arg(data_dir))
}

/// Imports, prints warnings to stderr, and returns the summary line.
pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let (store, matches) = matches.subcommand().expect("clap requires one");
    let dir = &crate::new_directory::place(matches.get_one::<PathBuf>("data-dir").expect("clap requires it"));
    let options = Options {
        recent_bytes: RECENT_BYTES,
        recent_changes: RECENT_CHANGES,
        cache_bytes: CACHE_BYTES,
        ..Options::for_directory(&RealFs, dir)
    };
    if store == "kine" { kine::run(matches, dir, &options) } else { import_etcd(matches, dir, &options) }
}

/// Restores a file, with a progress line.
pub(super) fn restore(file: &SnapshotFile, dir: &Path, bump: i64, options: &Options) -> Result<ImportReport, String> {
    let count = |versions: u64| usize::try_from(versions).unwrap_or(usize::MAX);
    let mut line = ProgressLine::new("restored", "versions");
    let show = |done| line.show(count(done), Some(count(file.info().versions)));
    file.restore_with_progress(dir, bump, options, &Environment::system(), show).map_err(|error| error.to_string())
}

fn import_etcd(matches: &ArgMatches, dir: &Path, options: &Options) -> Result<String, String> {
    let path = matches.get_one::<PathBuf>("FILE").expect("clap requires it");
    let begun = Instant::now();
    let file = SnapshotFile::open_database(&RealFs, path, matches.get_flag("skip-hash-check"));
    let mut file = file.map_err(|error| error.to_string())?;
    let warnings = prepare(&mut file, matches).map_err(|why| format!("{}: {why}", path.display()))?;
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
fn prepare(file: &mut SnapshotFile, matches: &ArgMatches) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    let alarms = file.take_alarms();
    if alarms.contains(&AlarmKind::Corrupt) {
        return Err("a CORRUPT alarm is raised: its members disagree, and this may be the wrong one".into());
    }
    if !file.has_hash() {
        if file.info().cluster != 0 && !matches.get_flag("skip-hash-check") {
            return Err("the snapshot is cut short: it ends without a SHA-256".into());
        }
        warnings.push(format!("the file ends without a SHA-256: {}", etcd_wal::compare(file, matches)?));
    }
    if matches.get_flag("without-auth") {
        let access = file.take_access();
        let users = access.users().count();
        let roles = access.roles().count();
        warnings.extend((users + roles > 0).then(|| format!("{users} users and {roles} roles are left behind")));
    }
    warnings.extend((!alarms.is_empty()).then(|| "the NOSPACE alarm is left behind".into()));
    Ok(warnings)
}
