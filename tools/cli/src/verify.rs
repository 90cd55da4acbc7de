//! `sternpost verify`: checks a closed data directory for corruption, and can salvage the intact data.

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use storage::shell::quoted_path;
use storage::{Environment, Error, Options};

use crate::console::conclude_with_figures;
use crate::error::CommandError;

/// The most losses that are listed individually.
const NAMED_MAX: usize = 10_000;

const AFTER_HELP: &str = "--salvage OUT copies all intact data to a new data directory, and leaves DIR unchanged. Each loss gets a line on stderr, and makes
the exit code 1. Keys keep their revisions and versions, and keys whose newest version is missing are left out. The first
start on OUT raises the store's revision and compacts all revisions below it, so that clients list again.

In the output, base_revision is the revision of the database file, and frames_ahead counts the WAL frames after it.";

#[derive(Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct VerifyArgs {
    /// Data directory to create; must be missing or empty
    #[arg(long, value_name = "OUT")]
    salvage: Option<PathBuf>,
    /// Keep the store's revision: only if no client knows the corrupt server
    #[arg(long, requires = "salvage")]
    no_bump: bool,
    /// Data directory of a stopped server; stays unchanged
    dir: PathBuf,
}

/// Returns the summary line. Errors: the first corruption in the WAL and the first in the database file.
pub(super) fn run(args: &VerifyArgs) -> Result<String, CommandError> {
    let dir = &args.dir;
    match &args.salvage {
        Some(out) => salvage(dir, &crate::new_directory::target_dir(out), args),
        None => verify(dir),
    }
}

/// The check reads the file in order. A larger cache would only pass the pages through colder memory.
const CACHE_BYTES: usize = 2 << 20;

fn verify(dir: &Path) -> Result<String, CommandError> {
    let begun = Instant::now();
    let report =
        cluster::verify(dir, &Environment::system(), CACHE_BYTES).map_err(|error| with_next_step(&error, dir))?;
    let line = format!(
        "base_revision={} base_compacted={} versions={} rows={} frames={} frames_ahead={} torn_bytes={} seconds={:.1}",
        report.revision,
        report.compacted,
        report.versions,
        report.rows,
        report.frames,
        report.ahead,
        report.torn_bytes,
        begun.elapsed().as_secs_f64()
    );
    if report.damage.is_empty() {
        return Ok(format!("sound {line}"));
    }
    // That is no corruption, and a salvage would refuse it too.
    if let Some(newer) = report.damage.iter().find(|error| matches!(error, Error::NewerFormat { .. })) {
        return Err(newer.to_string().into());
    }

    let corruption: Vec<String> = report.damage.iter().map(ToString::to_string).collect();
    Err(format!("{}; {} ({line})", corruption.join("; "), next_step(dir)).into())
}

/// The text of an error, and for corruption also what to do about it.
pub(super) fn with_next_step(error: &Error, dir: &Path) -> CommandError {
    match error {
        Error::Corrupt { .. } | Error::WalMismatch { .. } => format!("{error}; {}", next_step(dir)).into(),
        _ => error.to_string().into(),
    }
}

fn next_step(dir: &Path) -> String {
    format!("restore a snapshot, or save the intact data with `sternpost verify --salvage NEW {}`", quoted_path(dir))
}

fn salvage(dir: &Path, out: &Path, args: &VerifyArgs) -> Result<String, CommandError> {
    let begun = Instant::now();
    let environment = Environment::system();
    let copy = if args.no_bump { storage::salvage } else { storage::salvage_and_raise };
    let report = copy(dir, out, &Options::standard(), &environment)?;
    if !args.no_bump {
        eprintln!(
            "sternpost: the first start raises the revision beyond 32 bits, and compacts all below; --no-bump keeps it"
        );
    }
    for lost in report.lost.iter().take(NAMED_MAX) {
        eprintln!("lost: {}", lost.to_string().replace('\n', " "));
    }
    if report.lost.len() > NAMED_MAX {
        eprintln!("lost: {} more", report.lost.len() - NAMED_MAX);
    }
    let line = format!(
        "salvaged revision={} compacted={} keys={} versions={} frames={} lost={} seconds={:.1}",
        report.revision,
        report.compacted,
        report.keys,
        report.versions,
        report.frames,
        report.lost.len(),
        begun.elapsed().as_secs_f64()
    );
    if report.lost.is_empty() {
        return Ok(line);
    }
    conclude_with_figures(line);
    Err(format!("not everything came along to {}: see above", out.display()).into())
}
