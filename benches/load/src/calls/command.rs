//! Runs a command, and checks what it has printed.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::Command;

use crate::Failure;
use crate::bench::heap::with_heap_peak;
use crate::calls::timer::{Outcome, expect_count};

/// The name of the file with the output. A pipe would cost the command a wake-up for each write.
pub(super) const OUTPUT: &str = "output";
/// A long output is searched only in this many bytes at each end.
const END_BYTES: u64 = 64 * 1024;

/// The output of a command that has succeeded.
pub(super) struct Printed(PathBuf);

/// What a command must print.
#[derive(Clone, Copy)]
pub(super) enum Expected<'a> {
    /// Near the beginning or the end.
    Text(&'a str),
    Lines(u64),
    /// For a list with headings and notes.
    MoreLinesThan(u64),
}

/// Also answers the command's largest heap, in MiB. Errors: it has failed.
pub(super) async fn run(program: &Path, words: &[&str], directory: &Path) -> Result<(Printed, f64), Failure> {
    let output = directory.join(OUTPUT);
    let errors = directory.join("errors");
    let mut command = Command::new(program);
    // A variable such as ETCDCTL_USER would change the work.
    command.args(words).env_clear().env("TMPDIR", directory).envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command.stdin(Stdio::null()).stdout(File::create(&output)?).stderr(File::create(&errors)?).kill_on_drop(true);

    let mut child = command.spawn().map_err(|error| format!("{}: {error}", program.display()))?;
    let (status, heap_mib) = with_heap_peak(child.id(), child.wait()).await;
    let status = status?;
    if !status.success() {
        let said = String::from_utf8_lossy(&fs::read(&errors)?).into_owned();
        return Err(format!("{status}: {}", said.lines().last().unwrap_or_default()).into());
    }
    Ok((Printed(output), heap_mib))
}

impl Printed {
    pub(super) fn check(&self, expected: Expected<'_>) -> Outcome {
        match expected {
            Expected::Text(text) => self.expect_text(text),
            Expected::Lines(lines) => expect_count("lines", self.lines()?, lines),
            Expected::MoreLinesThan(lines) => match self.lines()? {
                found if found > lines => Ok(()),
                found => Err(format!("{found} lines instead of more than {lines}").into()),
            },
        }
    }

    fn expect_text(&self, text: &str) -> Outcome {
        let file = File::open(&self.0)?;
        let length = file.metadata()?.len();
        let mut part = vec![0; usize::try_from(length.min(END_BYTES))?];
        for offset in [0, length.saturating_sub(END_BYTES)] {
            file.read_exact_at(&mut part, offset)?;
            if String::from_utf8_lossy(&part).contains(text) {
                return Ok(());
            }
        }
        Err(format!("the output lacks {text:?}").into())
    }

    fn lines(&self) -> Result<u64, Failure> {
        let mut file = File::open(&self.0)?;
        let mut part = Vec::new();
        let mut lines = 0;
        while file.by_ref().take(END_BYTES).read_to_end(&mut part)? > 0 {
            lines += part.iter().filter(|byte| **byte == b'\n').count() as u64;
            part.clear();
        }
        Ok(lines)
    }
}
