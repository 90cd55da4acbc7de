//! Prints results, and asks the user.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::sync::LazyLock;

use objects::escaped_line;
use parking_lot::Mutex;

use crate::error::CommandError;

/// Standard output. It holds only the rows of `print_row`.
static STDOUT: LazyLock<Mutex<BufWriter<Stdout>>> = LazyLock::new(|| {
    let capacity = if io::stdout().is_terminal() { 0 } else { ROWS_BYTES_MAX };
    Mutex::new(BufWriter::with_capacity(capacity, io::stdout()))
});
const ROWS_BYTES_MAX: usize = 32 << 10;

/// Writes to stdout at once.
pub(crate) fn write(bytes: &[u8]) -> Result<(), CommandError> {
    // Not through the buffer: after a closed pipe they would stay there, and fail a command that has ignored the error.
    flush()?;
    io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()).map_err(CommandError::Output)
}

pub(crate) fn print(line: impl Display) -> Result<(), CommandError> {
    write(format!("{line}\n").as_bytes())
}

/// Prints a row of a long listing. Unless stdout is a terminal, the row may wait for the next `print` or `flush`.
pub(crate) fn print_row(row: impl Display) -> Result<(), CommandError> {
    writeln!(STDOUT.lock(), "{row}").map_err(CommandError::Output)
}

pub(crate) fn flush() -> Result<(), CommandError> {
    let mut rows = STDOUT.lock();
    if rows.buffer().is_empty() { Ok(()) } else { rows.flush().map_err(CommandError::Output) }
}

/// Prints a line about work that is done. A closed pipe must not turn that into a failure.
pub(crate) fn summarize(line: String) {
    drop(print(line.trim_end()));
}

/// Prints a line with stored bytes. A terminal gets them escaped.
pub(crate) fn print_stored(line: &[u8]) -> Result<(), CommandError> {
    if io::stdout().is_terminal() { print(escaped_line(line)) } else { write(&[line, b"\n"].concat()) }
}

/// As in `1 key` and `2 keys`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Fails with `otherwise` unless the user answers yes.
pub(crate) async fn confirm(question: &str, otherwise: &str) -> Result<(), CommandError> {
    let prompt = format!("{question} [y/N] ");
    // A user at a terminal would not see a question that goes into a pipe.
    if io::stdin().is_terminal() && !io::stdout().is_terminal() {
        drop(io::stderr().write_all(prompt.as_bytes()));
    } else {
        write(prompt.as_bytes())?;
    }

    // On another thread, so that the connection answers pings meanwhile.
    match tokio::task::spawn_blocking(|| io::stdin().lines().next()).await {
        Ok(Some(Ok(answer))) if ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) => Ok(()),
        Ok(Some(_)) => Err(otherwise.into()),
        _ => print("").and(Err(format!("no answer, so {otherwise}; --yes does not ask").into())),
    }
}
