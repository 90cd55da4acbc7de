//! Prints results, and asks the user.
//!
//! If JSON is asked for, standard output has nothing else: text for people then goes to standard error.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::sync::{LazyLock, OnceLock};

use objects::{escaped_json, escaped_line};
use parking_lot::Mutex;
use serde_json::{Map, Value};

use crate::error::CommandError;

/// Standard output. It holds only the rows of `print_row`.
static STDOUT: LazyLock<Mutex<BufWriter<Stdout>>> = LazyLock::new(|| {
    let capacity = if io::stdout().is_terminal() { 0 } else { ROWS_BYTES_MAX };
    Mutex::new(BufWriter::with_capacity(capacity, io::stdout()))
});
const ROWS_BYTES_MAX: usize = 32 << 10;

/// The figures of a summary that are identifiers. They stay strings in JSON, even if they have only digits.
const IDENTIFIERS: [&str; 6] = ["cluster", "member", "sha256", "line", "from", "to"];

/// How the command of this process prints its results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputStyle {
    Text,
    Json,
    /// The same as `Json` for a command that etcdctl lacks.
    EtcdctlJson,
}

static STYLE: OnceLock<OutputStyle> = OnceLock::new();

pub(crate) fn set_style(style: OutputStyle) {
    STYLE.set(style).expect("a process runs one command");
}

pub(crate) fn style() -> OutputStyle {
    STYLE.get().copied().unwrap_or(OutputStyle::Text)
}

pub(crate) fn prints_json() -> bool {
    style() != OutputStyle::Text
}

/// Writes to stdout at once.
pub(crate) fn write(bytes: &[u8]) -> Result<(), CommandError> {
    // Not through the buffer: after a closed pipe they would stay there, and fail a command that has ignored the error.
    flush()?;
    io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()).map_err(CommandError::Output)
}

pub(crate) fn print(line: impl Display) -> Result<(), CommandError> {
    if prints_json() {
        drop(writeln!(io::stderr(), "{line}"));
        return Ok(());
    }
    write(format!("{line}\n").as_bytes())
}

/// Prints JSON that is escaped already.
pub(crate) fn print_json_text(json: impl Display) -> Result<(), CommandError> {
    write(format!("{json}\n").as_bytes())
}

pub(crate) fn print_json(value: &Value) -> Result<(), CommandError> {
    print_json_text(escaped_json(value, false))
}

/// Prints a result in the chosen style, for a command whose JSON differs from etcdctl's.
pub(crate) fn print_reply(text: impl Display, json: &Value, of_etcdctl: &Value) -> Result<(), CommandError> {
    match style() {
        OutputStyle::Text => print(text),
        OutputStyle::Json => print_json(json),
        OutputStyle::EtcdctlJson => print_json(of_etcdctl),
    }
}

/// Prints a row of a long listing. Unless stdout is a terminal, the row may wait for the next `print` or `flush`.
pub(crate) fn print_row(row: impl Display) -> Result<(), CommandError> {
    if prints_json() { print(row) } else { buffer(row) }
}

/// Like `print_row`, for JSON that is escaped already. A listing in text leaves the row out.
pub(crate) fn print_json_row(json: impl Display) -> Result<(), CommandError> {
    if prints_json() { buffer(json) } else { Ok(()) }
}

fn buffer(row: impl Display) -> Result<(), CommandError> {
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

/// Like `summarize`, for the result of a command.
pub(crate) fn conclude(text: impl Into<String>, json: &Value) {
    if prints_json() { drop(print_json(json)) } else { summarize(text.into()) }
}

/// Concludes with a summary of the form `RESULT NAME=VALUE...`, such as `restored revision=7 keys=3`.
pub(crate) fn conclude_with_figures(line: String) {
    let json = figures(&line);
    conclude(line, &json);
}

fn figures(line: &str) -> Value {
    let mut object = Map::new();
    let mut result = Vec::new();
    for word in line.split_whitespace() {
        let Some((name, value)) = word.split_once('=') else {
            result.push(word);
            continue;
        };
        let number = if IDENTIFIERS.contains(&name) { None } else { value.parse().ok() };
        object.insert(name.to_owned(), number.map_or_else(|| value.into(), Value::Number));
    }
    object.insert("result".to_owned(), result.join(" ").into());
    object.into()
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
    if prints_json() || io::stdin().is_terminal() && !io::stdout().is_terminal() {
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn figures_are_numbers_and_identifiers_are_strings() {
        assert_eq!(
            figures("handed back revision=7 cluster=12e4 member=15 seconds=0.5"),
            json!({"result": "handed back", "revision": 7, "cluster": "12e4", "member": "15", "seconds": 0.5})
        );
    }
}
