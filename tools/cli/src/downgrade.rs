//! `sternpost downgrade`: gives a closed data directory the file names of 0.5.0.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use storage::fs::{FileSystem, RealFs};

use crate::error::CommandError;

#[derive(Args)]
#[command(after_help = "It only renames files. The next start of this release renames them again.")]
pub(super) struct DowngradeArgs {
    /// Data directory of a stopped server
    dir: PathBuf,
}

pub(super) fn run(DowngradeArgs { dir }: &DowngradeArgs) -> Result<String, CommandError> {
    if let Some(owner) = other_owner(dir) {
        return Err(format!(
            "the data in {} belongs to the user {owner}, who could not read a file that another user writes; \
             run this command as that user, such as with `sudo -u '#{owner}'`",
            dir.display()
        )
        .into());
    }

    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    match storage::tools::downgrade(dir, &fs) {
        Ok(true) => Ok(format!("{} has the file names of 0.5.0 now", dir.display())),
        Ok(false) => Ok(format!("{} has the file names of 0.5.0 already", dir.display())),
        Err(error) => Err(crate::verify::with_next_step(&error, dir)),
    }
}

/// The owner of the file `identity`, which the command replaces, unless that is the caller.
fn other_owner(dir: &Path) -> Option<u32> {
    let identity = ["identity", "member/identity"].iter().find_map(|name| dir.join(name).metadata().ok())?;
    if identity.uid() == rustix::process::geteuid().as_raw() { None } else { Some(identity.uid()) }
}
