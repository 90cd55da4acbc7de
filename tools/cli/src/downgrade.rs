//! `sternpost downgrade`: prepares a closed data directory for an earlier release.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, ValueEnum};
use storage::fs::{FileSystem, RealFs};

use crate::console::counted;
use crate::error::CommandError;

#[derive(Args)]
#[command(after_help = "It keeps all data, and the kept history. The next start of this release undoes it.")]
pub(super) struct DowngradeArgs {
    /// Data directory of a stopped server
    dir: PathBuf,
    /// The release that is to open the directory; 0.5.0 also serves earlier ones
    #[arg(long, value_name = "RELEASE", default_value = "0.5.0")]
    to: Release,
}

#[derive(Clone, Copy, ValueEnum)]
enum Release {
    #[value(name = "0.7.0", alias = "0.7")]
    Seven,
    #[value(name = "0.6.0", alias = "0.6")]
    Six,
    #[value(name = "0.5.0", alias = "0.5")]
    Five,
}

pub(super) fn run(DowngradeArgs { dir, to }: &DowngradeArgs) -> Result<String, CommandError> {
    if let Some(owner) = other_owner(dir) {
        return Err(format!(
            "the data in {} belongs to the user {owner}, who could not read a file that another user writes; \
             run this command as that user, such as with `sudo -u '#{owner}'`",
            dir.display()
        )
        .into());
    }

    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let outcome = match to {
        Release::Seven | Release::Six => storage::merge_kept_index(dir, &fs)
            .map(|rows| format!("is ready for 0.7.0 and 0.6.0; moved {} of kept history", counted(rows, "row"))),
        Release::Five => storage::downgrade(dir, &fs)
            .map(|has_renamed| format!("has the file names of 0.5.0 {}", if has_renamed { "now" } else { "already" })),
    };
    match outcome {
        Ok(outcome) => Ok(format!("{} {outcome}", dir.display())),
        Err(error) => Err(crate::verify::with_next_step(&error, dir)),
    }
}

/// The owner of the file `identity`, which the command may replace, unless that is the caller.
fn other_owner(dir: &Path) -> Option<u32> {
    let identity = ["identity", "member/identity"].iter().find_map(|name| dir.join(name).metadata().ok())?;
    if identity.uid() == rustix::process::geteuid().as_raw() { None } else { Some(identity.uid()) }
}
